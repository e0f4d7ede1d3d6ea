package volume

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// counting appends to a and then to z for ever, so at any instant a is as long as z or one longer.
const counting = "while :; do echo >>a; echo >>z; done"

// runTask runs a script as an allocation's task, and returns once it is in the task's control group.
func runTask(t *testing.T, groups *cgroup.Tree, a *fakeAlloc, dir, script string) {
	if groups.Version() == cgroup.None {
		t.Skip(groups.Reason())
	}
	id := a.assigned.Alloc.ID
	scope := groups.Scope(id, "t", false)
	cmd := exec.Command("sh", "-c", "read go; "+script)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	in, err := cmd.StdinPipe()
	must(t, err, scope.Create(), cmd.Start())
	t.Cleanup(func() {
		groups.Thaw(id, "t")
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		cgroup.Kill(scope.KillDir())
		must(t, scope.Remove())
	})
	for _, file := range scope.JoinFiles() {
		must(t, os.WriteFile(file, []byte(strconv.Itoa(cmd.Process.Pid)), 0o644))
	}
	must(t, in.Close())
}

func sizeAt(path string) int64 {
	if info, err := os.Stat(path); err == nil {
		return info.Size()
	}
	return 0
}

// awaitWrite returns once the counting script in dir has written again.
func awaitWrite(t *testing.T, dir string) {
	t.Helper()
	before := sizeAt(dir + "/z")
	for deadline := time.Now().Add(30 * time.Second); sizeAt(dir+"/z") == before; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the task does not run")
		}
	}
}

func contents(t *testing.T, s tree.Source) map[string]string {
	out := map[string]string{}
	for e, err := range s.Entries(t.Context()) {
		must(t, err)
		if e.HasData() {
			f, err := s.Open(e)
			must(t, err)
			data, err := io.ReadAll(f)
			must(t, err, f.Close())
			out[e.Path] = string(data)
		}
	}
	return out
}

func wantInstants(t *testing.T, n *testNode, v model.HostVolume) {
	v.Policy = &model.VolumePolicy{MaxPause: time.Minute}
	for range 3 {
		awaitWrite(t, v.HostPath)
		instant, err := n.Quiet(t.Context(), &v, nil)
		must(t, err)
		files := contents(t, instant)
		if ahead := len(files["a"]) - len(files["z"]); ahead != 0 && ahead != 1 || instant.Paused == 0 || instant.Warnings() != nil {
			t.Errorf("a is %d ahead after a pause of %s, with %q", ahead, instant.Paused, instant.Warnings())
		}
		must(t, instant.Close())
	}
}

func TestWritersArePaused(t *testing.T) {
	t.Run("claim", func(t *testing.T) {
		n := newNode(t)
		v := n.create(0)
		runTask(t, cgroup.Detect(), n.use(v), v.HostPath, counting)
		wantInstants(t, n, v)
	})
	t.Run("open files", func(t *testing.T) {
		n := newNode(t)
		v := model.HostVolume{ID: "id", HostPath: t.TempDir()}
		runTask(t, cgroup.Detect(), n.place(&model.Task{Driver: "raw_exec"}), v.HostPath, counting)
		other := n.place(&model.Task{Driver: "raw_exec"})
		runTask(t, cgroup.Detect(), other, t.TempDir(), "exec sleep 600")
		wantInstants(t, n, v)
		if w := (&pause{copier: n.Copier, volume: &v, path: v.HostPath}).writers(); len(w.groups) != 1 {
			t.Errorf("paused %q", w.groups)
		}
	})
	t.Run("bind mount", func(t *testing.T) {
		n := newNode(t)
		outer, root := t.TempDir(), t.TempDir()
		v := model.HostVolume{ID: "id", HostPath: outer + "/db"}
		must(t, os.Mkdir(v.HostPath, 0o755))
		a := n.place(&model.Task{Driver: "docker", Config: map[string]any{"volumes": []string{"${meta.dir}:/mnt"}}})
		runTask(t, cgroup.Detect(), a, root, `set -e; mount -t tmpfs none .; cd "$PWD"; mkdir mnt
			for d in bin lib lib64 usr; do if [ -d /$d ]; then mkdir $d; mount -o bind,ro /$d $d; fi; done
			mount --bind `+outer+` mnt; exec chroot . sh -c 'cd /mnt/db; `+counting+`'`)
		wantInstants(t, n, v)
	})
}

func TestWriterThatCannotBePausedIsNamed(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	n.use(v)
	instant, err := n.Quiet(t.Context(), &v, nil)
	must(t, err)
	if w := instant.Warnings(); len(w) != 1 || !strings.Contains(w[0], "could not be paused") {
		t.Errorf("warnings %q", w)
	}
	must(t, instant.Close())
}

func TestWriterThatStartsDuringThePause(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	v.Policy = &model.VolumePolicy{MaxPause: time.Minute}
	p := &pause{copier: n.Copier, volume: &v, path: v.HostPath}
	tries := 0
	must(t, p.run(t.Context(), func(context.Context) error {
		tries++
		if tries == 1 {
			runTask(t, cgroup.Detect(), n.use(v), v.HostPath, counting)
		}
		return nil
	}))
	if tries != 2 || p.took == 0 {
		t.Errorf("%d tries, and a pause of %s", tries, p.took)
	}
}

func TestLongPauseIsRefused(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	v.Policy = &model.VolumePolicy{MaxPause: 100 * time.Millisecond}
	runTask(t, cgroup.Detect(), n.use(v), v.HostPath, counting)
	err := (&pause{copier: n.Copier, volume: &v, path: v.HostPath}).run(t.Context(), func(context.Context) error {
		awaitWrite(t, v.HostPath) // the task goes on although the agent hangs
		return nil
	})
	wantError(t, err, "give the volume a size, so that its copies need no pause, or raise its max_pause")
}

const pauserVar = "STEPPE_TEST_PAUSE"

// pauserMain is an agent that pauses a control group, says so, and hangs.
func pauserMain() bool {
	dir := os.Getenv(pauserVar)
	if dir == "" {
		return false
	}
	_, err := cgroup.Detect().WhileFrozen(context.Background(), []string{dir}, time.Hour, func(ctx context.Context) error {
		fmt.Print("!")
		<-ctx.Done()
		return nil
	})
	fmt.Println(err)
	return true
}

func TestNoTaskStaysFrozen(t *testing.T) {
	trees := map[string]*cgroup.Tree{"the machine's": cgroup.Detect()}
	if unified := "/sys/fs/cgroup/unified"; durable.Exists(unified + "/cgroup.procs") {
		trees["version 2"] = cgroup.At(unified, cgroup.V2)
	}
	for name, groups := range trees {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			v := n.create(0)
			a := n.use(v)
			runTask(t, groups, a, v.HostPath, counting)
			awaitWrite(t, v.HostPath)
			dir := groups.Freezable(a.assigned.Alloc.ID, "t")
			agent := exec.Command("/proc/self/exe")
			agent.Env = append(os.Environ(), pauserVar+"="+dir)
			out, err := agent.StdoutPipe()
			must(t, err, agent.Start())
			_, err = out.Read(make([]byte, 1))
			v1, _ := os.ReadFile(dir + "/freezer.state")
			v2, _ := os.ReadFile(dir + "/cgroup.events")
			must(t, err, agent.Process.Kill())
			_ = agent.Wait()
			if string(v1) != "FROZEN\n" && !strings.Contains(string(v2), "frozen 1") {
				t.Errorf("the task was not frozen: %s%s", v1, v2)
			}
			awaitWrite(t, v.HostPath)
		})
	}
}

func TestAgentThawsAtItsStart(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	a := n.use(v)
	groups := cgroup.Detect()
	runTask(t, groups, a, v.HostPath, counting)
	file, frozen := "/freezer.state", "FROZEN"
	if groups.Version() == cgroup.V2 {
		file, frozen = "/cgroup.freeze", "1"
	}
	file = groups.Freezable(a.assigned.Alloc.ID, "t") + file
	must(t, os.WriteFile(file, []byte(frozen), 0o644))
	n.Recover()
	if state, _ := os.ReadFile(file); string(state) != "THAWED\n" && string(state) != "0\n" {
		t.Errorf("the task is %s", state)
	}
}
