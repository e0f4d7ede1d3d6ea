package usage

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/logsearch"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/usage"
)

const month = 30 * 24 * time.Hour

// storing starts a server that keeps its history in dir.
func (c *cluster) storing(dir string) *Keeper {
	k := c.server()
	k.cfg.Logger = slog.New(slog.DiscardHandler)
	var err error
	if k.disk, err = openDisk(Limits{Dir: dir, MaxAge: month, MaxBytes: 1 << 30}, k.cfg.Logger); err == nil {
		err = k.restore(c.t.Context(), c.now)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = k.disk.close() })
	return k
}

// pass lets time go by, in which web@a uses so many MHz.
func (c *cluster) pass(k *Keeper, d time.Duration, mhz float32) {
	maintain := k.maintainer(c.t.Context())
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(usage.Step) {
		c.report(k, "a", mhz, "web@a")
		k.record(c.now)
		if c.now.Minute() == 1 {
			maintain()
		}
	}
}

func onTheHour(t *testing.T) *cluster {
	c := newCluster(t)
	c.now = c.now.Truncate(time.Hour)
	c.run("web", "a")
	return c
}

func (c *cluster) wantHours(k *Keeper, want string) {
	c.t.Helper()
	values := c.group(k, "web", month).History.Values["CPU"]
	if got := fmt.Sprint(values[slices.IndexFunc(values, func(v float32) bool { return !usage.IsGap(v) }):]); got != want {
		c.t.Errorf("hours %s, want %s", got, want)
	}
}

func TestHistorySurvivesRestartsAndPurges(t *testing.T) {
	c := onTheHour(t)
	dir := t.TempDir()
	k := c.storing(dir)
	c.pass(k, time.Hour, 100)
	c.pass(k, 32*time.Minute, 200)
	if err := k.disk.close(); err != nil {
		t.Fatal(err)
	}
	k = c.storing(dir)
	if hour := c.group(k, "web", time.Hour).History.Values["CPU"]; len(hour) != 360 || hour[0] != 100 || hour[359] != 200 {
		t.Errorf("the last hour after a restart: %v", hour)
	}
	c.now = c.now.Add(148 * time.Minute)
	c.pass(k, 10*time.Minute, 300) // and a crash
	k = c.storing(dir)
	c.wantHours(k, "[100 200 NaN NaN 300]")

	c.write(func(txn *state.Txn) { txn.Delete(c.store.Snapshot().Job("default", "web")) })
	c.wantHours(k, "[100 200 NaN NaN 300]")
	if _, err := k.groups(t.Context(), &msg.UsageQuery{ID: "other", Window: usage.Window{Since: month}}); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("a job that never was: %v", err)
	}
	if _, err := k.groups(t.Context(), &msg.UsageQuery{Window: usage.Window{Since: 2 * month}}); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("two months: %v", err)
	}
}

func TestNewServerFetchesTheHours(t *testing.T) {
	c := onTheHour(t)
	first := c.storing(t.TempDir())
	c.pass(first, time.Hour, 100)
	c.pass(first, 62*time.Minute, 200)
	c.now = c.now.Add(30 * time.Hour) // so that only the hours have the above
	c.pass(first, 2*time.Minute, 200)
	second := c.storing(t.TempDir())
	c.pass(second, 2*time.Minute, 400)
	first.maintainer(t.Context())()
	for range 2 {
		second.maintainer(t.Context())()
	}
	c.wantHours(second, "[100 200 200 "+strings.Repeat("NaN ", 29)+"300]")
}

func TestRestartedServerFetchesWhatItMissed(t *testing.T) {
	c := onTheHour(t)
	dir := t.TempDir()
	first, second := c.storing(t.TempDir()), c.storing(dir)
	for step := range 120 {
		if step == 100 { // it has crashed at step 40
			second = c.storing(dir)
		}
		for _, k := range []*Keeper{first, second} {
			if k == first || step < 40 || step >= 100 {
				c.report(k, "a", 100, "web@a")
				k.record(c.now)
			}
		}
		c.now = c.now.Add(usage.Step)
	}
	peers := second.cfg.Peers
	second.cfg.Peers = func() []rpc.Caller { return []rpc.Caller{rpc.NewServer(rpc.Config{}).Caller()} } // it fails every call
	second.maintainer(t.Context())()
	second.cfg.Peers = peers
	second.maintainer(t.Context())()
	out, err := second.namespaces(t.Context(), &msg.UsageQuery{QueryOptions: msg.QueryOptions{Namespace: "*"}, Window: usage.Window{Since: month}})
	if err != nil || out.Namespaces[0].Measured != 120*usage.Step {
		t.Errorf("got %+v, %v, want 20 minutes measured", out.Namespaces[0], err)
	}
}

func TestClockStepsBack(t *testing.T) {
	c := onTheHour(t)
	k := c.storing(t.TempDir())
	c.pass(k, 62*time.Minute, 100)
	c.now = c.now.Add(-242 * time.Minute)
	clear(k.reports) // their age goes by the monotonic clock, which the test's times lack
	c.pass(k, 62*time.Minute, 200)
	c.wantHours(k, "[200 200]")
	c.now = c.now.Add(178 * time.Minute)
	c.wantHours(k, "[200 200 NaN 100 100]")
}

func TestAdviceRestsOnTheWindow(t *testing.T) {
	c := onTheHour(t)
	dir := t.TempDir()
	k := c.storing(dir)
	c.pass(k, 2*time.Hour, 900)
	if advice := c.group(k, "web", month).Advice; advice != nil {
		t.Errorf("advice after two hours: %+v", advice[0])
	}
	c.now = c.now.Add(72 * time.Hour)
	c.pass(k, 7*time.Hour, 10)
	k = c.storing(dir)
	if advice := c.group(k, "web", time.Hour).Advice; len(advice) != 1 || advice[0].CPU.Advised != 50 {
		t.Errorf("the advice of a quiet day, after a restart: %+v", advice)
	}
	if advice := c.group(k, "web", 48*time.Hour).Advice; len(advice) != 1 || usage.Span(advice[0].Observed) != "6h" {
		t.Errorf("the advice of two days: %+v", advice)
	}
	if advice := c.group(k, "web", month).Advice; advice != nil {
		t.Errorf("advice against the peak of three days ago: %+v", advice[0].CPU)
	}
}

func TestNamespacesShowOnlyTheirOwnPast(t *testing.T) {
	c := onTheHour(t)
	c.write(func(txn *state.Txn) {
		txn.Put(&tenancy.Namespace{Name: "default", CreateIndex: 1})
		a := *c.store.Snapshot().Alloc("web@a")
		task := &model.AllocatedTaskResources{Cpu: model.AllocatedCpuResources{CpuShares: 1000}}
		a.AllocatedResources = &model.AllocatedResources{Tasks: map[string]*model.AllocatedTaskResources{"t": task}}
		txn.Put(&a)
	})
	k := c.storing(t.TempDir())
	c.pass(k, 30*time.Minute, 100)
	c.pass(k, 90*time.Minute, 300)
	c.write(func(txn *state.Txn) { txn.Delete(c.store.Snapshot().Job("default", "web")) })
	seenBy := func(namespace string) (out string) {
		who := &acl.Principal{Kind: acl.KindToken, Rules: []acl.Rule{{Resource: acl.Namespace, Name: namespace, Capabilities: []acl.Capability{acl.ReadJob}}}}
		ctx := rpc.WithPrincipal(t.Context(), who)
		q := &msg.UsageQuery{QueryOptions: msg.QueryOptions{Namespace: "*"}, Window: usage.Window{Since: month}}
		namespaces, err := k.namespaces(ctx, q)
		groups, errGroups := k.groups(ctx, q)
		if err != nil || errGroups != nil {
			t.Fatal(err, errGroups)
		}
		for _, n := range namespaces.Namespaces {
			out += fmt.Sprintf("%s: %.0f of %.0f MHz for %v; ", n.Namespace, n.MeanUsed["CPU"], n.MeanReserved["CPU"], n.Measured)
		}
		return out + fmt.Sprint(len(groups.Groups), " groups")
	}
	if got := seenBy("default"); got != "default: 250 of 1000 MHz for 2h0m0s; 1 groups" {
		t.Errorf("its own team sees %s", got)
	}
	if got := seenBy("other"); got != "0 groups" {
		t.Errorf("another team sees %s", got)
	}
	c.write(func(txn *state.Txn) { txn.Put(&tenancy.Namespace{Name: "default", CreateIndex: 99}) })
	if got := seenBy("default"); got != "0 groups" {
		t.Errorf("a new namespace of the same name sees %s", got)
	}
}

func TestNodeThatLeftWithLogsIsRemembered(t *testing.T) {
	c := onTheHour(t)
	k := c.server()
	filter := logsearch.NewFilter()
	filter.Add("default", "web")
	k.accept("a", usage.Report{Logs: filter}, c.now)
	gone := func(name string) []string {
		k.record(c.now)
		return k.GoneWithLogs("default", &logsearch.Query{Name: name})
	}
	if gone("web") != nil || k.LogFilter("a") == nil {
		t.Error("a node of the cluster counts as gone, or has no filter")
	}
	c.write(func(txn *state.Txn) { txn.Delete(c.store.Snapshot().Node("a")) })
	if !slices.Equal(gone("web"), []string{"a"}) || gone("db") != nil {
		t.Errorf("gone with logs of web: %q, of db: %q", gone("web"), gone("db"))
	}
	c.now = c.now.Add(goneKept + time.Hour)
	if gone("web") != nil {
		t.Error("it is never forgotten")
	}
}
