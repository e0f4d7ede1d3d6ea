package server_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/command"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

var showCosts = flag.Bool("costs", false, "log what each action of TestCosts takes")

// The two clusters of TestCosts have this many unrelated apps, each with a domain, a variable, a volume, a token and a Deployment.
const (
	fewApps  = 8
	manyApps = 10 * fewApps
	// slack is by how much a count may differ through the order of goroutines. What grows with the apps is far above it.
	slack = (manyApps - fewApps) / 3
	// bytesPerRow is less than any row takes in a message to a node.
	bytesPerRow = 250
)

// action is a line of testdata/costs.txtar, which explains its marks.
type action struct {
	text                    string
	lists, whole, isRefused bool
	// isGuessed is set if the script has no line for the route, so that it may be refused or not.
	isGuessed bool
}

// outcome is what an action took in one cluster.
type outcome struct {
	action
	cost
	err error
}

// TestCosts runs every command and route beside few and many unrelated rows. It does not run beside other tests, because it counts the reads
// of the whole process.
func TestCosts(t *testing.T) {
	tier.CI(t)
	script, err := txtar.ParseFile("testdata/costs.txtar")
	if err != nil {
		t.Fatal(err)
	}
	plan := parseScript(script)
	plan.checkCommands(t)
	// The runtime's goroutines for signals must start outside of a bubble.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt)
	signal.Stop(signals)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	defer tree.OnRead.Store(nil)
	few, _ := costsBeside(t, fewApps, plan)
	many, atRest := costsBeside(t, manyApps, plan)
	if len(few) != len(many) {
		t.Fatalf("%d actions ran in the small cluster, and %d in the large one", len(few), len(many))
	}
	grown := map[string][]string{} // the actions, by what has grown
	timed := cost{reads: map[string]int{}}
	for i, large := range many {
		if *showCosts {
			t.Logf("%s: %+v, then %+v", large.text, few[i].cost, large.cost)
		}
		if !large.isGuessed && (large.err != nil) != large.isRefused {
			t.Errorf("%s: %.300v", large.text, large.err)
		}
		for _, what := range growths(few[i].cost, large) {
			grown[what] = append(grown[what], large.text)
		}
		timed.took += large.took
		for reader, rows := range large.reads {
			if !large.lists && !large.whole {
				timed.reads[reader] += rows
			}
		}
	}
	for _, what := range seq.SortedKeys(grown) {
		// What a timer reads is no action's cost, unless the actions make it read more often than it does at rest.
		isTimer := atRest.reads[what] > 0 && timed.reads[what] <= atRest.reads[what]*int(2+timed.took/atRest.took)
		if !isTimer && (*showCosts || !plan.knows(what)) {
			t.Errorf("%s: more in the large cluster, in %d actions: %.200s", what, len(grown[what]), strings.Join(grown[what], "; "))
		}
	}
}

// costScript is testdata/costs.txtar.
type costScript struct {
	files   *txtar.Archive
	actions []action
	leftOut map[string]bool
	scans   []string
}

func parseScript(files *txtar.Archive) *costScript {
	s := &costScript{files: files, leftOut: map[string]bool{}}
	for line := range strings.Lines(string(files.Comment)) {
		line = strings.TrimSpace(line)
		switch first, rest, _ := strings.Cut(line, " "); first {
		case "", "#":
		case "without":
			for name := range strings.SplitSeq(rest, ", ") {
				s.leftOut[name] = true
			}
		case "scans":
			s.scans = append(s.scans, strings.Fields(rest)...)
		default:
			var a action
			line, a.isRefused = strings.CutPrefix(line, "! ")
			line, a.whole = strings.CutPrefix(line, "whole ")
			a.text, a.lists = strings.CutPrefix(line, "lists ")
			s.actions = append(s.actions, a)
		}
	}
	return s
}

// knows reports whether a reader is in a file that is known to scan, or is called from one.
func (s *costScript) knows(reader string) bool {
	return slices.ContainsFunc(s.scans, func(file string) bool { return strings.Contains(reader, file) })
}

func (s *costScript) checkCommands(t *testing.T) {
	isRun := map[string]bool{}
	for _, a := range s.actions {
		if c, _ := commandOf(strings.Fields(a.text)[1:]); c != nil {
			isRun[cmp.Or(c.Alias, c.Name)] = true
		}
	}
	for _, c := range command.Tree() {
		if name := cmp.Or(c.Alias, c.Name); !c.Offline && !s.leftOut[name] && !isRun[name] {
			t.Errorf("testdata/costs.txtar has no line for steppe %s", c.Name)
		}
	}
}

// growths names the counts that have grown by more than a fifth. Those of rows are named by their readers.
func growths(small cost, large outcome) (found []string) {
	if large.whole {
		return nil
	}
	check := func(what string, from, to, slack int) {
		if to > from+from/5+slack {
			found = append(found, what)
		}
	}
	check("requests", small.requests, large.requests, slack)
	check("log entries", small.entries, large.entries, slack)
	check("evaluations", small.evaluations, large.evaluations, slack)
	check("bytes sent to an uninvolved node", small.sentBytes, large.sentBytes, slack*bytesPerRow)
	for reader, rows := range large.reads {
		if !large.lists {
			check(reader, small.reads[reader], rows, slack)
		}
	}
	return found
}

// costsBeside returns what the actions take beside some apps, and what that cluster takes at rest.
func costsBeside(t *testing.T, apps int, plan *costScript) (all []outcome, atRest cost) {
	files, err := txtar.FS(plan.files)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	inVirtualTime(t, func(t *testing.T) {
		m := newMetered(newSite(t, 1, func(*cluster, *operations.Kind) {}))
		m.open(true)
		m.crowd(apps)
		atRest = m.measure(func() { time.Sleep(10 * time.Minute) })
		if *showCosts {
			for _, reader := range seq.SortedKeys(atRest.reads) {
				t.Logf("at rest: %d at %s", atRest.reads[reader], reader)
			}
		}
		run := func(a action) {
			o, text := outcome{action: a}, m.expand(a.text)
			o.cost = m.measure(func() { o.err = m.do(text) })
			all = append(all, o)
		}
		for _, a := range plan.actions {
			run(a)
		}
		for _, text := range m.uncalled(plan.leftOut) {
			run(action{text: text, isGuessed: true})
		}
	})
	return all, atRest
}

// crowd adds the unrelated rows, and a machine for their instances alone.
func (m *metered) crowd(apps int) {
	setEligible := func(option string, names ...string) {
		for _, name := range names {
			m.succeed("steppe node eligibility " + option + " " + name)
		}
	}
	others := slices.Sorted(maps.Keys(m.machines))
	m.addMachine(bystander, "", 8000)
	m.addMachine(emptyMachine, "", 8000)
	setEligible("-disable", append(others, emptyMachine)...)
	before := m.state()
	for i := range apps {
		for _, line := range []string{
			"steppe run -detach -name other-N -domain other-N.test -domain-port 80 -m 16m -cpu 1 other:N",
			"steppe var put other/N key=value",
			"steppe volume create -node " + bystander + " other-N",
			"steppe acl token create -name other-N -type management",
			`POST /apis/apps/v1/namespaces/default/deployments {"metadata":{"name":"pod-N"},"spec":{"selector":{"matchLabels":{"app":"pod-N"}},` +
				`"template":{"metadata":{"labels":{"app":"pod-N"}},"spec":{"containers":[{"name":"c","image":"other:N",` +
				`"resources":{"requests":{"cpu":"1m","memory":"16Mi"}}}]}}}}`,
		} {
			m.succeed(strings.ReplaceAll(line, "N", fmt.Sprint(i)))
		}
	}
	time.Sleep(30 * time.Second)
	m.locked(func() { m.machines[bystander].rests = true })
	m.succeed("steppe backup run")
	time.Sleep(2 * time.Minute) // releases are watched for a minute
	if running := len(m.machines[bystander].processes); running != 2*apps {
		m.fail("%d of %d unrelated instances run", running, 2*apps)
	}
	m.markUnrelated(before)
	setEligible("-disable", bystander)
	setEligible("-enable", others...)
}

func (m *metered) succeed(line string) {
	if err := m.do(line); err != nil {
		m.t.Fatalf("%s: %v", line, err)
	}
}

// do runs a command, or makes a request: a method, a path and perhaps a body.
func (m *metered) do(line string) error {
	first, rest, _ := strings.Cut(line, " ")
	if first == "steppe" {
		return m.steppe(strings.Fields(rest)...)
	}
	target, body, _ := strings.Cut(rest, " ")
	return m.request(first, target, body)
}

// expand puts in the ids that the cluster has chosen.
func (m *metered) expand(line string) string {
	snap := m.state()
	return os.Expand(line, func(name string) string {
		table, part, _ := strings.Cut(name, ":")
		switch table {
		case "node":
			return m.machines[part].ID
		case "alloc":
			live := seq.Find(snap.AllocsByJob(model.DefaultNamespace, part), func(a *model.Allocation) bool { return !a.Terminal() })
			return cmp.Or(live, &model.Allocation{ID: "none"}).ID
		}
		return newestKey(snap, state.Table(table))
	})
}

var pathParameter = regexp.MustCompile(`([\w-]+)/\{[\w.]+\}`)

// uncalled returns a request for each route that no line has reached, with the names of the site's own rows. Most of those that write are refused.
func (m *metered) uncalled(leftOut map[string]bool) (requests []string) {
	names := map[string]string{
		"app": "shop", "database": "db", "allocation": "${alloc:web}", "evaluation": "${evals}", "deployment": "${deployment}",
		"node": "${node:" + emptyMachine + "}", // what the others run is up to chance
	}
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		for _, route := range m.routes {
			// What an agent answers itself is not in the state.
			if route.Methods[method] == nil || route.Here || leftOut[route.Path] || m.called[method+" "+route.Path] {
				continue
			}
			path := pathParameter.ReplaceAllStringFunc(route.Path, func(part string) string {
				noun, _, _ := strings.Cut(part, "/")
				return noun + "/" + cmp.Or(names[noun], "web")
			})
			requests = append(requests, method+" "+path+" {}")
		}
	}
	return requests
}

// newestKey returns the key of the row of a table that was created last.
func newestKey(snap *state.Snapshot, table state.Table) (newest string) {
	var created uint64
	for key, row := range snap.Dump()[table] {
		if index := reflect.ValueOf(row).Elem().FieldByName("CreateIndex").Uint(); index >= created {
			newest, created = key[strings.LastIndex(key, "/")+1:], index
		}
	}
	return newest
}
