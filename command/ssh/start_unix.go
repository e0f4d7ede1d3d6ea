//go:build unix

package ssh

import (
	"os"
	"os/exec"
	"syscall"
)

// command returns an ssh that outlives Ctrl-C, after which some commands still need the cluster. A process group of its own would
// do that too, but then it could not ask for a passphrase.
func command(program string, args []string) *exec.Cmd {
	return exec.Command("/bin/sh", append([]string{"-c", `trap '' INT; exec "$0" "$@"`, program}, args...)...)
}

// terminate lets ssh restore the terminal, if it is asking for something.
func terminate(p *os.Process) { _ = p.Signal(syscall.SIGTERM) } // it may have ended
