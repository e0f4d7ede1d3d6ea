package apps

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/replace"
	"github.com/steppe-project/steppe/model/rules"
)

func webFile(hosts ...string) *model.Job {
	job := fileOf(values{KindImage: "shop", KindMemory: "64", KindCount: "1"})
	g := job.TaskGroups[0]
	g.Tasks[0].Services[0].Routes = []*model.Route{{Hosts: hosts, Path: "/"}}
	g.Update = model.NewUpdateStrategy()
	g.Update.Order = model.OrderAuto
	return job
}

// seen returns what a visitor or a task would notice of a job's settings.
func seen(job *model.Job) values {
	u := Units(job)[0]
	v := values{KindStart: u.Start(), KindHealth: u.Health(), KindPort: fmt.Sprint(u.Port()), KindStopTimeout: u.Task.KillTimeout.String()}
	for _, dir := range []string{"/a", "/b"} {
		v[dir] = u.getVolume(dir)
	}
	for _, host := range u.Hosts() {
		v[host] = fmt.Sprintf("%q %q %q", u.Rule(KindLogin, host), u.Rule(KindCompress, host), u.Rule(KindRedirect, host))
	}
	return v
}

func drawSetting(t *rapid.T, u Unit) (err error) {
	of := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "value") }
	host := of("a.test", "b.test", "c.test", "d.test")
	has := slices.Contains(u.Hosts(), host)
	switch kind := of(KindStart, KindHealth, KindPort, KindStopTimeout, KindVolume, KindDomain, KindLogin, KindCompress, KindRedirect, "unset"); {
	case kind == KindStart:
		u.SetStart(of("serve ${PORT}", "a && b"))
	case kind == KindHealth:
		u.Set(kind, of("/up", "/"))
	case kind == KindPort:
		u.Set(kind, of("81", "3000"))
	case kind == KindStopTimeout:
		u.Set(kind, of("20s", "1m0s"))
	case kind == KindVolume:
		u.Mount(of("/a", "/b"), "files", 0)
	case kind == KindDomain && !has:
		return u.AddDomain(host, 0)
	case kind == KindDomain && u.Setting(kind, host) != nil:
		return u.RemoveDomain(host)
	case IsRule(kind) && has:
		value := values{KindLogin: "team:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=", KindCompress: "on", KindRedirect: "https://example.test"}[kind]
		return u.SetRule(kind, host, of(value, ""))
	case kind == "unset" && len(u.Job.Settings) > 0:
		if s := rapid.SampledFrom(u.Job.Settings).Draw(t, "setting"); s.Kind != KindDomain {
			u.Unset(s)
		}
	}
	return nil
}

func TestDeployChangesNoSetting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		job := webFile("a.test", "b.test")
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			if err := drawSetting(t, Units(job)[0]); err != nil {
				t.Fatal(err)
			}
			Finish(job)
			next := webFile("a.test", "b.test")
			Merge(next, job, &Keep{})
			if !maps.Equal(seen(next), seen(job)) || len(next.Settings) != len(job.Settings) || replace.Needed(job, next, "shop") {
				t.Fatalf("a deploy turns %v into %v, or replaces the instances: %+v", seen(job), seen(next), jobdiff.Of(job, next, false))
			}
			if err := model.ProblemsError(rules.Problems(next)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestRenamedHostKeepsItsPassword(t *testing.T) {
	now, next := webFile("old.test", "open.test"), webFile("new.test", "open.test")
	if err := Units(now)[0].SetRule(KindLogin, "old.test", "team:hash"); err != nil {
		t.Fatal(err)
	}
	Merge(next, now, &Keep{})
	if got := Units(next)[0].OpenHosts(); !slices.Equal(got, []string{"open.test"}) || len(next.Settings) != 1 {
		t.Errorf("got the open hosts %v and %d settings", got, len(next.Settings))
	}
}

func TestRollbackKeepsVolumesAndPasswords(t *testing.T) {
	now := webFile("a.test")
	u := Units(now)[0]
	u.Mount("/a", "files", 0)
	u.SetStart("serve")
	if err := u.SetRule(KindLogin, "a.test", "team:hash"); err != nil {
		t.Fatal(err)
	}
	back, want := RolledBack(webFile("a.test"), now), seen(now)
	want[KindStart] = ""
	if !maps.Equal(seen(back), want) {
		t.Errorf("got %v, want %v", seen(back), want)
	}
	back.SettleOrder()
	if back.TaskGroups[0].Update.Canary != 1 {
		t.Error("the shared volume has cost the release its overlap")
	}
}

func TestNewCheckOrPortNeedsNewInstances(t *testing.T) {
	for kind, value := range (values{KindHealth: "/up", KindPort: "81"}) {
		job := webFile("a.test")
		Units(job)[0].Set(kind, value)
		Finish(job)
		if !replace.Needed(webFile("a.test"), job, "shop") {
			t.Errorf("the %s would change under the running instances", kind)
		}
	}
}

func TestRouteOfSourceCodeFollowsPORT(t *testing.T) {
	for _, port := range []string{"80", "53", "3000"} {
		job := webFile("a.test")
		u := Units(job)[0]
		job.Meta = map[string]string{MetaProcess: WebProcess}
		routed := u.Task.Services[0]
		u.Task.Services = []*model.Service{{Name: "shop", PortLabel: "53"}, routed}
		u.SetEnv(EnvPort, port)
		Finish(job)
		if problems := rules.Problems(job); routed.PortLabel != port || len(problems) > 0 {
			t.Errorf("with PORT=%s the route leads to %s: %v", port, routed.PortLabel, problems)
		}
	}
}

func TestVolumeNames(t *testing.T) {
	names := map[string]bool{}
	for _, app := range []string{"shop", "shop-app", "shop/app", "_"} {
		for _, dir := range []string{"/app/media", "/media", "/app-media", "/app/médias", "/é", "/a/b/c/d"} {
			name := VolumeName(app, dir)
			if names[name] || !model.IsVolumeName(name) {
				t.Errorf("%s of %s gets the name %q, which is taken or invalid", dir, app, name)
			}
			names[name] = true
		}
	}
	if !names["shop.app-media"] {
		t.Errorf("got %v, want shop.app-media among them", names)
	}
}

func TestBuiltinsStayInTheShell(t *testing.T) {
	for command, want := range map[string]string{"exit 0": "exit 0", ". ./run": ". ./run", "./run": "exec ./run", "exiter": "exec exiter"} {
		if got := WithExec(command); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLastProgramReplacesItsShell(t *testing.T) {
	for _, text := range []string{ // a caret marks the place of exec
		`^node a.js`, `migrate && ^serve --port $PORT`, `cd web; A=1 B="x y" ^serve 2>&1`, `^sh -c 'a; b'`, `^serve "a && b"`, `^a\ b`,
		`a | tee log`, `a & b`, `a || b`, `exec a`, `A=1`, `a;`, `a; `, `while :; do a; done`, `if a; then b; fi`, `trap 'c' EXIT; a`, `a # b; c`, `a $(b; c)`,
	} {
		if got, want := WithExec(strings.ReplaceAll(text, "^", "")), strings.ReplaceAll(text, "^", "exec "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAFilesNewHostOpensNoClosedService(t *testing.T) {
	now, next := webFile("a.test"), webFile("a.test", "www.a.test")
	if err := Units(now)[0].SetRule(KindTeam, "a.test", TeamRule(&model.RouteLogin{Roles: []string{"support"}})); err != nil {
		t.Fatal(err)
	}
	Merge(next, now, &Keep{})
	if got := Units(next)[0].Team("www.a.test"); got == nil || !slices.Equal(got.Roles, []string{"support"}) {
		t.Errorf("the new host has the login %+v", got)
	}
}
