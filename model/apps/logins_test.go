package apps

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestEarlierVersionsKeepLogins(t *testing.T) {
	for kind, value := range (values{KindLogin: "team:hash", KindTeam: TeamRule(&model.RouteLogin{Roles: []string{"support"}})}) {
		now := webFile("a.test")
		if err := Units(now)[0].SetRule(kind, "a.test", value); err != nil {
			t.Fatal(err)
		}
		for _, host := range []string{"a.test", "renamed.test"} {
			job, err := WithLogins(webFile(host), now)
			if err != nil {
				t.Fatal(err)
			}
			if u := Units(job)[0]; len(u.OpenHosts()) > 0 || u.Rule(kind, "a.test") != value || u.Setting(kind, "a.test") == nil {
				t.Errorf("%s, back to %s: the open hosts are %v, and the rule is %q", kind, host, u.OpenHosts(), u.Rule(kind, "a.test"))
			}
		}
		if job, _ := WithLogins(now, now); job != now {
			t.Errorf("%s: a version that has the login is changed", kind)
		}
		other := webFile("a.test")
		other.TaskGroups[0].Name = "other"
		if _, err := WithLogins(other, now); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("%s: a version with another group gives %v", kind, err)
		}
	}
}

func TestARollbackPublishesNoPortBehindALogin(t *testing.T) {
	version := func(ports ...model.Port) *model.Job {
		job := webFile("a.test")
		job.TaskGroups[0].Networks = []*model.NetworkResource{{Mode: model.NetworkBridge, ReservedPorts: ports}}
		Units(job)[0].Task.Services[0].PortLabel = "80"
		return job
	}
	now := version()
	if err := Units(now)[0].SetRule(KindTeam, "a.test", TeamRule(&model.RouteLogin{})); err != nil {
		t.Fatal(err)
	}
	g := RolledBack(version(model.Port{Label: "web", Value: 8080, To: 80}, model.Port{Label: "mail", Value: 25}), now).TaskGroups[0]
	if Publishes(g, "80") || !Publishes(g, "25") {
		t.Errorf("the ports are %+v", g.Ports())
	}
}

func TestNoWayBackToTheMachinesNetworkBehindALogin(t *testing.T) {
	earlier, now := webFile("a.test"), webFile("a.test")
	Units(earlier)[0].Task.Config["network_mode"] = model.NetworkHost
	if err := Units(now)[0].SetRule(KindTeam, "a.test", TeamRule(&model.RouteLogin{})); err != nil {
		t.Fatal(err)
	}
	if _, err := WithLogins(earlier, now); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestPortMapPublishes(t *testing.T) {
	for _, portMap := range []any{map[string]any{"web": "80"}, []any{map[string]any{"web": 80.0}}, []map[string]any{{"web": 80}}} {
		earlier, now := webFile("a.test"), webFile("a.test")
		task := Units(earlier)[0].Task
		task.Config["port_map"], task.Services[0].PortLabel, Units(now)[0].Task.Services[0].PortLabel = portMap, "80", "80"
		task.Resources.Networks = []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "web"}}}}
		if g := earlier.TaskGroups[0]; !Publishes(g, "80") || Publishes(g, "81") {
			t.Errorf("%v must publish port 80 alone", portMap)
		}
		if err := Units(now)[0].SetRule(KindTeam, "a.test", TeamRule(&model.RouteLogin{})); err != nil {
			t.Fatal(err)
		}
		if Publishes(RolledBack(earlier, now).TaskGroups[0], "80") {
			t.Errorf("%v is published after a rollback", portMap)
		}
	}
}
