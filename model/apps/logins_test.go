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
