package faults

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

var (
	yearSeeds = flag.Uint64("year-seeds", 1, "run TestYear with so many seeds; each takes some minutes")
	yearFrom  = flag.Uint64("year-from", 1, "the first seed of TestYear")
)

// retention is how long the collectors of a year's machines keep anything.
const retention = 3 * time.Second

// yearMachine has the addresses to join, and the retention.
const yearMachine = `server {
  enabled = true
  bootstrap_expect = 3
  retry_join = [%[1]q, %[2]q]
  job_gc_interval = "1s"
  job_gc_threshold = %[3]q
  eval_gc_threshold = %[3]q
  batch_eval_gc_threshold = %[3]q
  deployment_gc_threshold = %[3]q
  node_gc_threshold = %[3]q
}
autopilot { server_stabilization_time = "1s" }
client {
  enabled = true
  gc_interval = "1s"
  gc_max_age = %[3]q
` + options + `}
plugin "docker" {
  config {
    gc { image_delay = %[3]q }
  }
}
`

// yearEvents happen once each, in the order of the seed, to an application that the seed picks.
var yearEvents = map[string]func(*year, *app){
	"stop and start":        (*year).stopAndStart,
	"release":               (*year).release,
	"release and revert":    (*year).releaseAndRevert,
	"release and roll back": (*year).releaseAndRollBack,
	"purge and undo":        (*year).purgeAndUndo,
	"move volumes":          (*year).moveVolumes,
	"lose a machine":        (*year).loseMachine,
	"restore from backups":  (*year).restoreJob,
	"restore a snapshot":    (*year).restoreSnapshot,
	"upgrade":               (*year).upgrade,
	"push a commit":         func(y *year, _ *app) { y.web.push() },
	"preview with data":     func(y *year, _ *app) { y.web.previewWithData() },
	"restore to a second":   func(y *year, _ *app) { y.web.restoreToASecond() },
	"rotate keys":           (*year).rotate,
}

// year is three machines with three applications from files, one from git, a pushed image and an operator.
type year struct {
	*shop
	rand *rand.Rand
	apps []*app
	web  *gitApp
	// greetings counts the changes that the operator was given. It is 0 until that is installed.
	greetings int
}

// TestYear checks after each event that everything which was made and not deleted is there and works. With
// STEPPE_PREVIOUS, the applications are installed under that commit, and the year begins with an upgrade.
func TestYear(t *testing.T) {
	tier.Accept(t, tier.Root)
	first := Released(t, LastVersion(t))
	program := buildGuest(t, "ledger")
	for seed := *yearFrom; seed < *yearFrom+*yearSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			y := &year{shop: &shop{Site: NewSite(t, Namespaces), program: program}, rand: rand.New(rand.NewPCG(seed, 0))}
			y.http = &http.Client{Transport: &http.Transport{DialContext: y.dial, DisableKeepAlives: true}, Timeout: Patience}
			y.begin(first)
			events := slices.Sorted(maps.Keys(yearEvents))
			y.rand.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
			if first != Binary {
				y.upgrade(nil)
				y.check()
			}
			for _, a := range y.apps {
				y.configure(a)
			}
			y.web.grow()
			y.installOthers()
			y.check()
			for _, event := range events {
				a := y.apps[y.rand.IntN(len(y.apps))]
				t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), a.name, event)
				yearEvents[event](y, a)
				time.Sleep(retention) // the collectors get their chance
				y.check()
			}
			y.web.awaitCron()
			y.cli("backup", "verify")
		})
	}
}

func (y *year) begin(binary string) {
	for range 3 {
		y.addMachine(binary, subnet+"11", subnet+"12")
	}
	y.settled()
	y.web = newGitApp(y)
	y.install()
	l := must(inSpace("/run/netns/"+y.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", subnet+"1:0") }))
	s3 := &http.Server{Handler: emptyBucket()}
	go s3.Serve(l)
	y.t.Cleanup(func() { s3.Close() })
	y.cli("backup", "init", "-endpoint", "http://"+l.Addr().String(), bucket)
	y.cli("backup", "set", "-yes", "-keep-hours", "0", "-keep-daily", "1", "-keep-weekly", "0", "-keep-monthly", "0")
	y.cli("backup", "run")
	for _, a := range y.apps {
		y.cli("volume", "set", "-standby", "-standby-interval", "5s", y.volumes(a)[0].Name)
	}
}

func (y *year) addMachine(binary, peer, otherPeer string) {
	a := y.Agent(fmt.Sprint("m", len(y.agents)+1), fmt.Sprintf(yearMachine, peer, otherPeer, retention))
	a.Env = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=here"}
	a.Use(binary)
	a.Start()
	if y.web != nil {
		y.logIn(a, y.nodes[0].API.Config().Token)
	}
	y.nodes = append(y.nodes, a)
}

// settled waits until the cluster could lose a machine.
func (y *year) settled() {
	y.complete()
	y.Await("all servers vote", 2*Patience, func() error { return inQuorum(y.nodes[0], y.nodes[0]) })
}

// collected waits until the servers have forgotten the instances of a job that has stopped.
func (y *year) collected(a *app) {
	y.Await("the instances of "+a.name+" are collected", 2*Patience, func() error {
		allocs, err := y.nodes[0].Allocs(a.name)
		if len(allocs) > 0 {
			return fmt.Errorf("%d are left", len(allocs))
		}
		return err
	})
	time.Sleep(2 * retention)
}

func (y *year) stopAndStart(a *app) {
	y.cli("job", "stop", a.name)
	y.collected(a)
	y.cli("job", "start", "-detach", a.name)
}

func (y *year) releaseAndRevert(a *app) {
	job, _, err := y.nodes[0].API.Jobs().Get(short(), a.name, nil)
	y.must(err)
	before := a.release
	y.release(a)
	y.check()
	time.Sleep(2 * retention)
	y.cli("job", "revert", "-detach", a.name, fmt.Sprint(job.Version))
	a.release = before
}

func (y *year) purgeAndUndo(a *app) {
	y.cli("job", "stop", "-purge", a.name)
	y.cli("var", "purge", a.variable)
	y.collected(a)
	y.cli("undo", "var", a.variable)
	y.cli("undo", "job", a.name)
	if story := y.cli("timeline", a.name); !strings.Contains(story, "job "+a.name+" was purged") {
		y.t.Errorf("the timeline lacks the purge:\n%s", story)
	}
}

func (y *year) moveVolumes(a *app) {
	v := y.volumes(a)[0]
	others := seq.Select(y.nodes, func(m *Agent) bool { return m.Name != v.NodeName })
	y.cli("volume", "move", v.Name, others[y.rand.IntN(len(others))].Name)
}

// loseMachine switches an application's machine off for good, declares it lost, and adds a new machine.
func (y *year) loseMachine(a *app) {
	name := y.volumes(a)[0].NodeName
	victims := seq.Select(y.apps, func(a *app) bool { return y.volumes(a)[0].NodeName == name })
	safe := time.Now()
	for _, a := range victims {
		y.awaitStandbys(a, safe)
	}
	i := slices.IndexFunc(y.nodes, func(m *Agent) bool { return m.Name == name })
	y.nodes[i].PowerOff()
	y.nodes = slices.Delete(y.nodes, i, i+1)
	y.complete()
	time.Sleep(2 * retention)
	for _, a := range victims {
		a.mayLoseSince(safe)
	}
	y.cli("node", "lost", "-yes", "-empty", name) // the preview's data has no copy
	y.addMachine(Binary, y.nodes[0].Addr, y.nodes[1].Addr)
	y.settled()
	y.web.forkAnew()
}

func (y *year) restoreJob(a *app) {
	safe := time.Now()
	y.cli("backup", "run")
	url := "http://" + a.name + ".test/?" + mistake
	y.must(visit(a.client.Load(), url))
	// A standby follows a restore and a shorter interval at once, although it was not due for an hour.
	volume := y.volumes(a)[0].Name
	y.cli("volume", "set", "-standby-interval", "1h", volume)
	time.Sleep(2 * retention)
	began := time.Now()
	y.cli("job", "restore", "-yes", a.name)
	a.mayLoseSince(safe)
	y.awaitStandbys(a, began)
	safe = time.Now()
	y.cli("volume", "set", "-standby-interval", "5s", volume)
	y.awaitStandbys(a, safe)
}

// restoreSnapshot takes the state back to before a move, which must not take the data back.
func (y *year) restoreSnapshot(a *app) {
	file := filepath.Join(y.dir, "year.snap")
	y.cli("operator", "snapshot", "save", file)
	y.moveVolumes(a)
	y.check()
	y.cli("operator", "snapshot", "restore", "-yes", file)
	y.web.forkAnew()
}

func (y *year) rotate(*app) {
	y.cli("rotate", "variables")
	y.cli("rotate", "network")
}

// upgrade restarts each agent from a new copy of the binary.
func (y *year) upgrade(*app) {
	next := filepath.Join(y.dir, "next")
	y.must(os.WriteFile(next, must(os.ReadFile(Binary)), 0o755))
	defer os.Remove(next)
	for _, m := range y.nodes {
		m.Signal(syscall.SIGTERM)
		m.Use(next)
		m.Start()
		y.settled()
	}
	y.Await("the newest level is active", Patience, func() error {
		_, err := y.nodes[0].API.Cluster().ActivateFeature(short(), int(feature.Newest))
		return err
	})
}

// volumes returns the two volumes of an application, that of its data first.
func (y *year) volumes(a *app) []*model.HostVolume {
	var all []*model.HostVolume
	y.readJSON(&all, "volume", "list", "-json")
	own := seq.Select(all, func(v *model.HostVolume) bool { return strings.Contains(v.Name, a.name) })
	if len(own) != 2 {
		y.t.Fatalf("%s has %d volumes, want 2:\n%s", a.name, len(own), y.cli("volume", "list"))
	}
	slices.SortFunc(own, func(v, w *model.HostVolume) int { return strings.Compare(v.Name, w.Name) })
	return own
}

func (y *year) awaitStandbys(a *app, newerThan time.Time) {
	for _, v := range y.volumes(a) {
		y.Await("the standby of "+v.Name+" is renewed", 3*Patience, func() error {
			var status struct{ Standby *model.VolumeStandby }
			_, err := y.nodes[0].API.Get(short(), "/v1/volume/host/"+v.ID, nil, &status)
			if err == nil && (status.Standby == nil || status.Standby.At < newerThan.UnixNano()) {
				err = fmt.Errorf("it is %+v", status.Standby)
			}
			return err
		})
	}
}
