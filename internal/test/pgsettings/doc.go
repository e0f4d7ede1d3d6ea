// Package pgsettings tests that no setting of PostgreSQL disturbs a node's sessions, a dump or a restore, or keeps a server down. Its
// servers are plain processes that listen only on a socket.
package pgsettings
