package faults

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const bucket = "s3://backups/production"

// machines is a cluster of three servers that also run tasks.
type machines struct {
	repairs
	all []*Agent
}

// newMachines returns the machines m1 to m3, of which none is set up.
func newMachines(t *testing.T) *machines {
	s := NewSite(t, Loopback)
	must(0, os.WriteFile(filepath.Join(s.dir, "with.hcl"), []byte(`client { options = { "driver.raw_exec.enable" = "1" } }`), 0o600))
	return &machines{repairs: repairs{secured: secured{Site: s}}, all: []*Agent{s.Agent("m1", ""), s.Agent("m2", ""), s.Agent("m3", "")}}
}

func (m *machines) joinOthers() {
	for _, m.machine = range m.all[1:] {
		m.join(join.Server)
	}
}

// has waits until the job on a machine has these rows in its volume.
func (m *machines) has(machine, rows string) {
	m.t.Helper()
	m.Await("the rows on "+machine, Patience, func() error {
		if out, err := m.server.CLI("exec", "on-"+machine, "cat", "data/rows"); err != nil || out != rows {
			return fmt.Errorf("want %q: %v: %s", rows, err, out)
		}
		return nil
	})
}

func emptyBucket() http.Handler {
	store := s3mem.New()
	must(0, store.CreateBucket("backups"))
	return gofakes3.New(store).Server()
}

func fakeS3(t *testing.T) (endpoint string) {
	server := httptest.NewServer(emptyBucket())
	t.Cleanup(server.Close)
	return server.URL
}

// printedKey finds the key in the output of backup init.
func printedKey(output string) string {
	return regexp.MustCompile(`(?m)^\S{40,}$`).FindString(output)
}

func TestClusterIsRestored(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	endpoint, old, next := fakeS3(t), newMachines(t), newMachines(t)
	credentials := []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=planted-secret", "AWS_REGION=here", "AWS_ENDPOINT_URL=" + endpoint}
	old.environment, next.environment = credentials, credentials
	old.init(old.all[0])
	old.joinOthers()
	must(old.server.CLI("var", "put", "shop/db", "password=hunter2"))
	for _, a := range old.all {
		job := old.Script("on-"+a.Name, model.JobTypeService, "raw_exec", 1, database+Forever)
		job.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: a.Name}}
		job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "rows-" + a.Name, Create: true}}
		job.TaskGroups[0].Tasks[0].VolumeMounts = []*model.VolumeMount{{Volume: "data", Destination: "/data"}}
		old.server.Register(job)
	}
	for _, a := range old.all {
		old.has(a.Name, "row\n")
	}
	key := printedKey(must(old.server.CLI("backup", "init", bucket)))
	keyFile := filepath.Join(old.dir, "backup.key")
	must(0, os.WriteFile(keyFile, []byte("\ufeff"+key+"\r\n"), 0o600))
	old.says(old.server, true, "state and 3 volumes", "backup", "run")
	old.says(old.server, true, "are whole", "backup", "verify")
	if out := must(old.server.CLI("backup", "status", "-json")); strings.Contains(out, key) || strings.Contains(out, "planted") {
		t.Errorf("the status has a secret: %s", out)
	}

	t.Log("a restore in place restarts the task on the backup, and sets the later rows aside")
	must(old.server.CLI("exec", "on-m2", "sh", "-c", "echo later >>data/rows"))
	old.says(old.server, false, "Nothing was changed", "volume", "restore", "rows-m2")
	aside := regexp.MustCompile(`earlier data is in (\S+)`).FindStringSubmatch(must(old.server.CLI("volume", "restore", "-yes", "rows-m2")))[1]
	old.has("m2", "row\nrow\n")
	if rows := string(must(os.ReadFile(filepath.Join(aside, "rows")))); rows != "row\nlater\n" {
		t.Errorf("%q was set aside", rows)
	}

	t.Log("a wrong address changes nothing, and a drill gets the data but runs nothing and leaves the original alone")
	_, err := next.setUp(next.all[0], "init", "-restore", bucket+"/other", "-key-file", keyFile)
	failsWith(t, "a wrong address", err, "Nothing was changed")
	if _, err := os.Stat(next.all[0].conf); err == nil {
		t.Error("a failed restore has written a configuration")
	}
	next.init(next.all[0], "-restore", bucket, "-key-file", keyFile)
	next.joinOthers()
	next.Await("the volumes are back", Patience, func() error {
		if out := must(next.server.CLI("backup", "status")); strings.Count(out, "restored\n") != 3 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	next.says(next.server, false, "on hold", "backup", "run")
	next.says(next.server, true, "has joined the restored cluster last", "node", "status", next.all[0].Name)
	old.says(old.server, true, "state and 3 volumes", "backup", "run")
	if tasks := next.Tasks(); len(tasks) > 0 {
		t.Errorf("the drill runs %v", tasks)
	}

	t.Log("the release takes the address over")
	next.says(next.server, false, "newer backup", "operator", "snapshot", "resume")
	next.says(next.server, true, "All volumes are back", "backup", "resume", "-yes")
	old.says(old.server, false, "another cluster", "backup", "run")
	for _, a := range old.all {
		old.kill(a)
		next.has(a.Name, "row\nrow\n")
	}
	next.says(next.server, true, "hunter2", "var", "get", "-item", "password", "shop/db")
	next.says(next.server, true, "on-m1", "job", "status", "-token", old.server.API.Config().Token)
	next.says(next.server, true, "state and 3 volumes", "backup", "run")
	must(0, next.server.Nodes(3))
}
