package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/wake"
)

// starve leaves each machine 0.15 of a core, until the test ends. As under systemd, Steppe's own processes and the tasks compete as
// two groups.
func (p *paired) starve() {
	const top = "/sys/fs/cgroup/cpu"
	move := func(pid any, group string) {
		_ = os.WriteFile(group+"/cgroup.procs", fmt.Append(nil, pid), 0) // the process may have ended
	}
	machines := map[*Agent]string{}
	for _, a := range p.nodes {
		machines[a] = must(os.MkdirTemp(top, "steppe-test-"))
		p.shell(`cd "$0"; mkdir steppe work; echo 15000 >cpu.cfs_quota_us`, machines[a])
	}
	ctx, cancel := context.WithCancel(context.Background())
	var mover sync.WaitGroup
	mover.Go(func() {
		moved := map[int]bool{}
		for ; ctx.Err() == nil; wake.Sleep(ctx, time.Second) {
			for a, machine := range machines {
				for _, pid := range a.machinePIDs() {
					program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
					if !moved[pid] {
						move(pid, filepath.Join(machine, map[bool]string{true: "steppe", false: "work"}[program == a.bin]))
					}
					moved[pid] = true
				}
			}
		}
	})
	p.t.Cleanup(func() {
		cancel()
		mover.Wait()
		for _, machine := range machines {
			for _, group := range []string{machine + "/steppe", machine + "/work", machine} {
				p.poll("the group is empty", Patience, func() error {
					for pid := range strings.FieldsSeq(string(must(os.ReadFile(group + "/cgroup.procs")))) {
						move(pid, top)
					}
					return os.Remove(group)
				})
			}
		}
	})
}

// TestStarvedPair cuts the power of a replica again and again, on machines that are far too small. Neither the primary nor the leader
// is replaced for being slow.
func TestStarvedPair(t *testing.T) {
	tier.Accept(t, tier.Root)
	needCgroupV1(t)
	j := newPairedOn(t, func(*paired, *Agent) {})
	j.load(false)
	first, _ := j.settle()
	j.starve()
	for n := range 10 {
		primary, replica := j.settle()
		if primary != first {
			t.Fatalf("round %d: %s has taken over from %s, which was only slow", n, primary.Name, first.Name)
		}
		began := time.Now()
		boot := j.cutPower(replica)
		time.Sleep(time.Second) // a commit may have been confirmed already
		j.awaitWrites(j.others(replica))
		stop, _ := j.ledger.longestStop(began)
		t.Logf("round %d: commits stopped for %v", n, stop.Round(time.Millisecond))
		boot()
	}
	j.settle()
	j.hasAllRows()
	for _, a := range j.nodes {
		if n := strings.Count(a.Log(1<<30), "stepping down"); n > 0 {
			t.Errorf("%s has given up the lead %d times", a.Name, n)
		}
	}
}
