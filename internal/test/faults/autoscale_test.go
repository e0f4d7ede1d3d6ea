package faults

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// autoscaleWindow is how long the load must be low before the count falls.
const autoscaleWindow = 40 * time.Second

// workerManifest takes the address of the queue, the mark of the site's tasks, and the window in seconds.
const workerManifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      containers:
        - name: worker
          image: localhost/worker:1
          imagePullPolicy: Never
          command: [worker, %q]
          env: [{name: ` + Mark + `, value: %q}]
          resources: {requests: {cpu: 200m, memory: 32Mi}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 1
  maxReplicas: 10
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: %.0f}}
`

// workerTargetMHz is half of what a worker asks for.
const workerTargetMHz = 100

// startQueue hands out work to whichever worker is free. load is the processor time that it hands out a second.
func startQueue(t *testing.T, s *Site) (address string, load *atomic.Int64) {
	const perSecond = 20
	listener := must(inSpace("/run/netns/"+s.space("hub"), func() (*net.TCPListener, error) {
		return net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(subnet + "1")})
	}))
	load = new(atomic.Int64)
	work := make(chan int64)
	var wg sync.WaitGroup
	t.Cleanup(func() { listener.Close(); wg.Wait() })
	wg.Go(func() {
		defer close(work)
		wake.Every(t.Context(), time.Second/perSecond, func() {
			select {
			case work <- load.Load() / perSecond:
			case <-t.Context().Done():
			}
		})
	})
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() {
				defer conn.Close()
				for amount := range work {
					_ = conn.SetDeadline(time.Now().Add(Patience))
					fmt.Fprintln(conn, amount)
					if _, err := conn.Read(make([]byte, 1)); err != nil {
						return
					}
				}
			})
		}
	})
	return listener.Addr().String(), load
}

// applyWorker runs the worker, and returns the processor time a second that keeps one instance at its target.
func applyWorker(t *testing.T, s *Site, a *Agent, queue string) time.Duration {
	program := buildGuest(t, "worker")
	must(0, WriteImage(program+".tar", "localhost/worker:1", program))
	s.Await("the image is loaded", Patience, func() error { _, err := a.CLI("image", "load", program+".tar"); return err })
	s.Await("the feature level", Patience, func() error { _, err := a.CLI("operator", "feature", "activate"); return err })
	must(0, os.WriteFile(filepath.Join(s.dir, "worker.yaml"), fmt.Appendf(nil, workerManifest, queue, s.Tag(), autoscaleWindow.Seconds()), 0o600))
	must(a.CLI("apply", filepath.Join(s.dir, "worker.yaml")))
	node, _, err := a.API.Nodes().Get(t.Context(), must(a.Allocs("worker"))[0].NodeID, nil)
	must(0, err)
	cpu := node.NodeResources.Cpu
	return time.Second * workerTargetMHz * time.Duration(cpu.TotalCpuCores) / time.Duration(cpu.CpuShares)
}

// testAutoscaling: a Deployment with a HorizontalPodAutoscaler follows a step of load up and down, without flapping,
// although the leader is killed when the count has begun to rise.
func testAutoscaling(t *testing.T) {
	t.Parallel()
	window := autoscaleWindow
	s, servers, clients := cluster(t)
	a := clients[0]
	queue, load := startQueue(t, s)
	unit := applyWorker(t, s, a, queue)
	explains := func(parts ...string) func() error {
		return func() error {
			out, err := a.CLI("explain", "worker")
			if err != nil || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) }) {
				return fmt.Errorf("%v\n%s", err, out)
			}
			return nil
		}
	}
	load.Store(int64(unit / 2))
	s.Await("the first instance is measured", 3*Patience, explains("its count is 1:", "which calls for 1\n"))
	first := must(a.Allocs("worker"))[0]

	load.Store(int64(unit * 7 / 2))
	took := s.Await("the count rises", 30*time.Second, func() error { return countIs(t, a, func(n int) bool { return n > 1 }) })
	t.Logf("the count rose after %v", took.Round(100*time.Millisecond))
	must(servers[0].Leader()).Signal(syscall.SIGKILL)
	took += s.Await("the count settles", 4*Patience, explains("its count is 4:", "which calls for 4\n"))
	t.Logf("4 instances were measured at their target after %v", took.Round(100*time.Millisecond))
	must(a.CLI("apply", filepath.Join(s.dir, "worker.yaml")))
	time.Sleep(2 * window) // nothing must happen
	must(0, countIs(t, a, func(n int) bool { return n == 4 }))
	rises := scalingCounts(t, a)

	load.Store(int64(unit / 2))
	took = s.Await("the count falls", window+2*Patience, func() error { return countIs(t, a, func(n int) bool { return n < 4 }) })
	t.Logf("the count fell after %v, with a window of %v", took.Round(100*time.Millisecond), window)
	if took < window-5*time.Second { // the window begins with the last look before the step
		t.Error("that is before the window had ended")
	}
	took += s.Await("the count is back", 3*Patience, func() error { return countIs(t, a, func(n int) bool { return n == 1 }) })
	falls := scalingCounts(t, a)[len(rises):]
	t.Logf("it was 1 after %v; counts: %v, then %v\n%s", took.Round(100*time.Millisecond), rises, falls, must(a.CLI("job", "scaling-events", "worker")))
	slices.Reverse(falls)
	if !slices.IsSorted(rises) || !slices.IsSorted(falls) {
		t.Error("the count has flapped")
	}
	a.AwaitRunning("worker", 1)
	alloc, _, err := a.API.Allocations().Get(t.Context(), first.ID, nil)
	must(0, err)
	if alloc.ClientStatus != model.ClientRunning || alloc.JobVersion != 0 || alloc.TaskStates["worker"].Restarts > 0 {
		t.Errorf("the first instance is %s in version %d", alloc.ClientStatus, alloc.JobVersion)
	}
	a.AwaitGone("worker")
}

func countIs(t *testing.T, a *Agent, wanted func(int) bool) error {
	job, _, err := a.API.Jobs().Get(t.Context(), "worker", nil)
	if err == nil && !wanted(job.TaskGroups[0].Count) {
		return fmt.Errorf("the count is %d", job.TaskGroups[0].Count)
	}
	return err
}

// scalingCounts returns the counts that the worker was scaled to, oldest first.
func scalingCounts(t *testing.T, a *Agent) []int64 {
	status, _, err := a.API.Jobs().ScaleStatus(t.Context(), "worker", nil)
	must(0, err)
	var counts []int64
	for _, g := range status.TaskGroups {
		for _, e := range slices.Backward(g.Events) {
			if e.Count != nil {
				counts = append(counts, *e.Count)
			}
		}
	}
	return counts
}
