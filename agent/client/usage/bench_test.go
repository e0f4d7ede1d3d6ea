package usage

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/model/usage"
)

const benchTasks = 100

// realTask starts a process in a control group of this machine, and makes a network namespace for it.
func realTask(b *testing.B, tree *cgroup.Tree, i int) Task {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	t := Task{AllocID: fmt.Sprintf("bench-%d-%d", os.Getpid(), i), Name: "t", Network: filepath.Join(b.TempDir(), "net")}
	scope := tree.Scope(t.AllocID, t.Name, false)
	check(scope.Create())
	check(netns.OnThread(func() error { return netns.New(t.Network) }))
	cmd := exec.Command("/bin/sh", "-c", "read go; echo; read end")
	in, err := cmd.StdinPipe()
	check(err)
	out, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	b.Cleanup(func() {
		check(in.Close())
		_ = cmd.Wait() // read fails at the end of its input
		check(scope.Remove())
		check(netns.Remove(t.Network))
	})
	for _, file := range scope.JoinFiles() {
		check(os.WriteFile(file, []byte(strconv.Itoa(cmd.Process.Pid)), 0o644))
	}
	// The process works a little, because a control group that was never used is not measured.
	_, err = in.Write([]byte("\n"))
	check(err)
	_, err = out.Read(make([]byte, 1))
	check(err)
	return t
}

// BenchmarkPass samples 100 tasks that have networks of their own.
func BenchmarkPass(b *testing.B) {
	tree := cgroup.Detect()
	if os.Geteuid() != 0 || tree.Version() == cgroup.None {
		b.Skip("it needs root and control groups")
	}
	r := newRig(b, tree.Version())
	r.tree = func() *cgroup.Tree { return tree }
	r.proc = "/proc"
	for i := range benchTasks {
		r.tasks = append(r.tasks, realTask(b, tree, i))
	}
	before := cpuTime(b)
	for b.Loop() {
		r.step()
	}
	b.ReportMetric(100*float64(cpuTime(b)-before)/float64(b.N)/float64(usage.Step), "%core")
}

func cpuTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// BenchmarkHistories measures a day of 100 tasks, of which every metric but throttling keeps changing.
func BenchmarkHistories(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		r := newRig(b, cgroup.V2)
		before := heap()
		samples := make([]usage.TaskSample, benchTasks)
		for step := range int(25 * time.Hour / usage.Step) {
			v := float32(step)
			for i := range samples {
				samples[i] = usage.TaskSample{AllocID: strconv.Itoa(i), Values: usage.Values{v, v, 0, v, v, v, v}.Checked()}
			}
			r.record(r.now.Add(time.Duration(step)*usage.Step), samples)
		}
		b.ReportMetric((heap()-before)/1e6, "MB")
	}
}
