// Steppe: a workload orchestrator in one binary. Everything is behind the command
// line; the binary is also its own driver processes, container launcher and
// task shim, which look at their arguments first. On other systems than Linux it
// is the command line alone.
package main

import (
	"os"

	"github.com/steppe-project/steppe/agent/reexec"
	"github.com/steppe-project/steppe/command"
	_ "github.com/steppe-project/steppe/internal/startup" // tunes the garbage collector for short commands
)

func main() {
	if reexec.Main(os.Args) {
		return
	}
	os.Exit(command.Run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
