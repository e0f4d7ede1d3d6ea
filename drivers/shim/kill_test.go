package shim

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

// A process in a frozen group two levels below the task's ends with the task, though it
// is no descendant of it.
func TestGroupsBelow(t *testing.T) {
	tree := cgroup.Detect()
	if tree.Version() == cgroup.None {
		t.Skip(tree.Reason())
	}
	for name, victim := range map[string]func(*Task) int{"task": (*Task).PID, "shim": (*Task).ShimPID} {
		t.Run(name, func(t *testing.T) {
			scope := tree.Scope(fmt.Sprint("below-", os.Getpid()), name, false)
			inner := filepath.Join(scope.KillDir(), "a", "b")
			if err := scope.Create(); err != nil || os.MkdirAll(inner, 0o755) != nil {
				t.Fatal(err)
			}
			defer scope.Remove()
			defer cgroup.Kill(scope.KillDir())
			c := script(t.TempDir(), "exec sleep 1000")
			c.Join, c.KillDir = scope.JoinFiles(), scope.KillDir()
			task := start(t, c)
			other := exec.Command("sleep", "1000")
			if err := other.Start(); err != nil {
				t.Fatal(err)
			}
			go other.Wait()
			if err := os.WriteFile(filepath.Join(inner, "cgroup.procs"), fmt.Append(nil, other.Process.Pid), 0); err != nil {
				t.Fatal(err)
			}
			os.WriteFile(filepath.Join(inner, "..", "freezer.state"), []byte("FROZEN"), 0)
			os.WriteFile(filepath.Join(inner, "..", "cgroup.freeze"), []byte("1"), 0)
			if pids := scope.PIDs(); len(pids) != 2 {
				t.Errorf("processes of the scope: %v", pids)
			}
			syscall.Kill(victim(task), syscall.SIGKILL)
			wait(t, task)
			if pids := scope.PIDs(); len(pids) > 0 {
				t.Errorf("left: %v", pids)
			}
		})
	}
}
