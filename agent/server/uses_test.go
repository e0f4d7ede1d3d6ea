package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// linkedJob takes a name and further blocks.
const linkedJob = `job %[1]q {
  group %[1]q {
    %[2]s
    update { min_healthy_time = "1s" }
    network {
      port "http" { to = 9200 }
    }
    service {
      name = %[1]q
      port = "http"
    }
    task %[1]q {
      driver = "docker"
      config { image = "app:1" }
    }
  }
}`

func (m *metered) runLinked(code int, namespace, name, blocks string) string {
	m.t.Helper()
	writeFile(m.t, name+".hcl", fmt.Sprintf(linkedJob, name, blocks))
	return m.exits(code, "steppe job run -namespace "+namespace+" "+name+".hcl")
}

func (m *metered) says(code int, line, words string) {
	m.t.Helper()
	if out := m.exits(code, line); !strings.Contains(out, words) {
		m.t.Errorf("%s does not say %q:\n%s", line, words, out)
	}
}

// given returns the variables that a job has from the first service that it uses.
func (m *metered) given(id string) map[string]string {
	m.t.Helper()
	time.Sleep(time.Second)
	path := apps.UsesPath(id, m.state().Job(model.DefaultNamespace, id).TaskGroups[0].Uses[0])
	out, err := msg.VariableGet.Call(m.t.Context(), m.call, &msg.IDQuery{ID: path})
	if err != nil {
		m.t.Fatal(err)
	}
	return out.Variables[0].Items
}

func TestUsesAServiceOfAnotherTeam(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		m.succeed("steppe namespace apply platform")
		m.succeed("steppe var put -namespace platform nomad/jobs/search KEY=planted-one ADMIN=planted-admin")
		m.runLinked(0, "platform", "search", `offer "search" { variables = ["KEY"] }`)
		m.runLinked(2, "default", "shop", `uses "search" { namespace = "platform" }`)
		m.says(2, "steppe explain shop", "offers no such service to default")
		if got := seq.SortedKeys(m.given("shop")); len(got) != 1 {
			t.Errorf("without an offer, it has %v", got)
		}

		m.exits(0, "steppe set -namespace platform search -offer default")
		m.until("shop runs", func() bool { return m.leader().settled("shop", 1) })
		want := "map[SEARCH_ADDR:search.platform.svc:9200 SEARCH_HOST:search.platform.svc SEARCH_KEY:planted-one SEARCH_PORT:9200]"
		if got := fmt.Sprint(m.given("shop")); got != want {
			t.Errorf("it has %s, want %s", got, want)
		}
		m.succeed("steppe var put -force -namespace platform nomad/jobs/search KEY=planted-two")
		if got := m.given("shop")["SEARCH_KEY"]; got != "planted-two" {
			t.Errorf("after a change, the key is %q", got)
		}
		m.says(2, "steppe whatif -lose m1", "shop")
		m.exits(1, "steppe set -namespace platform search -offer typo")
		m.exits(1, "steppe set -namespace platform search -offer-variable KYE")
		m.exits(0, "steppe set -namespace platform search -remove-offer KEY")
		if got := m.given("shop")["SEARCH_KEY"]; got != "" {
			t.Errorf("it still has the key %q", got)
		}

		m.exits(0, "steppe export all")
		m.exits(0, "steppe plan all")
		m.says(0, "steppe job stop -namespace platform search", "")
		m.says(-1, "steppe explain shop", "shop needs service search in namespace platform, which is down: it is stopped")
	})
}

func TestUsesAttachesADatabase(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		users := func(want string) {
			t.Helper()
			if got := strings.Join(m.state().UsersOf(model.DefaultNamespace, "shop-db"), " "); got != want {
				t.Fatalf("the database has the users %q, want %q", got, want)
			}
		}
		m.succeed("steppe db create postgres -name shop-db")
		m.runLinked(0, "default", "shop", `uses "shop-db" { parts = true }`)
		users("shop")
		m.says(0, "steppe env list shop", "PGHOST")
		version := m.state().Job(model.DefaultNamespace, "shop").Version
		m.exits(0, "steppe job plan shop.hcl")
		m.exits(0, "steppe plan shop.hcl")
		m.exits(0, "steppe job run shop.hcl")
		if now := m.state().Job(model.DefaultNamespace, "shop").Version; now != version {
			t.Errorf("the same file has made version %d after %d", now, version)
		}
		m.exits(1, "steppe db detach shop-db shop")
		m.exits(0, "steppe export all")
		m.exits(0, "steppe plan all")
		m.runLinked(0, "default", "shop", "")
		users("")

		m.exits(0, "steppe set shop -uses shop-db")
		users("shop")
		m.exits(0, "steppe set shop -remove-uses shop-db")
		users("")
		m.exits(1, "steppe set shop -uses typo")
	})
}

func TestOneApplyLinksItsOwnObjects(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		writeFile(t, "all/blocks.hcl", `
database "shop-db" { engine = "postgres" }
app "web" {
  image = "web:1"
  uses "api" { variable = "BACKEND" }
}`)
		writeFile(t, "all/api.hcl", fmt.Sprintf(linkedJob, "api", `uses "shop-db" {}`))
		m.exits(0, "steppe apply all")
		m.exits(0, "steppe plan all")
		created := map[string]uint64{}
		for _, a := range m.liveAllocs() {
			created[a.JobID] = a.CreateIndex
		}
		if created["shop-db"] >= created["api"] || created["api"] >= created["web"] {
			t.Errorf("they were placed at %v", created)
		}
		if got := m.given("web")["BACKEND_ADDR"]; got != "api.default.svc:9200" {
			t.Errorf("web has the address %q", got)
		}
		m.exits(0, "steppe set web -remove-uses api")
		m.says(1, "steppe plan all", "uses")
	})
}

func TestAWithdrawnOfferStaysSo(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		isClosedAfter := func(line string) {
			t.Helper()
			m.exits(-1, line)
			if o := m.state().Job(model.DefaultNamespace, "search").TaskGroups[0].Offer("search"); o != nil && len(o.Namespaces) > 0 {
				t.Errorf("after %s, it is offered to %v", line, o.Namespaces)
			}
		}
		m.succeed("steppe namespace apply crew")
		m.runLinked(0, "default", "search", "meta { code = 1 }\noffer \"search\" { namespaces = [\"crew\"] }")
		m.exits(0, "steppe env set search A=1")
		m.exits(1, "steppe namespace delete crew")
		m.runLinked(0, "default", "search", "")
		m.exits(0, "steppe env set search A=2")
		isClosedAfter("steppe rollback -yes search")
		isClosedAfter("steppe job revert search 0")
		if m.state().Job(model.DefaultNamespace, "search").TaskGroups[0].Meta["code"] != "1" {
			t.Error("the revert was not made")
		}
		m.exits(0, "steppe set search -offer crew")
		offering := m.state().Job(model.DefaultNamespace, "search").Version
		m.exits(0, "steppe set search -remove-offer crew")
		isClosedAfter(fmt.Sprint("steppe job revert search ", offering))
		isClosedAfter("steppe job run search.hcl")
		m.exits(0, "steppe namespace delete crew")
	})
}

func TestAPlanRefusesWhatARunWould(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		for _, blocks := range []string{`offer "other" {}`, "uses \"a\" { variable = \"X\" }\nuses \"b\" { variable = \"X\" }"} {
			m.runLinked(1, "default", "web", blocks)
			m.exits(255, "steppe job plan web.hcl")
		}
	})
}
