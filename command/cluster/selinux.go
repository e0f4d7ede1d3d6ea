//go:build linux

package cluster

import (
	"os"
	"os/exec"

	"github.com/steppe-project/steppe/agent/doctor"
	"github.com/steppe-project/steppe/internal/hint"
)

// checkSELinux refuses a program that SELinux would keep systemd from running as the agent. The checks of the machine cannot
// find that, because they run in the domain of root's shell.
func (m *machine) checkSELinux() error {
	if !doctor.SELinuxEnforces() || m.noStart || !m.bySystemd() || systemctl("cat", unit) == nil && !m.ownsUnit() {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return tryAsService(program)
}

// tryAsService has systemd run the program once. A download has the label of a home directory or of /tmp, and keeps it when it
// is moved. Fedora's policy does not let systemd execute such a file, while Debian's does.
func tryAsService(program string) error {
	const notExecuted = 203 // systemd's EXIT_EXEC
	cmd := exec.Command("systemd-run", "--quiet", "--wait", "--collect", program, "version")
	if cmd.Run() == nil || cmd.ProcessState.ExitCode() != notExecuted {
		return nil // any other failure says nothing about the file
	}
	remedy := "restorecon " + program
	if program != installedProgram && program != packagedProgram {
		remedy = "install " + hint.Word(program) + " " + installedProgram
	}
	return refuse("SELinux is enforcing, and systemd may not execute %s: run %s, and repeat this command with the installed program", program, remedy)
}
