package variable

import (
	"cmp"
	"os"
	"os/exec"
)

func shellCommand(line string) []string {
	return []string{cmp.Or(os.Getenv("COMSPEC"), "cmd"), "/C", line}
}

// processGroup holds only the command's own process on Windows, which has no signal for asking a process to stop.
type processGroup struct{ command *os.Process }

func startGroup(cmd *exec.Cmd) (*processGroup, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &processGroup{cmd.Process}, nil
}

func (g *processGroup) stop()  { g.kill() }
func (g *processGroup) close() { g.kill() }
func (g *processGroup) kill()  { _ = g.command.Kill() } // it fails if the command has ended

func exitCode(exit *exec.ExitError) int { return exit.ExitCode() }
