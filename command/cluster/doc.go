// Package cluster holds the commands that make a secure cluster: init, join, join-token and
// operator secure. Unlike other commands, init and join write an agent's files and start it.
// Those two are built on Linux only.
package cluster
