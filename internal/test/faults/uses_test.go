package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// chainJob crashes unless its first command succeeds, and listens only some seconds later. It takes a name, a namespace, a machine,
// further blocks, an image and that command.
const chainJob = `job %[1]q {
  namespace = %[2]q
  constraint {
    attribute = "${node.unique.name}"
    value     = %[3]q
  }
  group %[1]q {
    update { min_healthy_time = "100ms" }
    %[4]s
    network {
      mode = "bridge"
      port "main" { to = 8080 }
    }
    service {
      name = %[1]q
      port = "main"
      check {
        type     = "tcp"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task %[1]q {
      driver = "docker"
      config {
        image      = %[5]q
        entrypoint = ["bash", "-ec", %[6]q]
        init       = true
        tmpfs      = ["/var/lib/postgresql/data"]
      }
      env = { MARK }
    }
  }
}`

// startOf returns when the one task of a job has started, and fails the test if that has ever crashed.
func (p *paired) startOf(namespace, job string) (at time.Time) {
	var allocs []*model.AllocListStub
	p.must(json.Unmarshal([]byte(p.eventually("job", "allocs", "-json", "-namespace", namespace, job)), &allocs))
	for _, a := range allocs {
		for _, task := range a.TaskStates {
			if slices.ContainsFunc(task.Events, func(e *model.TaskEvent) bool { return e.Type == model.EventTerminated && e.ExitCode == 7 }) {
				p.t.Fatalf("%s has started before what it uses", job)
			}
			if task.State == model.TaskRunning {
				at = task.StartedAt
			}
		}
	}
	return at
}

func TestAChainStartsInOrderAfterAPowerCut(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	p, image := newPairedMachines(t, false), dbimages.Name("postgres")
	p.eventually("image", "load", must(dbimages.Archive("postgres")))
	p.cli("network", "enable", "-range", networkRange)
	p.cli("namespace", "apply", "front")
	run := func(name, namespace, machine, blocks, first string) {
		script := first + " || exit 7; sleep 2; exec openssl s_server -nocert -quiet -www -accept 8080"
		p.run(fmt.Sprintf(chainJob, name, namespace, machine, blocks, image, script))
	}
	p.cli("node", "eligibility", "-disable", "m1")
	p.cli("node", "eligibility", "-disable", "m2")
	p.cli("db", "create", "postgres", "-name", "shop-db", "-image", image)
	p.cli("node", "eligibility", "-enable", "m1")
	p.cli("node", "eligibility", "-enable", "m2")
	const connects = `timeout 3 bash -c '<>/dev/tcp/$API_HOST/$API_PORT'`
	run("web", "front", "m1", `uses "api" { namespace = "default" }`, connects)
	p.prints(false, "explain -namespace front web", "that namespace offers no such service")
	run("api", "default", "m2", "uses \"shop-db\" {}\noffer \"api\" { namespaces = [\"front\"] }", `psql "$DATABASE_URL" -c 'SELECT 1'`)
	startsInOrder := func(since time.Time) {
		var starts []time.Time
		p.poll("all three run", 3*Patience, func() error {
			starts = []time.Time{since, p.startOf("default", "shop-db"), p.startOf("default", "api"), p.startOf("front", "web")}
			_, err := p.nodes[0].CLI("exec", "-namespace", "front", "web", "bash", "-c", "<>/dev/tcp/127.0.0.1/8080")
			return errors.Join(err, errorIf(starts[1].IsZero() || !slices.IsSortedFunc(starts, time.Time.Compare), fmt.Sprint(starts)))
		})
	}
	startsInOrder(time.Time{})

	t.Log("the link opens the network for its user alone")
	run("other", "front", "m1", "", "true")
	p.eventually("exec", "-namespace", "front", "other", "true")
	if out, err := p.nodes[0].CLI("exec", "-namespace", "front", "other", "timeout", "2", "bash", "-c", "<>/dev/tcp/api.default.svc/8080"); err == nil {
		t.Errorf("a job without the link connects: %s", out)
	}
	p.prints(false, "explain -namespace front other default/api:8080", `uses "api"`)
	p.prints(false, "whatif -lose m3", "front/web is down until you act, because it needs service api")

	t.Log("a Compose project finds the service of another that it uses")
	for _, name := range []string{"one", "two"} {
		const project = "name: %[1]s\nservices: {%[1]s: {image: %[2]q, init: true, " +
			"entrypoint: [sleep, '9999'], expose: [80], tmpfs: [/var/lib/postgresql/data]}}"
		file := filepath.Join(p.dir, name+".yaml")
		p.must(os.WriteFile(file, fmt.Appendf(nil, project, name, image), 0o600))
		p.cli("apply", file)
	}
	p.cli("set", "one", "-uses", "two")
	p.cli("exec", "one", "bash", "-c", "getent hosts $TWO_HOST")

	cut := time.Now()
	p.PowerFails()
	p.nodes[0].Start()
	p.nodes[1].Start()
	p.eventually("node", "eligibility", "-enable", "m1") // which needs a leader
	time.Sleep(5 * time.Second)                          // in which a wrong start would happen
	p.nodes[2].Start()
	startsInOrder(cut)
}
