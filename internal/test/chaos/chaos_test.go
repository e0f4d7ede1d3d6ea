package chaos

import (
	"os"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestMain(m *testing.M) {
	os.Exit(faults.Main(m))
}

// judge checks everything that a history must satisfy.
func (c *Cluster) judge(w *Workload, inj *Injector, seed uint64) {
	c.T.Helper()
	ops := w.history.Ops()
	bad, keys, undecided := CheckLinear(ops)
	if len(bad) > 0 {
		dir, err := Keep(bad, ops, inj.Log)
		c.T.Errorf("seed %d: %d registers were not linearizable, see %s (%v); the first: %s: %v", seed, len(bad), dir, err, bad[0].Key, bad[0].Err)
		c.logVersions(bad[0].Key)
	}
	if err := CheckStale(ops); err != nil {
		c.T.Errorf("seed %d: %v", seed, err)
	}
	if err := w.CheckKept(c.Servers[0]); err != nil {
		c.T.Errorf("seed %d: %v", seed, err)
	}
	unknown, conflicts, writes := 0, 0, 0
	for _, o := range ops {
		switch {
		case o.Kind <= CAS && o.Outcome == Unknown:
			unknown++
		case o.Outcome == Conflict:
			conflicts++
		case o.Kind <= CAS:
			writes++
		}
	}
	c.T.Logf("%d operations on %d registers (%d not decided): %d writes accepted, %d refused for their index, %d without an answer",
		len(ops), keys, undecided, writes, conflicts, unknown)
}

// logVersions shows what each server has stored for a register. That tells a wrong answer from a log entry that was replaced.
func (c *Cluster) logVersions(key string) {
	for _, a := range c.Servers {
		versions, _, err := a.API.Jobs().Versions(c.T.Context(), key, &api.Query{Stale: true})
		c.T.Logf("%s has %d versions of %s (error: %v)", a.Name, len(versions), key, err)
		for _, v := range versions {
			c.T.Logf("  value %s at index %d", v.Meta["value"], v.JobModifyIndex)
		}
	}
}

// TestLinearizable has a cluster suffer faults while registers are read and written.
func TestLinearizable(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := tier.Seed(t)
	c := New(t, 3, 0)
	w := c.Begin(s)
	inj := c.NewInjector(s, w)
	hashes := w.WatchHashes()
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond)
		inj.Any(ServerFaults)
	}
	time.Sleep(2 * time.Second)
	w.End()
	c.Site.Await("the cluster is well again", 2*faults.Patience, func() error { return c.healthy(3) })
	c.judge(w, inj, s)
	if n, err := hashes.End(); err != nil {
		t.Error(err)
	} else {
		t.Logf("%d state hashes compared", n)
	}
	c.SameState()
	for _, l := range inj.Log {
		t.Log(l)
	}
}
