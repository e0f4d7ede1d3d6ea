package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/join"
)

// TestWayBackFromAnUpgrade follows the manual's page. The older version is this binary without its newest feature level.
func TestWayBackFromAnUpgrade(t *testing.T) {
	tier.CI(t)
	testWayBackFromAnUpgrade(t, Binary, fmt.Sprint("STEPPE_FAULTS_FEATURE_LEVEL=", int(feature.Previous)))
}

func TestWayBackFromAnUpgradeToARelease(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testWayBackFromAnUpgrade(t, Released(t, LastVersion(t)))
}

func testWayBackFromAnUpgrade(t *testing.T, older string, olderLevel ...string) {
	t.Parallel()
	r := newEmptyRepairs(t)
	installOlder := func() {
		r.server.Use(older)
		r.machine.Use(older)
		r.environment = olderLevel
		r.init(r.server, "-client=false")
		r.join(join.Client)
	}
	page := string(must(os.ReadFile(filepath.Join(Root, "website/docs/upgrade.md"))))
	follow := func(a *Agent, command string, more ...string) string {
		t.Helper()
		at := strings.Index(page, "`steppe "+command+"`")
		if at < 0 {
			t.Fatalf("the page does not go on with steppe %s", command)
		}
		page = page[at:]
		command = regexp.MustCompile(`\S+\.(snap|key)`).ReplaceAllString(command, r.dir+"/$0")
		out, err := a.CLI(append(strings.Fields(command), more...)...)
		if err != nil {
			t.Fatalf("steppe %s: %v: %s", command, err, out)
		}
		return out
	}

	installOlder()
	r.runDatabase()
	must(r.server.CLI("var", "put", "shop/db", "password=hunter2"))
	follow(r.server, "operator snapshot save before-upgrade.snap")
	follow(r.server, "var key export variables.key")
	for _, a := range []*Agent{r.server, r.machine} {
		r.kill(a)
		a.Use(Binary)
		a.Start()
	}
	r.holds(0)

	follow(r.machine, "uninstall -force", "-yes", "-config-dir", r.machine.conf)
	said := follow(r.server, "uninstall -force", "-yes", "-config-dir", r.server.conf)
	kept, err := os.ReadFile(regexp.MustCompile(`/\S+\.key`).FindString(said))
	if exported := must(os.ReadFile(filepath.Join(r.dir, "variables.key"))); strings.TrimSpace(string(kept)) != strings.TrimSpace(string(exported)) {
		t.Errorf("the last server has not kept the key: %v: %s", err, said)
	}
	installOlder()
	follow(r.server, "operator snapshot restore -key variables.key before-upgrade.snap")
	r.Await("the new node is in the restored state", Patience, func() error {
		id := strings.TrimSpace(string(must(os.ReadFile(filepath.Join(r.machine.DataDir, "agent-id")))))
		_, _, err := r.server.API.Nodes().Get(short(), id, nil)
		return err
	})
	follow(r.server, "operator snapshot resume")
	r.holds(1)
	r.says(r.server, true, "hunter2", "var", "get", "-item", "password", "shop/db")
}
