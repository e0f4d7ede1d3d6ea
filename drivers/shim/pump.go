package shim

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// pumpArg is the argument that makes the constructor in shim_main.c run the log copier in shim_logs_main.c.
const pumpArg = "__logs"

// StartPump starts a process that copies two FIFOs into log files as a shim does, and that outlives its caller. The argument
// join lists the cgroup.procs files of the cgroups that it enters. The argument control names a third FIFO; the process exits
// when that is written to or removed.
func StartPump(logs LogFiles, control, stdout, stderr *os.File, join []string) error {
	args := []string{"steppe", pumpArg, logs.Dir, logs.Name, strconv.Itoa(logs.MaxFiles), strconv.FormatInt(logs.MaxBytes, 10)}
	cmd := &exec.Cmd{Path: selfExe, Args: append(args, join...), Dir: "/", Env: []string{}, ExtraFiles: []*os.File{control, stdout, stderr}}
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return &os.PathError{Op: "write logs in", Path: logs.Dir, Err: syscall.Errno(exit.ExitCode())}
	}
	return err
}
