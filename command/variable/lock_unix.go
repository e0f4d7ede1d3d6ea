//go:build !windows

package variable

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// guardScript runs as the leader of the command's process group, and kills the group when its standard input closes. So the
// command does not outlive this process, even if this process is killed.
const guardScript = `trap '' TERM INT HUP QUIT TTIN TTOU; echo; read -r line; kill -s KILL 0`

func shellCommand(line string) []string {
	return []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", line}
}

// processGroup is a command with the processes that it starts.
type processGroup struct {
	guard     *exec.Cmd
	command   *os.Process
	suspended chan os.Signal
}

func startGroup(cmd *exec.Cmd) (*processGroup, error) {
	g := &processGroup{guard: exec.Command("/bin/sh", "-c", guardScript), suspended: make(chan os.Signal, 1)}
	g.guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if _, err := g.guard.StdinPipe(); err != nil { // g.guard keeps it open until Wait
		return nil, err
	}
	ready, err := g.guard.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := g.guard.Start(); err != nil {
		return nil, fmt.Errorf("cannot start the shell that ends the command together with this process: %w", err)
	}
	signal.Notify(g.suspended, syscall.SIGTSTP) // Ctrl-Z would suspend lock renewal while the command keeps running
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.guard.Process.Pid}
	if _, err = ready.Read(make([]byte, 1)); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		g.close()
		return nil, err
	}
	g.command = cmd.Process
	return g, nil
}

func (g *processGroup) stop() { g.signal(syscall.SIGTERM) }
func (g *processGroup) kill() { g.signal(syscall.SIGKILL) }

// signal signals the process group. It also reaches a command that has moved to a group of its own, as timeout(1) and
// interactive shells do. It can fail only for processes that have exited.
func (g *processGroup) signal(s syscall.Signal) {
	if g.command != nil && g.command.Signal(syscall.Signal(0)) == nil {
		if own, err := syscall.Getpgid(g.command.Pid); err == nil && own == g.command.Pid {
			_ = syscall.Kill(-own, s)
		}
	}
	_ = syscall.Kill(-g.guard.Process.Pid, s)
}

// close kills what the command has left behind.
func (g *processGroup) close() {
	g.kill()
	_ = g.guard.Wait() // it was killed
	signal.Stop(g.suspended)
}

// exitCode returns the command's exit code or, as shells do, 128 plus the number of the signal that killed it.
func exitCode(exit *exec.ExitError) int {
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return exit.ExitCode()
}
