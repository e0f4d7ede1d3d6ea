// Package control holds the leader's control loops, one to a file. Each is a
// loop.Component: it observes changes of the state, and its Step returns commands.
//
// A Step has no clock and does no I/O, so the simulator and whatif run the same code.
// No loop calls another: they meet in the state.
package control
