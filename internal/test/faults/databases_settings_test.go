package faults

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// TestReplicaSettings changes what the log does not carry.
func TestReplicaSettings(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	p := newPaired(t, false)
	listed := func(want string) {
		p.poll("db list says "+want, 4*Patience, func() error {
			out, _ := p.nodes[0].CLI("db", "list")
			return errorIf(!strings.Contains(out, want), out)
		})
	}
	listed(", in sync")
	for _, scope := range []string{"SYSTEM", "DATABASE template1"} {
		p.cli("db", "shell", "-admin", "shop-db", "--", "-c", "ALTER "+scope+" SET synchronous_commit = off", "-c", "SELECT pg_reload_conf()")
		listed(", asynchronous")
		p.prints(false, "whatif -lose any", "loses its newest commits")
		p.cli("db", "shell", "-admin", "shop-db", "--", "-c", "ALTER "+scope+" RESET synchronous_commit", "-c", "SELECT pg_reload_conf()")
		listed(", in sync")
	}

	t.Log("pg_hba.conf changes while no agent runs, and then the primary dies")
	primary, _, err := p.inSync()
	p.must(err)
	for _, a := range p.nodes {
		a.Signal(syscall.SIGKILL)
	}
	p.must(filepath.WalkDir(filepath.Join(primary.DataDir, "host_volumes"), func(path string, e fs.DirEntry, _ error) error {
		if e.Name() != "pg_hba.conf" {
			return nil
		}
		return os.WriteFile(path, append([]byte("host all intruder all reject\n"), must(os.ReadFile(path))...), 0)
	}))
	time.Sleep(3 * time.Second)
	primary.PowerOff()
	survivors := (&judged{paired: p}).others(primary)
	for _, a := range survivors {
		a.Start()
	}
	p.poll("the replica refuses to take over", 4*Patience, func() error {
		out, _ := survivors[0].CLI("db", "list", "-token", primary.API.Config().Token)
		return errorIf(!strings.Contains(out, "NOT in sync") || !strings.Contains(out, "the replica lacks its last change of pg_hba.conf"), out)
	})
	primary.Start()
	listed(", in sync")
	p.cli("db", "switch", "shop-db")
	if out := p.cli("db", "shell", "-admin", "shop-db", "--", "-c", "TABLE pg_hba_file_rules"); !strings.Contains(out, "intruder") {
		t.Errorf("the new primary has these rules:\n%s", out)
	}
}
