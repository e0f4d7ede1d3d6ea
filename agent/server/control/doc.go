// Package control holds the leader's control loops, one to a file. Each is a loop.Component: it
// observes changes of the state, and its Step returns commands. A Step has no clock and does no
// I/O, so the simulator and whatif run the same code. Reset rebuilds a loop from the state, so a
// new leader continues where the last one stopped.
//
// No loop uses another's declarations: loops communicate only through the state. Common helpers are in shared.go.
package control
