// Steppe is a workload orchestrator in one binary. The same binary also runs as the driver processes, the container launcher
// and the task shim, which check the arguments before the command line does. On systems other than Linux it contains only the
// command line.
package main

import (
	"os"

	"github.com/steppe-project/steppe/agent/reexec"
	"github.com/steppe-project/steppe/command"
)

func main() {
	if reexec.Main(os.Args) {
		return
	}
	os.Exit(command.Run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
