package server_test

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func (s *shop) set(c apps.Change) error {
	_, err := msg.AppChange.Call(s.t.Context(), s.call, &msg.AppChangeRequest{Name: "shop", Change: c})
	return err
}

func (s *shop) valueOf(name string) string {
	s.t.Helper()
	out, err := msg.AppValues.Call(s.t.Context(), s.call, &msg.AppValuesRequest{Name: "shop", Names: []string{name}})
	if err != nil || len(out.Variables) != 1 {
		s.t.Fatalf("got %+v, %v, want %s", out, err, name)
	}
	return out.Variables[0].Value
}

// fromFiles makes a write look like that of steppe deploy.
func fromFiles(r *msg.ObjectsWriteRequest, asked apps.Deploy) *msg.ObjectsWriteRequest {
	r.Plan, r.Release.Deploy = true, &asked
	return r
}

func TestSettingsWaitForTheFirstRelease(t *testing.T) { bubble(t, testSettingsWaitForTheFirstRelease) }

func testSettingsWaitForTheFirstRelease(t *testing.T) {
	s := newShop(t, 3)
	s.must(msg.AppCreate.Call(s.t.Context(), s.call, &msg.NameRequest{Name: "shop"}))
	s.must(nil, s.set(apps.Change{EnvFile: "FIRST=one", AddDomains: []string{"www.localhost"}}))
	_, err := msg.JobRegister.Call(s.t.Context(), s.call, &msg.JobRegisterRequest{Job: web("a")})
	s.wantText(err, "has settings for its first release")

	s.fate["web-release a"] = "crash"
	s.await(s.begin(fromFiles(withCommand(deploy("one", web("a"))), apps.Deploy{Secrets: map[string]string{"SECOND": "two"}})), apps.Failed)
	s.want("the job after a failed command", s.job("web"), (*model.Job)(nil))
	s.must(nil, s.set(apps.Change{Env: map[string]string{"FIRST": "changed"}}))

	s.fate["web-release b"] = "wait"
	second := s.begin(fromFiles(withCommand(deploy("one", web("b"))), apps.Deploy{Commit: "abc"}))
	s.instance("web-release", "b")
	s.wantText(s.set(apps.Change{Env: map[string]string{"LATE": "1"}}), "still migrating")
	waiting := s.store.Snapshot().App(model.DefaultNamespace, "shop").SecretPaths()[0]
	s.handOver()
	delete(s.fate, "web-release b")
	live := s.await(second, apps.Live)
	s.want("the release", live.Commit+" "+live.URL, "abc http://www.localhost")
	s.want("the values", s.valueOf("FIRST")+" "+s.valueOf("SECOND"), "changed two")
	s.want("the record's job", s.store.Snapshot().App(model.DefaultNamespace, "shop").Waiting, (*model.Job)(nil))
	s.want("the record's secrets", s.store.Snapshot().Variable(model.DefaultNamespace, waiting), (*model.SealedVariable)(nil))

	s.must(nil, s.set(apps.Change{Env: map[string]string{"LATE": "1"}}))
	s.want("the commit after a setting", s.await(second+1, apps.Live).Commit, "abc")
}

func TestBadSettingsChangeNothing(t *testing.T) { bubble(t, testBadSettingsChangeNothing) }

func testBadSettingsChangeNothing(t *testing.T) {
	s := newShop(t, 1)
	s.must(msg.AppCreate.Call(s.t.Context(), s.call, &msg.NameRequest{Name: "shop"}))
	before := s.store.Snapshot().App(model.DefaultNamespace, "shop")
	host := []string{"a.localhost"}
	for want, c := range map[string]apps.Change{
		"not a health path":        {Health: "https://a.localhost/up"},
		"not the path of a volume": {AddVolumes: []string{"media:/media"}},
		"its own /secrets":         {AddVolumes: []string{"/app/../secrets/a"}},
		"line 2":                   {EnvFile: "A=1\nB"},
		"from 1 to 65535":          {Secrets: map[string]string{"PORT": "http"}},
		"would redirect too":       {AddDomains: host, DomainRules: &apps.DomainRules{Redirect: new("A.localhost")}},
		"a login needs":            {AddDomains: host, DomainRules: &apps.DomainRules{Login: new("team:")}},
		"only variables":           {Previews: true, Start: "serve"},
		"no code yet":              {Image: "nginx"},
	} {
		c.Env = map[string]string{"GOOD": "1"}
		s.wantText(s.set(c), want)
	}
	s.want("the record", s.store.Snapshot().App(model.DefaultNamespace, "shop"), before)
}

// process returns a write of source code at a commit.
func process(code, commit string) *msg.ObjectsWriteRequest {
	site := web(code)
	site.Meta[apps.MetaProcess] = apps.WebProcess
	return fromFiles(deploy("one", site), apps.Deploy{Commit: commit})
}

func TestReleasesKnowWhatTheirBuildsLack(t *testing.T) {
	bubble(t, testReleasesKnowWhatTheirBuildsLack)
}

func testReleasesKnowWhatTheirBuildsLack(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(process("a", "aa")), apps.Live)
	s.change(apps.Change{Env: map[string]string{"VITE_URL": "new", "OTHER": "1"}})
	s.wantText(s.release(2).StaleBuild(), "built before VITE_URL changed")
	s.want("what the next build lacks", s.await(s.begin(process("a with the URL", "aa")), apps.Live).StaleBuild(), "")
	s.must(s.rollBack(0))
	s.want("the release before a variable and its build", s.await(4, apps.Live).Restores, 1)

	s.must(s.rollBack(2))
	s.await(5, apps.Live)
	s.change(apps.Change{Env: map[string]string{"OTHER": "2"}})
	s.wantText(s.release(6).StaleBuild(), "VITE_URL")
	s.want("another variable changes the build", s.release(6).ChangesBuild, false)
}

func TestALoginCoversAllServicesOfItsHost(t *testing.T) {
	bubble(t, testALoginCoversAllServicesOfItsHost)
}

func testALoginCoversAllServicesOfItsHost(t *testing.T) {
	s := newShop(t, 1)
	api := web("a")
	api.ID, api.TaskGroups[0].Services[0].Name, api.TaskGroups[0].Services[0].Routes[0].Path = "api", "api", "/api"
	s.await(s.begin(deploy("one", web("a"), api)), apps.Live)
	s.must(nil, s.set(apps.Change{Service: "web", AddDomains: []string{"shop.localhost"}, DomainRules: &apps.DomainRules{Login: new("team:open sesame")}}))
	s.await(2, apps.Live)
	user := func(job string) string {
		return apps.Units(s.job(job))[0].Rule(apps.KindLogin, "shop.localhost")
	}
	s.want("the other service has the password", user("api") != "" && user("api") == user("web"), true)
	for i, step := range []struct {
		service, login string
		shared         bool
	}{{"web", "team:a new one", true}, {"web", "", false}, {"api", "robot:its own", false}, {"web", "team:a third", false}} {
		s.must(nil, s.set(apps.Change{Service: step.service, AddDomains: []string{"shop.localhost"}, DomainRules: &apps.DomainRules{Login: &step.login}}))
		s.await(3+i, apps.Live)
		s.want(fmt.Sprint(step, ": the other service is guarded"), user("api") != "", true)
		s.want(fmt.Sprint(step, ": they share the password"), user("api") == user("web"), step.shared)
	}
}

func TestAFailedReleaseClaimsNoServiceThatIsGone(t *testing.T) {
	bubble(t, testAFailedReleaseClaimsNoServiceThatIsGone)
}

func testAFailedReleaseClaimsNoServiceThatIsGone(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	s.fate["web-release b"] = "crash"
	s.want("the release that serves", s.await(s.begin(withCommand(deploy("one", web("b")))), apps.Failed).Serving, 1)

	s.fate["web-release c"], s.fate["web a"] = "wait", "wait"
	third := s.begin(withCommand(deploy("one", web("c"))))
	s.instance("web-release", "c")
	gone := &model.AllocUpdate{ID: s.instance("web", "a").ID, ClientStatus: model.ClientFailed}
	s.must(msg.NodeUpdateAllocs.Call(s.t.Context(), s.call,
		&msg.NodeUpdateAllocsRequest{NodeID: s.node.ID, SecretID: s.node.SecretID, Updates: []*model.AllocUpdate{gone}}))
	s.fate["web-release c"] = "crash"
	s.want("the release that serves", s.await(third, apps.Failed).Serving, 0)
}
