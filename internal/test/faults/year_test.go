package faults

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// event is something that happens to the cluster of a year. It finds the cluster whole, and leaves it so.
type event struct {
	name string
	// play gets an application that the seed picks.
	play func(*year, *app)
}

// weekly events need only the apps shop and web.
var weekly = []event{
	{"release", (*year).release},
	{"push", (*year).push},
	{"fork", (*year).fork},
	{"restore", (*year).restoreJob},
	{"broken-site", (*year).breakSite},
	{"vanished-volume", (*year).removeVolume},
	{"anonymous-volume", (*year).moveAnonymousVolume},
	{"asynchronous-commits", (*year).commitAsynchronously},
	{"unshipped-log", (*year).refuseLog},
	{"damaged-backup", (*year).damageBackup},
	{"upgrade", (*year).upgrade},
	{"lost-machine", (*year).loseMachine},
}

var yearly = []event{
	{"stop-and-start", (*year).stopAndStart},
	{"revert", (*year).releaseAndRevert},
	{"rollback", (*year).releaseAndRollBack},
	{"purge-and-undo", (*year).purgeAndUndo},
	{"move", (*year).moveVolumes},
	{"snapshot", (*year).restoreSnapshot},
	{"preview", (*year).previewWithData},
	{"rotate", (*year).rotate},
	{"drain", (*year).drain},
	{"unseen-rule", (*year).changeRuleUnseen},
}

// TestWeek is the part of a year that every change must pass.
func TestWeek(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	y := newYear(t, Binary, plainClient)
	y.install(y.composeProject())
	y.installWeb()
	y.backUpAll()
	for _, e := range weekly {
		y.happen(t, e.name, func() { e.play(y, y.apps[0]) })
	}
}

// TestYear installs things of every kind under the last release, and upgrades. After each event, everything that was made and
// not deleted is there and works.
func TestYear(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	dice := rand.New(rand.NewPCG(tier.Seed(t), 0))
	y := newYear(t, Released(t, LastVersion(t)), eagerCollectors)
	for _, a := range []*app{y.composeProject(), y.chart(), y.loneJob()} {
		y.install(a)
		y.configure(a)
	}
	y.installWeb()
	y.installOthers()
	y.backUpAll()
	y.fork(nil)
	y.upgrade(nil)
	y.takeStock()

	events := slices.Concat(weekly, yearly)
	for _, i := range dice.Perm(len(events)) {
		a := y.apps[dice.IntN(len(y.apps))]
		y.happen(t, events[i].name, func() {
			events[i].play(y, a)
			time.Sleep(retention) // the collectors get their chance
			y.takeStock()
		})
	}
	y.awaitCron()
	y.cli("backup", "verify")
}

// happen runs an event as a subtest. A failure ends the test, because later events would find the cluster broken.
func (y *year) happen(t *testing.T, name string, play func()) {
	passed := t.Run(name, func(t *testing.T) {
		y.t = t
		play()
		y.must(y.verdict())
		y.awaitReplica()
	})
	y.t = t
	if !passed {
		t.FailNow()
	}
}
