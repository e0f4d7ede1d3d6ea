//go:build unix

package top

import "golang.org/x/sys/unix"

// hasJobControl reports whether a shell has put this process in its own process group, so that Ctrl-Z can suspend it. The
// kernel does not suspend the group of a session leader, as under ssh -t, and bubbletea would then wait forever to be resumed.
func hasJobControl() bool {
	session, err := unix.Getsid(0)
	return err == nil && session != unix.Getpgrp()
}
