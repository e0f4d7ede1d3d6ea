package command

import (
	"fmt"
	"io"

	"github.com/steppe-project/steppe/command/agent"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/cluster"
	"github.com/steppe-project/steppe/command/doctor"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/command/upgrade"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/deploy"
	"github.com/steppe-project/steppe/engine/upload"
)

// machineCommands work on the machine itself, not through the HTTP API.
func machineCommands() []*base.Command {
	return []*base.Command{
		agent.Agent, agent.Recover, cluster.Join, cluster.Reset, cluster.Uninstall, doctor.Doctor, upgrade.Reboot, upgrade.RebootWindow,
	}
}

// runHelper runs the helper process that arg names, and returns ok false if there is none. These helpers
// live here rather than with the others in agent/reexec because they need the code of commands.
func runHelper(arg string, in io.Reader, out, errOut io.Writer) (code int, ok bool) {
	var err error
	switch arg {
	case upload.Program:
		err = apply.ServeUpload(in, out, deploy.Upload)
	case deploy.CommitProgram:
		err = deploy.ServeCommit(out)
	case ssh.Program:
		err = cluster.ServeSSH(in, out)
	default:
		return 0, false
	}
	if err != nil {
		fmt.Fprintln(errOut, err)
		return base.ExitError, true
	}
	return base.ExitOK, true
}
