package faults

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// planned is a year in which nothing happens that the user has not asked for.
type planned struct {
	*year
	// visited has all apps. Those without data only show their release.
	visited []*app
}

// stateless has the name, command and file of each app without data.
var stateless = [][]string{{"site", "deploy", "site.yaml"}, {"notes", "apply", "notes.hcl"}, {"front", "apply", "front.yaml"}}

// TestPlannedActions: nothing that a user asks for fails a visitor's request or skips a cron run, unless the command has said so.
func TestPlannedActions(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	p := &planned{year: newYear(t, Binary, `reboot_command = ["sh", "-c", "touch $TMPDIR/rebooting"]`+"\n"+plainClient)}
	p.install(p.composeProject())
	p.installWebWithoutVolume()
	p.query("CREATE TABLE ticks (at timestamptz)")
	p.cli("cron", "add", "web", "* * * * *", "sh", "-c", `until psql "$DATABASE_URL" -c "INSERT INTO ticks VALUES (now())"; do sleep 1; done`)
	firstSlot := time.Now().Truncate(time.Minute).Add(time.Minute)
	p.deployStateless()
	p.visited = slices.Clone(p.serving)
	for _, file := range stateless {
		page := "http://" + file[0] + ".test/release"
		a := &app{name: file[0], write: func(b browser, _ int) error { return errorOf(b.fetch(http.MethodGet, page)) }}
		p.poll(page+" answers", Patience, func() error { return p.shows(page, "1") })
		p.keepVisiting(a, 100*time.Millisecond)
		p.visited = append(p.visited, a)
	}
	p.startTime.Store(int64(10 * time.Second))

	p.act(t, "release", p.releaseAll)
	p.act(t, "restart", p.restartAll)
	p.act(t, "drain", p.drainAll)
	p.act(t, "rebalancing", p.rebalance)
	p.act(t, "reboot", p.rebootAll)
	p.act(t, "upgrade", func() string { p.upgrade(nil); return "" })
	p.act(t, "no replica", p.loseReplica)

	lastSlot := time.Now().Truncate(time.Minute)
	slots := fmt.Sprintf("SELECT count(*) >= %d FROM ticks", lastSlot.Sub(firstSlot)/time.Minute+1)
	p.Await("every slot of the cron job has run", Patience/2, func() error { return p.shows(webURL+sqlQuery(slots), "t") })
}

func errorOf(_ string, err error) error { return err }

// act runs an action as a subtest. Only an app of which its output says that it is interrupted may fail a request.
func (p *planned) act(t *testing.T, name string, action func() (output string)) {
	passed := t.Run(name, func(t *testing.T) {
		p.t = t
		for _, a := range p.visited {
			a.withoutVisitor(func() { a.failure = nil })
		}
		output := action()
		t.Log(output)
		for _, a := range p.visited {
			told := regexp.MustCompile(`\b` + a.name + `\b.*interrupt`).MatchString(output)
			a.withoutVisitor(func() {
				if a.failure != nil && !told {
					t.Errorf("a visitor of %s: %v", a.name, a.failure)
				} else if a.failure != nil {
					t.Logf("as announced, a visitor of %s: %v", a.name, a.failure)
				}
			})
		}
	})
	p.t = t
	if !passed {
		t.FailNow()
	}
}

func (p *planned) deployStateless() (output string) {
	for _, file := range stateless {
		output += p.cli(file[1], p.render(file[2], p.apps[0].release))
	}
	return output
}

func (p *planned) releaseAll() string {
	p.release(p.apps[0])
	return p.deployStateless()
}

func (p *planned) restartAll() (output string) {
	for _, a := range p.visited {
		noun := map[bool]string{true: "job", false: "app"}[a.name == "notes" || a.name == "front"]
		output += p.cli(noun, "restart", a.name)
	}
	return output
}

// drainAll empties the machines one after the other, so that every instance moves, and ends with one of them empty.
func (p *planned) drainAll() (output string) {
	for _, m := range p.nodes {
		output += p.cli("node", "drain", "-enable", "-yes", "-move-volumes", m.Name)
		p.cli("node", "drain", "-disable", m.Name)
		p.awaitReplica()
	}
	return output
}

func (p *planned) rebalance() string {
	empty := p.nodes[len(p.nodes)-1]
	output := p.cli("operator", "scheduler", "set-config", "-scheduler-algorithm", "spread", "-rebalance", "true", "-rebalance-gain", "0.01")
	p.Await("an instance has moved to "+empty.Name, 3*Patience, func() error {
		for _, file := range stateless {
			allocs, err := p.nodes[0].Allocs(file[0])
			if err == nil && len(allocs) == 1 && allocs[0].NodeName == empty.Name {
				return nil
			}
		}
		return errors.New("none has")
	})
	return output + p.cli("operator", "scheduler", "set-config", "-rebalance", "false")
}

// rebootAll does for each machine what its reboot_command has asked for. Visitors leave it first, as a load balancer would see to.
func (p *planned) rebootAll() string {
	all := p.nodes
	boot := func() (kill bool) {
		for _, m := range all {
			if os.Remove(filepath.Join(p.dir, m.Name, "rebooting")) != nil {
				continue
			}
			p.leave(m)
			m.PowerOff()
			m.Start()
			p.nodes = all
			p.poll("the ingress of "+m.Name+" answers", Patience, func() error {
				return errorOf(browser{Client: p.visitor(m, p.roots, false)}.fetch(http.MethodGet, siteURL))
			})
			p.admitVisitors()
		}
		return false
	}
	code, output := (&upkept{shop: p.shop, first: all[0]}).during(boot, "node", "reboot", "-all", "-yes")
	boot() // the machine of the command goes last
	p.must(errorIf(code != 0, output))
	p.recovers()
	p.awaitVoters()
	p.awaitReplica()
	return output
}

// leave sends the visitors to the other machines, and waits for their open requests.
func (p *planned) leave(m *Agent) {
	p.nodes = p.others(m)
	p.admitVisitors()
	for _, a := range p.visited {
		a.withoutVisitor(func() {})
	}
}

// loseReplica closes the machines that could take a new replica, and stops the present one.
func (p *planned) loseReplica() string {
	primary := p.awaitReplica()
	for _, m := range p.others(primary) {
		p.cli("node", "eligibility", "-disable", m.Name)
	}
	isReplica := func(a *model.AllocListStub) bool { return a.NodeName != primary.Name }
	p.cli("alloc", "stop", "-detach", seq.Find(slices.Values(must(p.nodes[0].Allocs(webDB))), isReplica).ID)
	awaitOutput(p.Site, p.nodes[0], "its primary serves without a replica", "app", "status", "web")
	p.awaitCron()
	return ""
}
