package federation

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/tenancy"
)

// region is a leader on a log in memory. Calls between regions are encoded, as on the network.
type region struct {
	*memlog.Log
	*Handlers
	t     *testing.T
	srv   *rpc.Server
	cut   bool
	at    cursor
	world map[string]*region
}

func (r *region) Invoke(ctx context.Context, spec rpc.Spec, req rpc.Message, resp func() rpc.Message) (rpc.Message, error) {
	if r == nil || r.cut {
		return nil, model.Errorf(model.CodeUnavailable, "no server can be reached")
	}
	if ask, is := req.(*msg.SharedRequest); is {
		req = &msg.SharedRequest{Rows: ask.Rows} // it does not wait for a change
	}
	out, err := r.srv.Caller().Invoke(ctx, spec, req, resp)
	if shared, is := out.(*msg.Shared); is {
		shared.Rows = seq.Map(shared.Rows, clone)
		shared.Namespaces = seq.Map(shared.Namespaces, func(ns *tenancy.Namespace) *tenancy.Namespace { return new(*ns) })
	}
	return out, err
}

func (r *region) Open(context.Context, rpc.Spec) (rpc.Wire, error) { panic("no streams") }

func found(t *testing.T, world map[string]*region, name, cluster string) *region {
	logger := slog.New(slog.DiscardHandler)
	r := &region{Log: memlog.New(), t: t, srv: rpc.NewServer(rpc.Config{Logger: logger}), world: world}
	r.Handlers = New(Config{
		Region: name, Store: r.Store, Host: r.Log, Now: func() time.Time { return r.Now() }, Logger: logger,
		Others: func() []string {
			return slices.DeleteFunc(seq.SortedKeys(world), func(other string) bool { return other == name })
		},
		In: func(other string) rpc.Caller { return world[other] },
	})
	r.Register(r.srv)
	r.Must(&fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: cluster}})
	r.Must(&fsm.EnableACL{})
	world[name] = r
	return r
}

func pair(t *testing.T) (eu, us *region) {
	world := map[string]*region{}
	return found(t, world, "eu", "first"), found(t, world, "us", "second")
}

func (r *region) policy(name string, capability acl.Capability) {
	rules := acl.Rules{{Resource: acl.Namespace, Name: "*", Capabilities: []acl.Capability{capability}}}
	r.Must(&fsm.PutACL{Row: acl.Row{Policy: &acl.Policy{Name: name, Parsed: rules}}})
}

func (r *region) token(secret string, global bool, policies ...string) {
	t := &acl.Token{AccessorID: "id-" + secret, SecretID: "sealed", Digest: acl.Digest(secret), Type: acl.TokenClient, Global: global, Policies: policies}
	r.Must(&fsm.PutACL{Row: acl.Row{Token: t}})
}

func (r *region) namespace(ns tenancy.Namespace) { r.Must(&fsm.UpsertNamespace{Namespace: &ns}) }

func (r *region) follows(source string, replace bool) regions.Status {
	r.t.Helper()
	out, err := r.follow(r.t.Context(), &msg.RegionFollowRequest{Follow: regions.Follow{Source: source, Replace: replace}})
	if err != nil {
		r.t.Fatal(err)
	}
	return out.Status
}

func (r *region) sync() {
	if snap := r.Store.Snapshot(); snap.Follows() != "" && snap.Region().Replication.Paused == "" {
		r.note(cmp.Or(r.round(r.t.Context(), snap.Follows(), &r.at), r.at.refused))
	}
}

// has checks a region's objects. A star marks a copy, and brackets hold the rights of a token.
func (r *region) has(want string) {
	r.t.Helper()
	snap := r.Store.Snapshot()
	star := func(origin string) string { return map[bool]string{true: "*"}[snap.IsCopy(origin)] }
	var got []string
	for ns := range snap.Namespaces(state.Range{}) {
		got = append(got, ns.Name+star(ns.Origin))
	}
	for row := range accessRows(snap) {
		text := *row.Head().Key + star(*row.Origin())
		if row.Token != nil {
			text += fmt.Sprint(seq.Map(identity.RulesOf(snap, row.Token), func(rule acl.Rule) acl.Capability { return rule.Capabilities[0] }))
		}
		got = append(got, text)
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("got  %s\nwant %s", strings.Join(got, " "), want)
	}
}

func (r *region) refuses(body fsm.Body, words string) {
	r.t.Helper()
	if _, err := r.writer.Propose(r.t.Context(), "", body); err == nil || !strings.Contains(err.Error(), words) {
		r.t.Errorf("%T: got %v, want %q", body, err, words)
	}
}

func TestCopiesFollowAndAreReadOnly(t *testing.T) {
	eu, us := pair(t)
	eu.namespace(tenancy.Namespace{Name: "shop"})
	eu.namespace(tenancy.Namespace{Name: "used"})
	eu.policy("dev", acl.ReadJob)
	eu.token("all", true, "dev")
	eu.token("local", false, "dev")
	us.follows("eu", false)
	us.has("default shop* used* dev* id-all*[read-job]")
	if secret := us.Store.Snapshot().ACLTokenOf("all").SecretID; secret != "" {
		t.Errorf("the secret %q has left its region", secret)
	}
	us.refuses(&fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{"id-all"}}, `copy from region "eu"`)
	us.refuses(&fsm.PutACL{Row: acl.Row{Policy: &acl.Policy{Name: "dev"}}}, "read-only")
	us.refuses(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "shop"}}, "read-only")
	us.refuses(&fsm.DeleteNamespace{Name: "shop"}, "read-only")

	us.sync()
	entries := len(us.Entries())
	us.sync()
	us.sync()
	if len(us.Entries()) != entries {
		t.Error("it writes although nothing has changed")
	}

	stopped := &model.Job{ID: "old", Namespace: "used", Type: model.JobTypeService, NodePool: model.DefaultNodePool, Stop: true}
	us.Must(&fsm.RegisterJob{Job: stopped})
	eu.policy("dev", acl.SubmitJob)
	eu.namespace(tenancy.Namespace{Name: "default", Description: "changed"})
	eu.Must(&fsm.DeleteNamespace{Name: "shop"})
	eu.Must(&fsm.DeleteNamespace{Name: "used"})
	us.sync()
	us.has("default* used dev* id-all*[submit-job]")

	us.follows("", false)
	us.has("default used dev id-all[submit-job]")
	eu.Must(&fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{"id-all"}})
	us.follows("eu", false)
	us.has("default* used dev*")
	if _, err := eu.follow(t.Context(), &msg.RegionFollowRequest{Follow: regions.Follow{Source: "us"}}); err == nil {
		t.Error("two regions follow each other")
	}
}

func TestACopyEndsWithItsNamespace(t *testing.T) {
	eu, us := pair(t)
	us.follows("eu", false)
	copied := func() uint64 {
		for range 3 {
			us.sync()
		}
		us.has("default shop*")
		return us.Store.Snapshot().NamespaceIndex("shop")
	}
	eu.namespace(tenancy.Namespace{Name: "shop"})
	us.sync()
	first := us.Store.Snapshot().NamespaceIndex("shop")
	eu.namespace(tenancy.Namespace{Name: "shop", Description: "changed"})
	if copied() != first {
		t.Error("a change has replaced the copy")
	}
	eu.Must(&fsm.DeleteNamespace{Name: "shop"})
	eu.namespace(tenancy.Namespace{Name: "shop", Description: "changed"})
	if copied() == first {
		t.Error("the new namespace has the old one's copy, and so its trash and logs")
	}
}

func TestANamespaceInUseElsewhereIsNotDeleted(t *testing.T) {
	eu, us := pair(t)
	us.namespace(tenancy.Namespace{Name: "own"})
	for _, name := range []string{"own", "shop", "empty"} {
		eu.namespace(tenancy.Namespace{Name: name})
	}
	us.follows("eu", false)
	for _, name := range []string{"own", "shop"} {
		us.Must(&fsm.PutVariable{Namespace: name, Path: "password"})
	}
	for name, want := range map[string]string{
		"own": "<nil>", "empty": "<nil>", "shop": `namespace "shop" has variables in region "us": delete them first, with -region us`,
	} {
		if got := fmt.Sprint(eu.CheckCopiesAreEmpty(t.Context(), name)); got != want {
			t.Errorf("deleting %s: %s, want %s", name, got, want)
		}
	}
	us.cut = true
	if err := eu.CheckCopiesAreEmpty(t.Context(), "shop"); err != nil {
		t.Errorf("a region that is cut off blocks the deletion: %v", err)
	}
}

func TestARegionKeepsItsOwn(t *testing.T) {
	eu, us := pair(t)
	for _, r := range []*region{eu, us} {
		r.policy("same", acl.ListJobs)
	}
	eu.policy("dev", acl.ReadJob)
	us.policy("dev", acl.SubmitJob)
	us.policy("only-here", acl.AllocExec)
	eu.namespace(tenancy.Namespace{Name: "shop", Description: "theirs"})
	us.namespace(tenancy.Namespace{Name: "shop", Description: "ours"})
	eu.token("all", true, "dev", "same", "only-here")
	us.token("own", false, "dev")
	if skipped := us.follows("eu", false).Replication.Skipped; len(skipped) != 2 {
		t.Errorf("it names %q", skipped)
	}
	us.has("default shop dev only-here same id-all*[list-jobs] id-own[submit-job]")
	us.policy("same", acl.AllocExec)
	us.sync()
	us.has("default shop dev only-here same id-all*[] id-own[submit-job]")
	us.follows("eu", true)
	us.has("default* shop* dev* only-here same* id-all*[read-job list-jobs] id-own[read-job]")
}

func TestALossDeletesNothing(t *testing.T) {
	eu, us := pair(t)
	eu.token("revoked", true)
	var early bytes.Buffer
	if _, err := eu.Store.Snapshot().WriteTo(&early); err != nil {
		t.Fatal(err)
	}
	eu.namespace(tenancy.Namespace{Name: "late"})
	eu.token("all", true)
	us.follows("eu", false)

	// Its own snapshot takes the namespace back, and leaves access control as it is.
	eu.Must(&fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{"id-revoked"}})
	scratch, merged := state.New(), new(bytes.Buffer)
	err := fsm.New(scratch).Restore(&early)
	if err == nil {
		err = fsm.Rewind{Live: eu.Store.Snapshot()}.Merge(scratch)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := scratch.Snapshot().WriteTo(merged); err != nil || eu.Restore(merged) != nil {
		t.Fatal("the restore has failed", err)
	}
	us.sync()
	us.has("default late id-all*[]")

	empty := found(t, us.world, "eu", "third")
	empty.token("new", true)
	us.sync()
	us.has("default late id-all*[]")
	if cause := us.Troubles(us.Store.Snapshot())["copies_stale/eu"]; !strings.Contains(cause, "restored or replaced") {
		t.Errorf("the alert says %q", cause)
	}
	if kept := us.follows("eu", false).Replication.Kept; len(kept) != 2 || !strings.Contains(kept[0], "id-all") {
		t.Errorf("it names %q", kept)
	}
	us.has("default late id-all[] id-new*[]")
	us.Must(&fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{"id-all"}})
	if kept := us.describe(us.Store.Snapshot()).Replication.Kept; len(kept) != 1 || kept[0] != `namespace "late"` {
		t.Errorf("it still names %q", kept)
	}
}

func TestOldCopiesRaiseAnAlert(t *testing.T) {
	eu, us := pair(t)
	eu.token("all", true)
	us.follows("eu", false)
	later := func(want string) {
		t.Helper()
		now := us.Now().Add(regions.StaleAfter + time.Second)
		us.Now = func() time.Time { return now }
		us.sync()
		if cause := us.Troubles(us.Store.Snapshot())["copies_stale/eu"]; !strings.Contains(cause, want) || (cause == "") != (want == "") {
			t.Errorf("the alert says %q, want %q", cause, want)
		}
	}
	eu.cut = true
	later("no server can be reached")
	us.has("default id-all*[]")
	eu.cut = false
	later("")

	// A namespace without its quota would have no limit. Revocations do not wait for it.
	quota := &fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "small"}}
	eu.Must(quota)
	eu.namespace(tenancy.Namespace{Name: "team", Quota: "small"})
	eu.Must(&fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{"id-all"}})
	later(`quota "small" does not exist`)
	out, err := us.status(rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken}), &msg.RegionQuery{})
	if err != nil || out.Status.Problem == "" || strings.Contains(out.Status.Problem, "team") {
		t.Errorf("a client token gets %+v, %v; want a problem without names", out, err)
	}
	us.has("default")
	us.Must(quota)
	later("")
	us.has("default team*")
}

func TestFailoverTakesTheFirstRegionThatServes(t *testing.T) {
	eu, _ := pair(t)
	web := model.NamespacedID{Namespace: "default", ID: "web"}
	wishes := map[model.NamespacedID][]string{web: {"us", "ap"}}
	serving := func(name string) *answer {
		return newAnswer([]regions.Failover{{Namespace: "default", Name: "web", Region: name, Endpoints: []regions.Endpoint{{ID: "a", NodePort: 22}}}})
	}
	answers := map[string]*answer{"us": serving("us"), "ap": serving("ap")}
	expect := func(want string) {
		t.Helper()
		eu.Must(&fsm.PutFailovers{Failovers: changedFailovers(eu.Store.Snapshot(), wishes, answers)})
		f := cmp.Or(eu.Store.Snapshot().Failover("default", "web"), &regions.Failover{Endpoints: []regions.Endpoint{{}}})
		if again := changedFailovers(eu.Store.Snapshot(), wishes, answers); f.Region != want || len(again) > 0 || f.Endpoints[0].NodePort != 0 {
			t.Errorf("got %+v and then %v, want %q", f, again, want)
		}
	}
	expect("us")
	if out, _ := eu.endpoints(t.Context(), &msg.EndpointsRequest{Services: []model.NamespacedID{web}}); len(out.Services) > 0 {
		t.Errorf("it passes on %v", out.Services)
	}
	eu.world["us"].cut = true
	eu.askRegions(t.Context(), eu.Store.Snapshot(), map[model.NamespacedID][]string{web: {"us"}}, answers)
	expect("ap")
	answers["ap"] = newAnswer(nil)
	expect("us") // it may only be electing a leader
	answers["ap"] = serving("ap")
	answers["ap"].silent = true
	answers["us"].at = time.Now().Add(-silentAfter - time.Second)
	expect("ap")
	answers["ap"] = newAnswer(nil)
	expect("")
	for address, want := range map[string]string{
		"10.0.0.1:80": "ap", "100.64.0.1:80": "ap", "[fd00::1]:80": "ap", "203.0.113.1:80": "", "[2001:db8::1]:80": "", "[::ffff:203.0.113.1]:80": "",
	} {
		answers["ap"] = newAnswer([]regions.Failover{{Namespace: "default", Name: "web", Region: "ap", Endpoints: []regions.Endpoint{{Address: address}}}})
		expect(want)
	}
}

func TestAGuardedGroupDoesNotFailOver(t *testing.T) {
	eu, _ := pair(t)
	job := &model.Job{ID: "web", Namespace: "default", TaskGroups: []*model.TaskGroup{{
		Name: "g", Services: []*model.Service{{Name: "web", Failover: []string{"us"}}}, Tasks: []*model.Task{{Name: "t", Driver: "docker"}},
	}}}
	job.Canonicalize()
	eu.Must(&fsm.RegisterJob{Job: job})
	eu.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	for want, rules := range []model.NetworkPolicy{{Inbound: &model.NetworkRules{}}, {Outbound: &model.NetworkRules{}}} {
		eu.Must(&fsm.PutNetworkPolicy{Policy: policy.Policy{Namespace: "default", Name: "closed", Rules: rules}})
		if got := eu.wishes(t.Context(), eu.Store.Snapshot()); len(got) != want {
			t.Errorf("with %+v, these fail over: %v", rules, got)
		}
	}
}

func TestOneRegionDoesNothing(t *testing.T) {
	alone := found(t, map[string]*region{}, "eu", "first")
	alone.cfg.In = nil
	entries := len(alone.Entries())
	for _, task := range alone.LeaderTasks() {
		if err := task.Run(t.Context()); err != nil || task.Interval != 0 || len(alone.Entries()) != entries {
			t.Errorf("%v, every %v", err, task.Interval)
		}
	}
}

// mayRead reports whether the token of a team, once copied, reads the jobs of this region's namespace shop.
func (r *region) mayRead(team string) bool {
	for range 3 {
		r.sync()
	}
	snap := r.Store.Snapshot()
	return (&acl.Principal{Rules: identity.RulesOf(snap, snap.ACLTokenOf(team))}).May(acl.Namespace, "shop", acl.ReadJob)
}

func (r *region) team(name string) {
	r.namespace(tenancy.Namespace{Name: "shop"})
	rules := acl.Rules{{Resource: acl.Namespace, Name: "shop", Capabilities: []acl.Capability{acl.ReadJob}}}
	r.Must(&fsm.PutACL{Row: acl.Row{Policy: &acl.Policy{Name: name, Parsed: rules}}})
	r.token(name, true, name)
}

func TestARegionsOwnNamespaceIsNotTheSourcesTeams(t *testing.T) {
	eu, us := pair(t)
	us.team("ours")
	eu.team("theirs")
	us.follows("eu", false)
	if us.mayRead("theirs") || !us.mayRead("ours") {
		t.Errorf("the source's team reads it: %v; its own: %v", us.mayRead("theirs"), us.mayRead("ours"))
	}
	us.follows("eu", true)
	if !us.mayRead("theirs") || !us.mayRead("ours") {
		t.Error("-replace does not make them one namespace")
	}
}

func TestWhatACutOffRegionKeepsIsNotTheNextTeams(t *testing.T) {
	eu, us := pair(t)
	eu.team("first")
	us.follows("eu", false)
	us.Must(&fsm.PutVariable{Namespace: "shop", Path: "password"})
	us.cut = true
	if got := eu.Unconfirmed(t.Context(), "id-first"); !slices.Equal(got, []string{"us"}) {
		t.Errorf("the unconfirmed regions are %v", got)
	}
	eu.Must(&fsm.DeleteNamespace{Name: "shop"})
	eu.team("second")
	us.cut = false
	if us.mayRead("second") || !us.mayRead("first") {
		t.Errorf("the next team reads it: %v; the first: %v", us.mayRead("second"), us.mayRead("first"))
	}
}

func TestRegionsOfTwoReleasesShareNamespaces(t *testing.T) {
	eu, us := pair(t)
	shared, err := eu.share(t.Context(), &msg.SharedRequest{Rows: true})
	if err != nil {
		t.Fatal(err)
	}
	if shared.Level != int(feature.Newest) {
		t.Errorf("the namespaces need only level %d, so a region of the previous release would take a closed one as open", shared.Level)
	}
	p := &plan{snap: us.Log.Store.Snapshot(), source: "eu", others: map[string]bool{}}
	p.planNamespaces(&msg.Shared{Level: int(feature.Previous), Namespaces: []*tenancy.Namespace{{Name: "team"}}}, false)
	if len(p.namespaces) != 1 || !p.namespaces[0].Namespace.Open {
		t.Errorf("got %+v, want an open copy of a namespace of the previous release", p.namespaces)
	}
	p = &plan{snap: us.Log.Store.Snapshot()}
	p.planNamespaces(&msg.Shared{Level: int(feature.Newest) + 1, Namespaces: shared.Namespaces}, false)
	if len(p.namespaces) > 0 || len(p.skipped) != 1 {
		t.Errorf("got %d copies and skipped %q, want no copy of namespaces that need a later level", len(p.namespaces), p.skipped)
	}
}
