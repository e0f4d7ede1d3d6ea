package gitwatch

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/repos"
)

func newChange() (*Handlers, *memlog.Log, *change) {
	log := memlog.New()
	s := &repos.Source{Namespace: "default", App: "shop", Watch: true, Managed: true, MaxPreviews: 2, Main: repos.Branch{Name: "main", Namespace: "default"}}
	servers := func() []string { return []string{"203.0.113.1"} }
	h := New(Config{Store: log.Store, Host: log, Region: "global", Now: time.Now, Servers: servers})
	return h, log, &change{Source: s, snap: log.Store.Snapshot(), now: time.Now()}
}

// heads reads a list of NAME=COMMIT.
func heads(text string) listing {
	refs := &git.Refs{Heads: map[string]string{}}
	for pair := range strings.FieldsSeq(text) {
		name, commit, _ := strings.Cut(pair, "=")
		refs.Heads[name] = commit
	}
	return listing{Refs: refs}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestPreviewsFollowBranches(t *testing.T) {
	_, _, c := newChange()
	for i, step := range []struct {
		found listing
		want  string
	}{
		{heads("main=1 a=1 b=1 c=1"), ""},
		{heads("main=1 a=1 b=1 c=2"), "c"},
		{heads("main=1 a=1 b=1 c=2 d=1 e=1"), "c d"},
		{listing{err: errors.New("down")}, "c d"},
		{heads("main=1 a=1 b=1 d=1 e=1"), "d e"},
	} {
		c.record(step.found)
		if got := strings.Join(seq.Map(c.Previews, func(b repos.Branch) string { return b.Name }), " "); got != step.want {
			t.Errorf("step %d: previews %q, want %q", i, got, step.want)
		}
	}
}

func TestOnlyNewPreviewsGetALogin(t *testing.T) {
	_, log, c := newChange()
	c.record(heads("main=1 old=1 new=1"))
	old, fresh := &c.Previews[0], &c.Previews[1]
	log.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	c.PublicPreviews = true
	log.Must(&fsm.UpsertNamespace{Namespace: previewNamespace(log.Store.Snapshot(), c.Source, old)})
	c.PublicPreviews = false
	for b, want := range map[*repos.Branch]string{old: "", fresh: "on"} {
		if got := previewNamespace(log.Store.Snapshot(), c.Source, b).Meta[repos.MetaLogin]; got != want {
			t.Errorf("the login of %s is %q, want %q", b.Name, got, want)
		}
	}
}

func TestOnlyTheNewestJobHasRights(t *testing.T) {
	h, _, c := newChange()
	push := func(text string) *model.Allocation {
		s, err := h.update(t.Context(), c.Source, func(c *change) error {
			c.record(heads(text))
			return h.start(t.Context(), c, &c.Main)
		})
		if err != nil {
			t.Fatal(err)
		}
		return &model.Allocation{Namespace: "default", JobID: s.Main.Job, TaskGroup: repos.Task, Job: h.Store.Snapshot().Job("default", s.Main.Job)}
	}
	first, second := push("main=1"), push("main=2")
	edited := *second
	edited.Job = second.Job.Copy()
	edited.Job.JobModifyIndex++
	snap := h.Store.Snapshot()
	for a, want := range map[*model.Allocation]bool{first: false, second: true, &edited: false} {
		if got := identity.Of(snap, a, repos.Task).May(acl.Namespace, "default", acl.SubmitJob); got != want {
			t.Errorf("%s at index %d may submit jobs: %t, want %t", a.JobID, a.Job.JobModifyIndex, got, want)
		}
	}
	if snap.Job("default", first.JobID) != nil {
		t.Error("the job of the older commit is still there")
	}
}

func TestRightsAreLimitedToTheApp(t *testing.T) {
	h, log, c := newChange()
	job := func(id, app string) *model.Job {
		job := h.jobOf(c)
		job.ID, job.Meta[apps.MetaApp] = id, app
		return job
	}
	log.Must(&fsm.RegisterJob{Job: job("blog", "")})
	who := identity.Deployer(c.snap, c.Source, "default")
	admission := admit.New(admit.Config{Store: log.Store, Proposer: log, Region: "global", Now: time.Now})
	for want, job := range map[string]*model.Job{"": job("web", "shop"), `belongs to the app "blog"`: job("blog", "shop"),
		"names another app": job("new", "blog")} {
		_, err := admission.JobRegister(rpc.WithPrincipal(t.Context(), who), &msg.JobRegisterRequest{Job: job})
		wantError(t, err, want)
	}
	if who.May(acl.Namespace, "other", "") || who.May(acl.Namespace, "default", acl.AllocExec) ||
		who.MayVariable("default", model.RegistryLogins+"a", acl.Read) {
		t.Errorf("the rights are too wide: %+v", who)
	}
	if identity.Deployer(c.snap, c.Source, "preview-a--shop").MayVariable("default", "a", acl.Read) {
		t.Error("a preview may read a variable of production")
	}
	merge(c.Source, &repos.Request{}, &acl.Principal{Kind: acl.KindToken, ID: "deleted", Management: true})
	if identity.Deployer(c.snap, c.Source, "default").May(acl.Namespace, "default", "") {
		t.Error("the rights outlast their token")
	}
}

func TestRefusedAuthors(t *testing.T) {
	_, _, c := newChange()
	member, plain := &acl.Principal{Kind: acl.KindToken}, &repos.Source{Watch: true}
	wantError(t, checkAuthor(member, plain, plain), "")
	wantError(t, checkAuthor(member, plain, c.Source), "a management token")
	wantError(t, checkAuthor(member, c.Source, plain), "a management token")
	wantError(t, checkAuthor(&acl.Principal{Kind: acl.KindToken, Expires: 1, Management: true}, plain, plain), "does not expire")
	wantError(t, checkAuthor(&acl.Principal{Kind: acl.KindWorkload}, plain, plain), "an ACL token")
	wantError(t, checkPreviews(c.snap, c.Source), "the cluster's network")
	c.Managed = false
	wantError(t, checkPreviews(c.snap, c.Source), "access control")
}

func TestLeaderDoesNotCallItsOwnMachine(t *testing.T) {
	h, _, c := newChange()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("it was called") }))
	defer server.Close()
	c.Repository = server.URL + "/shop"
	wantError(t, h.list(t.Context(), c.Source, repos.Credentials{}).err, "is a local address")
}

func TestPreviewTakesNothingFromProduction(t *testing.T) {
	h, _, c := newChange()
	job := h.jobOf(c)
	job.Confined, job.Periodic = true, &model.PeriodicConfig{Enabled: true}
	g := job.TaskGroups[0]
	g.Count, g.NetworkPolicy = 9, &model.NetworkPolicy{}
	g.Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "http", Value: 80}}}}
	routes := []*model.Route{{}, {Hosts: []string{"api.example.com", "b.example.com"}}}
	g.Services = []*model.Service{{Name: "shop", NodePort: 8080, Routes: routes}}
	ns := previewNamespace(c.snap, c.Source, &repos.Branch{Namespace: c.PreviewNamespace("fix")})
	for range 2 {
		repos.ForPreview(job, ns, "test")
		wantError(t, errors.Join(ns.Validate(), ns.Admits(job)), "")
		hosts := strings.Join(append(routes[0].Hosts, routes[1].Hosts...), " ")
		if hosts != "fix--shop.test api-fix--shop.test" || g.Count != 1 || g.NetworkPolicy != nil || job.Periodic.Enabled {
			t.Errorf("got the hosts %s and %+v", hosts, g)
		}
	}
	if a, b := c.PreviewNamespace("fix/a"), c.PreviewNamespace("fix-a"); a == b {
		t.Errorf("two branches share %s", a)
	}
}

func TestPushIsDeployedOnceTheAppIsBack(t *testing.T) {
	h, log, c := newChange()
	c.record(listing{err: git.ErrRefused})
	wantError(t, errors.New(c.Problem), "steppe git delete -namespace default shop")
	c.record(heads("main=2"))
	c.Main.Deployed = "1"
	c.fail(&c.Main, h.start(t.Context(), c, &c.Main).Error(), false)
	for _, want := range []string{repos.Failed, repos.Waiting} {
		c.record(heads("main=2"))
		if c.Main.Status != want {
			t.Errorf("the commit is %s, want %s", c.Main.Status, want)
		}
		job := h.jobOf(c)
		job.ID = "shop"
		log.Must(&fsm.RegisterJob{Job: job})
		c.snap = log.Store.Snapshot()
	}
}

func TestPreviewGetsOneOfSeveralDatabases(t *testing.T) {
	h, log, c := newChange()
	app := h.jobOf(c)
	app.ID = "shop"
	for _, d := range [][3]string{{"old", "postgres", "OLD_URL"}, {"own", "postgres", "DATABASE_URL"}, {"kv", "valkey", "REDIS_URL"}} {
		job := h.jobOf(c)
		job.ID, job.Meta[apps.MetaDatabase] = d[0], d[1]
		log.Must(&fsm.RegisterJob{Job: job})
		apps.Units(app)[0].SetSecret(d[2], d[0])
	}
	log.Must(&fsm.RegisterJob{Job: app})
	if got := seq.Map(databasesOf(log.Store.Snapshot(), c.Source), func(job *model.Job) string { return job.ID }); strings.Join(got, " ") != "own kv" {
		t.Errorf("got %v, want own and kv", got)
	}
}

func TestSyncLeavesADeletedAppToUndo(t *testing.T) {
	h, log, c := newChange()
	job := h.jobOf(c)
	job.ID, job.Type, c.Main.Deployed = "shop", model.JobTypeService, "1"
	wantError(t, c.checkDeleted(), "")
	log.Must(&fsm.RegisterJob{Job: job})
	log.Must(&fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Purge: true})
	c.snap = log.Store.Snapshot()
	wantError(t, c.checkDeleted(), "steppe undo -namespace default job shop")
}

func TestNewVariablesAreDeployedFromTheStateAlone(t *testing.T) {
	_, log, c := newChange()
	found := heads("main=a fix=b")
	c.record(found)
	expect := func(want string) {
		t.Helper()
		for _, b := range c.Branches() {
			b.Status = repos.Deployed
		}
		c.snap = log.Store.Snapshot()
		c.catchUp(found.Heads)
		again := seq.Select(c.Branches(), func(b *repos.Branch) bool { return !b.Ended() || c.isBehind(b) })
		if got := strings.Join(seq.Map(again, func(b *repos.Branch) string { return b.Name }), " "); got != want {
			t.Errorf("%q is deployed again, want %q", got, want)
		}
	}
	release := func(number int, commit string) {
		log.Must(&fsm.PutRelease{Release: apps.Release{
			Namespace: "default", App: "shop", Number: number, Status: apps.Live, Commit: commit, ChangesBuild: true,
		}})
	}
	record := apps.Definition{Namespace: "default", Name: "shop", Previews: apps.StandIn("default", "shop", "previews")}
	record.Previews.Version = 1
	log.Must(&fsm.PutApp{App: record})
	expect("fix")
	release(2, "a")
	expect("main")
	expect("")
	release(3, "rolled back")
	expect("")
}

func TestDeletedTagDoesNotRollBack(t *testing.T) {
	_, _, c := newChange()
	c.Main.Name = "tag:v*"
	for _, step := range []struct{ tags, deployed, want, problem string }{
		{"v1 v2", "", "v2", ""},
		{"v1", "v2", "v2", "the tag v2 is deleted"},
		{"", "v2", "v2", "no tag"},
		{"v1 v3", "v2", "v3", ""},
		{"v3 v40", "v3", "v40", ""},
		{"v3", "v3", "v3", ""}, // v40 never went live
	} {
		push := "with:" + strings.ReplaceAll(step.tags, " ", "")
		found := heads("main=" + push)
		found.Tags = map[string]git.Ref{}
		for name := range strings.FieldsSeq(step.tags) {
			found.Tags[name] = git.Ref{Commit: name}
		}
		c.Main.Deployed = step.deployed
		c.record(found)
		told := strings.HasPrefix(c.Problem, step.problem) && (c.Problem == "") == (step.problem == "")
		if !told || c.Main.Commit != step.want || c.Main.Name != "tag:v* ("+step.want+")" || len(c.Previews) != 1 || c.Previews[0].Commit != push {
			t.Errorf("%+v: got %+v", step, c.Source)
		}
	}
}

func TestServerWithoutClientIsAMachine(t *testing.T) {
	snap := state.New().Snapshot()
	for address, refused := range map[string]bool{"203.0.113.1:4647": true, "203.0.113.1:443": false, "203.0.113.2:4647": false} {
		if err := checkAddress(snap, []string{"203.0.113.1"}, address, false); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %t", address, err, refused)
		}
	}
}

func TestOnlyTheBuildsOfAPreviewWithDataReachTheInternet(t *testing.T) {
	_, log, c := newChange()
	c.record(heads("main=1 fix=1"))
	log.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	for withData, want := range map[bool]string{false: "", true: builds.Task} {
		c.CopyData = withData
		var open []string
		snap := log.Store.Snapshot()
		for _, body := range proposal.ConfinedNamespace(snap, previewNamespace(snap, c.Source, &c.Previews[0]), nil)[1:] {
			if p := body.(*fsm.PutNetworkPolicy).Policy; slices.ContainsFunc(p.Rules.Outbound.Allow, func(r *model.NetworkRule) bool { return r.CIDR != "" }) {
				open = append(open, p.Subject.Group)
			}
		}
		if !slices.Equal(open, []string{want}) {
			t.Errorf("with data: %v: the groups %q reach the internet, want %q", withData, open, want)
		}
	}
}

func TestPreviewWaitsOnlyForBackupsThatItCopies(t *testing.T) {
	h, log, c := newChange()
	for id, secret := range map[string]string{"web": "SECRET_KEY", "db": "POSTGRES_PASSWORD"} {
		job := h.jobOf(c)
		job.ID, job.Meta[apps.MetaApp] = id, "shop"
		u := apps.Units(job)[0]
		u.SetSecret(secret, "")
		u.Mount("/data", id, 0)
		log.Must(&fsm.PutVolume{Volume: model.HostVolume{ID: id, Namespace: "default", Name: id, NodeID: "n", PluginID: model.VolumePlugin}})
		log.Must(&fsm.RegisterJob{Job: job})
	}
	var asked []string
	h.EnsureBackup = func(_ context.Context, v *model.HostVolume) (bool, error) {
		asked = append(asked, v.Name)
		return true, nil
	}
	c.snap, c.CopyData = log.Store.Snapshot(), true
	c.record(heads("main=1 fix=1"))
	_, err := h.awaitBackups(t.Context(), c, &c.Previews[0])
	if err != nil || !slices.Equal(asked, []string{"web"}) {
		t.Errorf("it waits for %q (%v), want only web", asked, err)
	}
}

func TestARepositoryTakesAnyEnvFile(t *testing.T) {
	h, _, c := newChange()
	r := &repos.Request{Repository: "https://git.invalid/shop", EnvFile: []byte("A=" + strings.Repeat("x", envfile.MaxBytes-2))}
	wantError(t, checkRequest(c.snap, c.Source, r), "")
	_, err := h.credentials(t.Context(), c.Source, r)
	wantError(t, err, "")
	r.EnvFile = append(r.EnvFile, 'x')
	wantError(t, checkRequest(c.snap, c.Source, r), "more than 256 KiB")
	r.EnvFile = []byte("PASSWORD=Xk9$qLm2vT")
	wantError(t, checkRequest(c.snap, c.Source, r), "line 1: it has a $NAME")
}
