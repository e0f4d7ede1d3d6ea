//go:build !linux

package command

import (
	"io"

	"github.com/steppe-project/steppe/command/base"
)

// machineCommands returns stubs for the commands that need Linux. They only print that they are unavailable.
func machineCommands() []*base.Command {
	var list []*base.Command
	for _, name := range []string{"agent", "doctor", "join", "node reboot", "operator raft recover", "reset", "uninstall"} {
		list = append(list, &base.Command{
			Name: name, Synopsis: "Only on Linux", Long: needsLinux, Example: "ssh SERVER sudo steppe " + name,
			Unavailable: needsLinux, Offline: true, New: base.Plain(nil),
		})
	}
	return list
}

const needsLinux = "Agents run on Linux: run this command on the server. " +
	"From here, steppe init USER@HOST and steppe node add USER@HOST set machines up over SSH."

// runHelper runs nothing, because only agents start helpers.
func runHelper(string, io.Reader, io.Writer, io.Writer) (code int, ok bool) { return 0, false }
