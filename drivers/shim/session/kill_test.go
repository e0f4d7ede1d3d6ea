package session

import (
	"errors"
	"io"
	"os"
	osexec "os/exec"
	"syscall"
	"testing"
	"time"
)

// TestKillDuringFork kills a process that is nearly always inside fork, because it has much memory. The kernel completes a fork
// that SIGSTOP meets, so the child appears after the signal.
func TestKillDuringFork(t *testing.T) {
	const forker = `$memory = "x" x 200e6; syswrite STDOUT, "."; for (1..200) { fork or sleep(30), exit } sleep 30`
	if _, err := osexec.LookPath("perl"); err != nil {
		t.Skip("needs perl")
	}
	for range 5 {
		output, theirs, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer output.Close()
		cmd := osexec.Command("perl", "-e", forker)
		cmd.Stdout, cmd.SysProcAttr = theirs, &syscall.SysProcAttr{Setsid: true}
		if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
			t.Fatal(err)
		}
		pid := cmd.Process.Pid
		if _, err := output.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		killFamily(pid, map[int]int{pid: 0})
		_ = cmd.Wait()
		_ = output.SetReadDeadline(time.Now().Add(15 * time.Second))
		if _, err := io.ReadAll(output); err != nil {
			t.Fatalf("a child has survived, and holds the output: %v", err)
		}
	}
}
