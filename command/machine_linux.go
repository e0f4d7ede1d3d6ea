package command

import (
	"fmt"
	"io"

	"github.com/steppe-project/steppe/command/agent"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/cluster"
	"github.com/steppe-project/steppe/command/doctor"
	"github.com/steppe-project/steppe/internal/apply"
	"github.com/steppe-project/steppe/internal/upload"
)

// machineCommands work on the machine itself, not through the HTTP API.
func machineCommands() []*base.Command {
	return []*base.Command{agent.Agent, agent.Recover, cluster.Init, cluster.Join, cluster.Reset, cluster.Uninstall, doctor.Doctor}
}

// runHelper runs the one program that an agent starts from this package rather than from agent/reexec, because it is
// the code of steppe apply. ok is false if arg does not name it.
func runHelper(arg string, in io.Reader, out, errOut io.Writer) (code int, ok bool) {
	if arg != upload.Program {
		return 0, false
	}
	if err := apply.ServeUpload(in, out); err != nil {
		fmt.Fprintln(errOut, err)
		return base.ExitError, true
	}
	return base.ExitOK, true
}
