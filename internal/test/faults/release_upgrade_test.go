package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/feature"
)

// mailProject has a port and a limit that 0.5.0 left out in the week after its own upgrade.
const mailProject = `services:
  mail:
    image: %s
    command: [web, "80"]
    cpus: 0.5
    ports: ["0.0.0.0:2525:80"]
    environment: {%s: "%s"}
`

// writtenVariables writes variables until it is stopped, and remembers those that were acknowledged.
type writtenVariables struct {
	u       *upkept
	written []string
	stop    func()
}

func (u *upkept) writeVariables() *writtenVariables {
	l, done := &writtenVariables{u: u}, make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ; i++ {
			path := fmt.Sprint("ledger/", i)
			if _, err := u.first.CLI("var", "put", path, "n=1"); err == nil { // its agent restarts now and then
				l.written = append(l.written, path)
			}
			select {
			case <-done:
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	})
	l.stop = sync.OnceFunc(func() { close(done); writer.Wait() })
	u.t.Cleanup(l.stop)
	return l
}

func (l *writtenVariables) check() {
	l.stop()
	listed := strings.Fields(l.u.cli("var", "list", "-out", "terse", "ledger/"))
	for _, path := range l.written {
		if !slices.Contains(listed, path) {
			l.u.t.Errorf("%s was acknowledged, and is lost", path)
		}
	}
	if len(l.written) == 0 {
		l.u.t.Error("no write was acknowledged")
	}
	l.u.t.Logf("%d writes", len(l.written))
}

// TestUpgradeFromTheLastRelease takes three machines up, back and up again under requests. The last release's own command drives the way up.
func TestUpgradeFromTheLastRelease(t *testing.T) {
	tier.Accept(t, tier.Root)
	versions := Versions(t)
	last, before := Released(t, versions[len(versions)-1]), Released(t, versions[len(versions)-2])

	t.Run("at its level", func(t *testing.T) {
		u := newUpkeptOf(t, last, 3, 0)
		u.level(feature.Previous)
		u.upAndBack(last)
	})
	t.Run("in the week after its own upgrade", func(t *testing.T) {
		u := newUpkeptOf(t, before, 3, 0)
		u.upgrade(1, "older than Steppe "+feature.PreviousRelease+".*stop all agents.*Nothing was changed", Binary)
		u.upgrade(0, "runs on m. m. m.", last)
		u.level(feature.Previous - 1)
		u.upAndBack(last)
	})
}

func (u *upkept) upAndBack(last string) {
	web := buildGuest(u.t, "web")
	u.must(WriteImage(web+".tar", webImage, web))
	u.cli("image", "load", web+".tar")
	u.run(strings.Replace(fmt.Sprintf(routedJob, "web", 3, 0, `"web.test"`), "update {", "constraint { distinct_hosts = true }\nupdate {", 1))
	u.first.AwaitRunning("web", 3)
	project := filepath.Join(u.dir, "compose.yaml")
	u.must(os.WriteFile(project, fmt.Appendf(nil, mailProject, webImage, Mark, u.tag), 0o644))
	u.cli("apply", project)
	roots := u.ingressAuthority()
	u.served(roots, "https://web.test/")
	u.tasks = u.Tasks()

	writes := u.writeVariables()
	u.visitDuring(roots, func() {
		u.upgrade(0, "runs on m. m. m.", Binary)
		u.level(feature.Newest)
		u.allRun(Binary)

		u.cli("apply", project)
		mail, _, err := u.first.API.Jobs().Get(short(), "mail", nil)
		u.must(err)
		if g := mail.TaskGroups[0]; g.Ports()[0].Family != "ipv4" || g.Tasks[0].Resources.CPULimit != 0.5 {
			u.t.Errorf("straight after the upgrade: got the port %+v and %v cores, want IPv4 only and 0.5", g.Ports()[0], g.Tasks[0].Resources.CPULimit)
		}
		u.tasks = u.Tasks()

		u.upgrade(0, "open again.*runs on m. m. m.", "-back", "-yes")
		u.level(feature.Previous)
		u.allRun(last)
		u.cli("job", "status", "-at", "1s", "web")
		u.upgrade(0, "runs on m. m. m.", Binary)
		u.level(feature.Newest)
		u.allRun(Binary)
	})
	writes.check()
}

// TestPowerCutsOnTheWayBack cuts the power of all machines, and ends the command, whenever the way back has come to a new step.
func TestPowerCutsOnTheWayBack(t *testing.T) {
	tier.Accept(t, tier.Root)
	last := Released(t, LastVersion(t))
	u := newUpkeptOf(t, last, 3, 0)
	u.upgrade(0, "runs on m. m. m.", Binary)
	u.tasks = u.Tasks()
	u.cli("var", "put", "shop/db", "password=since")

	isBack := func(a *Agent) bool { return must(os.Stat(a.bin)).Size() == must(os.Stat(last)).Size() }
	reached := func() (steps []string) {
		for _, a := range u.nodes {
			if strings.Contains(a.Log(4000), "lowered the feature level") {
				steps = append(steps, "the level is lowered")
			}
			if phase := u.phase(a); phase != "" || isBack(a) {
				steps = append(steps, fmt.Sprintf("%s is %q, installed: %v", a.Name, phase, isBack(a)))
			}
		}
		return steps
	}
	seen := map[string]bool{fmt.Sprintf("m2 is %q, installed: false", upgrade.Armed): true} // so that m2 is caught during its first start
	for !isBack(u.first) {                                                                  // the machine of the command is the last one
		cut := ""
		for _, step := range reached() {
			seen[step] = true
		}
		code, _ := u.during(func() bool {
			for _, step := range reached() {
				if cut == "" && !seen[step] {
					cut, seen[step] = step, true
					u.PowerFails()
				}
			}
			return cut != ""
		}, "upgrade", "-back", "-yes")
		if cut == "" && code != 0 {
			t.Fatalf("got exit %d, want the way back resumed", code)
		} else if cut == "" {
			break
		}
		t.Logf("the power was cut at: %s", cut)
		for _, a := range u.nodes {
			a.Start()
		}
		u.ready()
		if out := u.cli("var", "get", "-item", "password", "shop/db"); !strings.Contains(out, "since") {
			t.Fatalf("after the cut at %q, the variable has %q", cut, out)
		}
	}
	u.level(feature.Previous)
	u.allRun(last)
}

func TestInterruptedReturnIsAbandoned(t *testing.T) {
	tier.Accept(t, tier.Root)
	u := newUpkeptOf(t, Released(t, LastVersion(t)), 3, 0)
	u.upgrade(0, "runs on m. m. m.", Binary)
	u.tasks = u.Tasks()

	u.nodes[2].PowerOff()
	u.upgrade(1, "no majority.*Nothing was changed", "-back", "-yes", "-skip", "m3")
	u.level(feature.Newest)
	u.nodes[2].Start()
	u.ready()

	u.during(func() bool {
		return slices.ContainsFunc(u.nodes, func(a *Agent) bool { return u.phase(a) == upgrade.Running })
	}, "upgrade", "-back", "-yes")
	u.upgrade(0, "returns", Binary)
	u.level(feature.Newest)
	u.allRun(Binary)
}

func TestNewServerLeavesTooOldOnesAlone(t *testing.T) {
	tier.Accept(t, tier.Root)
	versions := Versions(t)
	u := newUpkeptOf(t, Released(t, versions[len(versions)-2]), 3, 0)
	early := u.nodes[2]
	early.Signal(syscall.SIGTERM)
	early.Use(Binary)
	if said := early.Fails(); !strings.Contains(said, "stop all agents, replace their binaries") {
		t.Errorf("the new server says: %s", said)
	}
	u.cli("var", "put", "shop/db", "password=later")
}
