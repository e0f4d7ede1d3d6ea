package faults

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// awaitOutput waits until a command prints a text.
func awaitOutput(s *Site, a *Agent, want string, args ...string) {
	s.t.Helper()
	s.Await(want, Patience, func() error {
		if out, err := a.CLI(args...); !strings.Contains(out, want) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

// TestVariableRollout: a value that lets a task crash soon after its start costs one instance, also
// when that is replaced, the leader is new and the node has lost its state file. A revert heals it,
// and a good value reaches all.
func TestVariableRollout(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s, a := single(t)
	job := s.Script("web", model.JobTypeService, "raw_exec", 3, `sleep 0.2; test "$V" != typo && `+Forever)
	g, block := job.TaskGroups[0], model.NewTemplate()
	block.DestPath = "local/env"
	block.EmbeddedTmpl = `V={{ key "config/v" }}`
	block.Envvars = true
	block.Splay = 0
	g.Tasks[0].Templates = append(g.Tasks[0].Templates, block)
	g.Update.MinHealthyTime = 500 * time.Millisecond
	// A busy machine may notice the crash only after min_healthy_time. The check never passes before it.
	g.Tasks[0].Services = []*model.Service{{Name: "web", Checks: []*model.ServiceCheck{{
		Name: "value", Type: "script", Command: "/bin/sh", Args: []string{"-c", `test "$V" != typo`},
		Interval: time.Second, Timeout: 10 * time.Second,
	}}}}
	must(a.CLI("var", "put", "config", "v=one"))
	a.Register(job)
	awaitOutput(s, a, "successful", "job", "deployments", "web")
	restarts := func(want ...uint64) func() error {
		return func() error {
			allocs, err := a.Allocs("web")
			count := map[uint64]int{}
			for _, x := range allocs {
				if state := x.TaskStates["t"]; x.ClientStatus == model.ClientRunning && state.TemplateChange == nil {
					count[state.Restarts]++
				}
			}
			for _, n := range want {
				count[n]--
			}
			maps.DeleteFunc(count, func(_ uint64, n int) bool { return n == 0 })
			if len(count) > 0 {
				return fmt.Errorf("healthy instances by restarts, less the expected ones: %v (%v)", count, err)
			}
			return err
		}
	}

	must(a.CLI("var", "put", "-force", "config", "v=typo"))
	awaitOutput(s, a, "1 of 3 failed): the change of variable config has stopped", "job", "status", "web")
	for _, loseState := range []bool{false, true} {
		a.Signal(syscall.SIGKILL)
		if loseState {
			if err := os.Remove(filepath.Join(a.DataDir, "client", "client.db")); err != nil {
				t.Fatal(err)
			}
		}
		a.Start()
		s.Await("the node is back", Patience, func() error { return a.Nodes(1) })
	}
	must(a.CLI("job", "eval", "-detach", "-force-reschedule", "web"))
	s.Await("the replacement fails, and the others say that they wait", Patience, func() error {
		all, _, err := a.API.Jobs().Allocations(short(), "web", true, nil)
		failed, waiting := 0, 0
		for _, x := range all {
			if x.ClientStatus == model.ClientFailed {
				failed++
			} else if state := x.TaskStates["t"]; state != nil && strings.Contains(state.Events[len(state.Events)-1].DisplayMessage, "keeps its values") {
				waiting++
			}
		}
		if failed != 2 || waiting != 2 {
			return fmt.Errorf("%d have failed, %d wait (%v)\n%s", failed, waiting, err, describe(all))
		}
		return restarts(0, 0)()
	})
	awaitOutput(s, a, "steppe var revert config", "job", "status", "web")

	must(a.CLI("var", "revert", "config"))
	s.Await("the instance is healed, and no other restarts", Patience, restarts(0, 0, 0))
	must(a.CLI("var", "put", "-force", "config", "v=two"))
	s.Await("all have the new value", Patience, restarts(1, 1, 1))
	a.AwaitGone("web")
}

// TestMistypedTag: the only instance of a job survives an update to an image that does not exist.
func TestMistypedTag(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/" {
			http.Error(w, `{"errors":[{"code":"MANIFEST_UNKNOWN"}]}`, http.StatusNotFound)
		}
	}))
	defer registry.Close()
	s, a := single(t)
	must(a.CLI("var", "put", "db", "pw="+plantedPassword))
	jobs := passwordContainers(t, s, a)
	awaitOutput(s, a, "running", "job", "allocs", jobs[0])
	before := must(a.Allocs(jobs[0]))[0]

	job, _, err := a.API.Jobs().Get(short(), jobs[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	job.TaskGroups[0].Tasks[0].Config["image"] = registry.Listener.Addr().String() + "/app:typo"
	a.Register(job)
	awaitOutput(s, a, model.DeploymentDescPullFailed+": node one: image", "job", "deployments", job.ID)
	if now := must(a.Allocs(job.ID)); len(now) != 1 || now[0].ID != before.ID || now[0].ClientStatus != model.ClientRunning {
		t.Errorf("the instance was replaced: %+v", now)
	}
	a.AwaitGone(jobs...)
}

// TestNewAddress: a running client is renumbered. Its ports follow, and its task goes on.
func TestNewAddress(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Namespaces)
	server := s.Agent("server", serverOnly)
	node := s.Agent("node", clientOf(server))
	conf := strings.ReplaceAll(string(must(os.ReadFile(node.Conf()))), `"`+node.Addr+`"`, `"0.0.0.0"`)
	if err := os.WriteFile(node.Conf(), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	server.Start()
	node.Start()
	s.Await("the node is ready", Patience, func() error { return server.Nodes(1) })
	job := s.Script("web", model.JobTypeService, "raw_exec", 1, Forever)
	job.TaskGroups[0].Networks = []*model.NetworkResource{{Mode: model.NetworkHost, ReservedPorts: []model.Port{{Label: "http", Value: 8080}}}}
	job.TaskGroups[0].Services = []*model.Service{{Name: "web", PortLabel: "http"}}
	server.Register(job)
	server.AwaitRunning("web", 1)
	before, moved := s.Tasks(), subnet+"99"

	for _, args := range [][]string{{"addr", "flush", "dev", "eth0"}, {"addr", "add", moved + "/24", "dev", "eth0"},
		{"route", "add", "default", "via", subnet + "1"}} {
		if err := s.ip(append([]string{"-n", s.space("node")}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	awaitOutput(s, server, "address changed from "+node.Addr+" to "+moved, "node", "status", "node")
	awaitOutput(s, server, moved+":8080", "service", "info", "web")
	if out := must(server.CLI("job", "status", "web")); strings.Contains(out, node.Addr+":") || !maps.Equal(s.Tasks(), before) {
		t.Errorf("tasks are %v, were %v:\n%s", s.Tasks(), before, out)
	}
	server.AwaitGone("web")
}

// describe lists allocations with their events, for the message of a failed test.
func describe(allocs []*model.AllocListStub) string {
	var out strings.Builder
	for _, a := range allocs {
		fmt.Fprintf(&out, "%s %.8s: %s\n", a.Name, a.ID, a.ClientStatus)
		for _, state := range a.TaskStates {
			for _, e := range state.Events {
				fmt.Fprintf(&out, "  %s %s\n", time.Unix(0, e.Time).Format("05.000"), e.DisplayMessage)
			}
		}
	}
	return out.String()
}
