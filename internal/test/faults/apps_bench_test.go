package faults

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/standing"
)

var manyApps = flag.Int("apps", 1000, "the apps of the larger cluster of BenchmarkApps; the smaller has a tenth")

// roomyNodes lets a small machine take hundreds of idle instances.
const roomyNodes = "client {\n cpu_total_compute = 100000\n memory_total_mb = 100000\n disk_total_mb = 1000000\n disk_free_mb = 1000000\n}\n"

// newInitialized returns one machine of steppe init. Those that join it get the same further settings.
func newInitialized(t testing.TB, settings string) *repairs {
	r := &repairs{secured: secured{Site: NewSite(t, Namespaces)}}
	must(0, os.WriteFile(filepath.Join(r.dir, "with.hcl"), []byte(settings), 0o600))
	r.init(r.Agent("m1", ""))
	r.awaitNodes(1)
	return r
}

func (r *repairs) awaitNodes(n int) {
	r.Await("the nodes are ready", Patience, func() error {
		nodes, _, err := r.server.API.Nodes().List(short(), nil)
		ready := seq.Select(nodes, func(n *model.NodeListStub) bool { return n.Status == model.NodeStatusReady })
		return errorIf(len(ready) != n, fmt.Sprintf("%d of %d are: %v", len(ready), n, err))
	})
}

func (r *repairs) loadImage(file string) {
	r.Await("all nodes have the image", Patience, func() error { // a node is ready a moment before its tunnel
		out, err := r.server.CLI("image", "load", file)
		return errorIf(err != nil, out)
	})
}

// agentPID returns the process of an agent that init or join has started.
func agentPID(a *Agent) (pid int) {
	must(fmt.Sscan(string(must(os.ReadFile(filepath.Join(a.DataDir, "agent.lock")))), &pid))
	return pid
}

// appCluster is a leader that runs no instance, and two nodes with a container and a domain for each app.
type appCluster struct {
	*repairs
	apps    int
	figures map[string][]float64
}

// BenchmarkApps has a cluster with many apps take turns with one that has a tenth of them.
func BenchmarkApps(b *testing.B) {
	program := buildGuest(b, "web")
	must(0, WriteImage(program+".tar", webImage, program))
	few, many := newAppCluster(b, program+".tar", *manyApps/10), newAppCluster(b, program+".tar", *manyApps)
	settle()
	var resting sync.WaitGroup
	resting.Go(few.measureRest)
	resting.Go(many.measureRest)
	resting.Wait()
	inTurn := func(step func(*appCluster)) {
		step(few)
		step(many)
	}
	inTurn((*appCluster).measureBystander)
	inTurn((*appCluster).addVariables)
	for turn := 0; b.Loop(); turn++ {
		app := fmt.Sprint("app-", turn)
		inTurn(func(c *appCluster) { c.timeSetting(app) })
		inTurn(func(c *appCluster) { c.timeCommand("ms/list", "status") })
		inTurn(func(c *appCluster) { c.timeCommand("ms/apply", "apply", c.project()) })
		inTurn((*appCluster).timeEvents)
		inTurn((*appCluster).timeConsole)
	}
	for name, c := range map[string]*appCluster{"few": few, "many": many} {
		b.Log(name, c.figures)
		for unit, figures := range c.figures {
			b.ReportMetric(middle(figures), unit+"-"+name)
		}
	}
}

func newAppCluster(b *testing.B, image string, apps int) *appCluster {
	c := &appCluster{repairs: newInitialized(b, roomyNodes), apps: apps, figures: map[string][]float64{}}
	for _, name := range []string{"m2", "m3"} {
		c.machine = c.Agent(name, "")
		c.join(join.Client)
	}
	c.awaitNodes(len(c.agents))
	c.server.succeeds("node", "eligibility", "-disable", c.server.Name)
	c.loadImage(image)
	const users = 4
	var running sync.WaitGroup
	began := time.Now()
	for first := range users {
		running.Go(func() {
			for i := first; i < apps && !b.Failed(); i += users {
				if out, err := c.server.CLI(c.runApp(i, "-detach")...); err != nil {
					b.Errorf("app %d: %v: %s", i, err, out)
				}
			}
		})
	}
	running.Wait()
	c.Await("all apps run", 5*Patience, func() error {
		jobs, _, err := c.server.API.Standings().Jobs(short(), api.JobFilter{}, nil)
		up := seq.Select(jobs, func(j *standing.JobRow) bool { return j.Running > 0 })
		return errorIf(len(up) < apps, fmt.Sprintf("%d of %d do: %v", len(up), apps, err))
	})
	c.note("s/start", time.Since(began).Seconds())
	must(0, os.Mkdir(c.project(), 0o700))
	compose := "services:\n  queue:\n    image: " + webImage + "\n    deploy: {replicas: 0}\n"
	must(0, os.WriteFile(filepath.Join(c.project(), "compose.yaml"), []byte(compose), 0o600))
	c.server.succeeds("apply", c.project())
	return c
}

func (c *appCluster) project() string { return filepath.Join(c.dir, "shop") }

func (c *appCluster) note(unit string, figure float64) {
	c.figures[unit] = append(c.figures[unit], figure)
}

// runApp returns the command that starts an app.
func (c *appCluster) runApp(number int, options ...string) []string {
	name := fmt.Sprint("app-", number)
	own := []string{"-name", name, "-domain", name + ".test", "-domain-port", "80", "-m", "32m", "-e", Mark + "=" + c.tag, webImage, "web", "80"}
	return slices.Concat([]string{"run"}, options, own)
}

// processorTime returns what some agents have used so far.
func processorTime(agents ...*Agent) (sum time.Duration) {
	for _, a := range agents {
		_, own, err := proc.Cost(fmt.Sprint("/proc/", agentPID(a)))
		sum += must(own, err)
	}
	return sum
}

// writtenBytes returns what an agent has written to its disk so far.
func writtenBytes(a *Agent) (n float64) {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprint("/proc/", agentPID(a), "/io")))), "\nwrite_bytes:")
	must(fmt.Sscan(rest, &n))
	return n
}

// measureBystander notes what one more app costs the agent of a node that runs nothing.
func (c *appCluster) measureBystander() {
	const further = 20
	c.machine = c.Agent("m4", "")
	c.join(join.Client)
	c.awaitNodes(len(c.agents))
	c.server.succeeds("node", "eligibility", "-disable", c.machine.Name)
	time.Sleep(10 * time.Second) // it starts its proxy, and fetches the certificates
	used, written := processorTime(c.machine), writtenBytes(c.machine)
	for i := range further {
		c.server.succeeds(c.runApp(c.apps+i, "-detach")...)
		time.Sleep(400 * time.Millisecond) // so that no two share an update
	}
	c.note("ms/bystander", (processorTime(c.machine)-used).Seconds()*1000/further)
	c.note("kB/bystander", (writtenBytes(c.machine)-written)/1000/further)
}

// addVariables adds ten for each app.
func (c *appCluster) addVariables() {
	var writers errgroup.Group
	writers.SetLimit(8)
	for i := range 10 * c.apps {
		writers.Go(func() error {
			answer, err := c.server.API.Do(short(), "PUT", fmt.Sprint("/v1/var/other/", i), nil, strings.NewReader(`{"Items":{"key":"value"}}`))
			if err == nil {
				err = answer.Body.Close()
			}
			return err
		})
	}
	must(0, writers.Wait())
}

func (c *appCluster) timeSetting(app string) {
	used, began := processorTime(c.server), time.Now()
	c.timeCommand("ms/setting", "env", "set", app, "LEVEL=debug")
	atRest := c.figures["%/leader"][0] / 100 * time.Since(began).Seconds()
	c.note("ms/setting-leader", ((processorTime(c.server)-used).Seconds()-atRest)*1000)
}

// timeEvents lists the events in pages, as kubectl does.
func (c *appCluster) timeEvents() {
	began := time.Now()
	for token, isFirst := "", true; isFirst || token != ""; isFirst = false {
		var page struct{ Metadata struct{ Continue string } }
		query := &api.Query{Params: map[string]string{"limit": "500", "continue": token}}
		must(c.server.API.Get(context.Background(), "/api/v1/namespaces/default/events", query, &page))
		token = page.Metadata.Continue
	}
	c.note("ms/events", time.Since(began).Seconds()*1000)
}

// measureRest notes the share of a core that the leader takes, and that the agents of the nodes take together.
func (c *appCluster) measureRest() {
	const rest = 30 * time.Second
	leader, nodes := processorTime(c.server), processorTime(c.agents[1:]...)
	time.Sleep(rest)
	c.figures["%/leader"] = []float64{100 * (processorTime(c.server) - leader).Seconds() / rest.Seconds()}
	c.figures["%/nodes"] = []float64{100 * (processorTime(c.agents[1:]...) - nodes).Seconds() / rest.Seconds()}
}

func (c *appCluster) timeCommand(unit string, args ...string) {
	began := time.Now()
	c.server.succeeds(args...)
	c.note(unit, time.Since(began).Seconds()*1000)
}

func (c *appCluster) timeConsole() {
	cmd := exec.Command("nsenter", "--net=/run/netns/"+c.space("hub"), "node", tier.Checkout("website/console/bench/measure.js"), c.server.URL())
	cmd.Env, cmd.Stderr = append(os.Environ(), "STEPPE_TOKEN="+c.server.API.Config().Token), os.Stderr
	c.figures["ms/console"] = append(c.figures["ms/console"], must(strconv.ParseFloat(strings.TrimSpace(string(must(cmd.Output()))), 64)))
}

// settle waits until agents have stopped their unused drivers, and no longer watch their releases. A run with -short does not wait.
func settle() {
	if !testing.Short() {
		time.Sleep(70 * time.Second)
	}
}
