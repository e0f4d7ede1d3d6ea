// Package cluster holds the commands that make a secure cluster: init, join, node add, join-token and
// operator secure. Unlike other commands, init and join write an agent's files and start it, which is built on Linux only.
//
// Over SSH, init and node add run on any system, and have each machine run those two (remote*.go; the machine's side is guided.go).
// They check all machines before they change one, and a machine finishes or undoes its own step even if the connection breaks.
package cluster
