package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/join"
)

func (y *year) home(a *app) *Agent { return y.machine(y.volumes(a)[0].NodeName) }

func (y *year) moveVolumes(a *app) { y.moveTo(a, y.others(y.home(a))[0]) }

func (y *year) moveTo(a *app, m *Agent) {
	y.interrupts(a, "volume", "move", y.volumes(a)[0].Name, m.Name)
}

// loseMachine switches off the machine with the primary and an application's volumes, declares it lost, and replaces it.
func (y *year) loseMachine(a *app) {
	lost := y.awaitReplica()
	if y.home(a) != lost {
		y.moveTo(a, lost)
	}
	victims, safe := seq.Select(y.apps, func(a *app) bool { return y.home(a) == lost }), time.Now()
	for _, a := range victims {
		y.awaitStandbys(a, safe)
	}
	y.prints(false, "node lost -yes "+lost.Name, "is alive, so nothing was changed")
	y.forget(y.forkURL())
	y.switchOff(lost)
	y.awaitPair("the replica takes over", func(r apps.Replication) bool { return r.Primary != "" && r.Primary != lost.Name })
	y.prints(false, "app status -check "+a.name)
	y.blackout(func() { y.eventually("node", "lost", "-dry-run", lost.Name) })
	for _, a := range victims {
		a.ledger.mayLoseSince(safe)
	}
	y.prints(true, "node lost -yes "+lost.Name, "from its standby", "Servers that vote: 2") // it gives up the data of a preview by itself
	y.staysOut(lost)

	y.addMachine(Binary, join.Server)
	y.awaitVoters()
	y.admitVisitors()
	y.recovers() // the new machine's ingress
	y.awaitReplica()
	y.fork(nil)
}

// switchOff returns when the other machines have noticed it.
func (y *year) switchOff(m *Agent) {
	y.nodes = y.others(m)
	y.admitVisitors()
	m.PowerOff()
	y.complete()
}

// staysOut lets a machine that was declared lost return for a while.
func (y *year) staysOut(m *Agent) {
	m.Start()
	awaitOutput(y.Site, m, "the cluster has removed this node", "doctor")
	for _, command := range []string{"node status", "operator raft list-peers"} {
		if out := y.cli(strings.Fields(command)...); strings.Contains(out, " "+m.Name) || strings.Contains(out, m.Name+".") {
			y.t.Errorf("%s prints:\n%s", command, out)
		}
	}
	m.PowerOff()
}

// drain empties a fourth machine, which has the only instance of an app that starts slowly.
func (y *year) drain(*app) {
	spare := y.addMachine(Binary, join.Client)
	for _, m := range y.others(spare) {
		y.cli("node", "eligibility", "-disable", m.Name)
	}
	y.deploySite()
	for _, m := range y.others(spare) {
		y.cli("node", "eligibility", "-enable", m.Name)
	}
	var drained atomic.Bool
	var visiting errgroup.Group
	visiting.Go(func() (err error) {
		for err == nil && !drained.Load() {
			err = y.shows(siteURL, "1")
		}
		return err
	})
	y.startsSlowly(func() {
		defer drained.Store(true)
		y.cli("node", "drain", "-enable", "-yes", spare.Name)
	})
	y.must(visiting.Wait())
	y.deleteSite()
	y.switchOff(spare)
	y.eventually("node", "lost", "-yes", spare.Name)
}

// moveAnonymousVolume has an instance take its data to another machine.
func (y *year) moveAnonymousVolume(*app) {
	file, image := y.render("scratch.hcl", 1), filepath.Join(y.dir, "scratch.tar")
	y.must(WriteImage(image, "localhost/scratch:1", buildProgram(y.t, sharedGuest), "/data"))
	y.cli("image", "load", image)
	y.cli("job", "run", "-var", "node="+y.nodes[0].Name, file)
	y.cli("exec", "scratch", "guest", "write", "/data/order", "4711")
	y.cli("job", "run", "-var", "node="+y.nodes[1].Name, file)
	y.prints(true, "exec scratch guest read /data/order", "4711")
	y.cli("job", "delete", "-yes", "scratch")
}

// upgrade installs another build of the binary under test.
func (y *year) upgrade(*app) {
	u := &upkept{shop: y.shop, first: y.nodes[0]}
	next := u.build(clockTime(time.Now()))
	defer os.Remove(next)
	y.unnoticed(y.serving, func() { y.cli("upgrade", "-data-dir", u.first.DataDir, next) })
	want := must(upgrade.DigestOf(next))
	for _, m := range y.nodes {
		if must(upgrade.DigestOf(fmt.Sprintf("/proc/%d/exe", m.PID()))) != want {
			y.t.Errorf("%s does not run the new binary", m.Name)
		}
	}
	u.level(feature.Newest)
	y.awaitVoters()
}

func (y *year) rotate(*app) {
	y.cli("rotate", "variables")
	y.cli("rotate", "network")
}
