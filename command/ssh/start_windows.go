package ssh

import (
	"os"
	"os/exec"
)

func command(program string, args []string) *exec.Cmd { return exec.Command(program, args...) }

func terminate(p *os.Process) { _ = p.Kill() } // it may have ended
