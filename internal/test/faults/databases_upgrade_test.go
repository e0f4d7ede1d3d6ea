package faults

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// TestUpgradeOfPair upgrades a database with a replica. Whichever member is the primary, it is closed during the copy, and open after
// a cancellation.
func TestUpgradeOfPair(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newInterrupted(t, "postgres")
	defer s.describeIfFailed()
	s.cli("set", "-replica", "shop-db")
	s.inSync("shop-db")

	op := s.holdUpgrade("load")
	must(s.first.API.Operations().Cancel(short(), op, false))
	s.endUpgrade(operation.Cancelled)
	s.cli("db", "switch", "shop-db")
	s.write("new")
	if volumes, _ := s.first.CLI("volume", "list"); strings.Contains(volumes, "next-db") {
		t.Fatalf("the cancelled upgrade has left a volume:\n%s", volumes)
	}

	primary := s.inSync("shop-db").Primary
	s.holdUpgrade("close")
	machine := s.nodes[slices.IndexFunc(s.nodes, func(a *Agent) bool { return a.Name == primary })]
	machine.PowerOff()
	other := s.nodes[(slices.Index(s.nodes, machine)+1)%len(s.nodes)]
	s.Await("the replica has taken over", 4*Patience, func() error {
		r, err := replicationOf(other, "shop-db")
		return errors.Join(err, errorIf(r.Primary == primary || r.Primary == "", fmt.Sprintf("%+v", r)))
	})
	machine.Start()
	s.Await("the new primary refuses the app", 4*Patience, func() error {
		out, err := s.tryInApp(clients["postgres"][0], "lost")
		if err == nil {
			t.Fatal("the app has written to a closed database")
		}
		return errorIf(!strings.Contains(out, "rejects connection"), out)
	})
	s.endUpgrade(operation.Done)
	s.inSync("next-db")
	if got := s.inApp(`echo "$URL" | grep -q @next-db: && ` + clients["postgres"][1]); got != "new new" {
		t.Fatalf("the app reads %q", got)
	}
}

func replicationOf(a *Agent, database string) (apps.Replication, error) {
	all, _, err := a.API.Apps().Databases(short(), nil)
	for _, d := range all {
		if d.Name == database && d.Replication != nil {
			return *d.Replication, nil
		}
	}
	return apps.Replication{}, errors.Join(err, errors.New("it has no replica"))
}

func (s *interrupted) inSync(database string) (r apps.Replication) {
	s.Await("the replica of "+database+" is in sync", 4*Patience, func() (err error) {
		r, err = replicationOf(s.first, database)
		return errors.Join(err, errorIf(!r.InSync, r.Problem))
	})
	return r
}

// holdUpgrade starts an upgrade, and holds it at a step at which the old database is closed.
func (s *interrupted) holdUpgrade(step string) (op *operation.Operation) {
	s.must(os.WriteFile(s.hold, []byte(step), 0o600))
	s.cli("db", "upgrade", "-yes", "-detach", "-version", s.inApp(`echo "$PG_MAJOR"`), "-image", dbimages.Name("postgres"), "-name", "next-db", "shop-db")
	s.Await("the upgrade is at the step "+step, 8*Patience, func() error {
		op = s.newest()
		return errorIf(op.Step != step || !slices.Contains(op.Log, "shop-db is closed."), fmt.Sprintf("%+v", op))
	})
	return op
}

func (s *interrupted) endUpgrade(want operation.Status) {
	s.must(os.Remove(s.hold))
	if op := s.awaitEnd(); op.Status != want {
		s.t.Fatalf("got %+v, want it %s", op, want)
	}
}
