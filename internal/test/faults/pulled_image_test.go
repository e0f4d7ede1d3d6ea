package faults

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/imagetest"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// pullSite is a cluster beside a registry.
type pullSite struct {
	*Site
	registry imagetest.Registry
	host     string
	program  []byte // a layer with /guest
	server   *Agent
	nodes    []*Agent
}

func newPullSite(t *testing.T, servers, nodes int) *pullSite {
	program := guestProgram(t)
	s := &pullSite{Site: NewSite(t, Namespaces), host: subnet + "1:5000", program: imagetest.Layer("guest", must(os.ReadFile(program)))}
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", s.host) }))
	web := &httptest.Server{Listener: l, Config: &http.Server{Handler: &s.registry}}
	web.Start()
	t.Cleanup(web.Close)
	var all []*Agent
	for i := range servers {
		conf := fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = %d\n retry_join = [%q]\n retry_interval = \"1s\"\n}\n", servers, subnet+"11")
		all = append(all, s.Agent(fmt.Sprint("s", i), conf))
	}
	s.server = all[0]
	plugin := fmt.Sprintf("plugin \"docker\" {\n config {\n registry %q { insecure = true }\n }\n}\n", s.host)
	for i := range nodes {
		s.nodes = append(s.nodes, s.Agent(fmt.Sprint("c", i), clientOf(all[i%servers])+plugin))
	}
	for _, a := range append(all, s.nodes...) {
		a.Start()
	}
	s.Await("the nodes run containers", 2*Patience, func() error {
		list, _, err := s.server.API.Nodes().List(short(), nil)
		for _, n := range list {
			if d := n.Drivers["container"]; d == nil || !d.Healthy {
				return fmt.Errorf("node %s has the driver %+v", n.Name, d)
			}
		}
		if err == nil {
			_, err = s.server.API.Cluster().ActivateFeature(short(), 0)
		}
		if err != nil {
			return err
		}
		return s.server.Nodes(nodes)
	})
	return s
}

func (s *pullSite) job(id, kind, image string) *model.Job {
	job := s.Script(id, kind, "docker", 1, "")
	task := job.TaskGroups[0].Tasks[0]
	task.Config = map[string]any{"image": s.host + "/" + image, "network_mode": "host", "command": "/guest", "args": []string{"page", "0"}}
	task.Resources.MemoryMB = 64
	return job
}

// awaitEvent waits until a task of the job has an event with some words.
func (s *pullSite) awaitEvent(job, words string) {
	s.t.Helper()
	s.Await(words, Patience, func() error {
		allocs, _, err := s.server.API.Jobs().Allocations(short(), job, true, nil)
		if text := string(must(json.Marshal(allocs))); !strings.Contains(text, words) {
			return fmt.Errorf("%v: %s", err, text)
		}
		return nil
	})
}

// Five nodes, which are connected to different servers, start one image at the same moment.
func TestLayersComeFromPeers(t *testing.T) {
	tier.CI(t)
	testLayersComeFromPeers(t, 8)
}

func TestLayersComeFromPeersAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testLayersComeFromPeers(t, 100)
}

func testLayersComeFromPeers(t *testing.T, megabytes int) {
	s := newPullSite(t, 3, 5)
	noise := make([]byte, max(megabytes<<20-len(s.program), 0))
	must(rand.Read(noise))
	data := imagetest.Layer("data", noise)
	size := int64(len(s.program) + len(data))
	s.registry.Push("web", "1", s.program, data)
	s.server.Register(s.job("web", model.JobTypeSystem, "web:1"))
	s.server.AwaitRunning("web", len(s.nodes))
	sent := s.registry.Sent.Load()
	t.Logf("the image has %.1f MB, and the registry has sent %.1f MB", float64(size)/1e6, float64(sent)/1e6)
	if sent > size*3/2 {
		t.Errorf("the registry has sent %d bytes for an image of %d", sent, size)
	}

	t.Log("a node's copy of the next image is damaged before the others ask for it")
	first := s.job("first", model.JobTypeService, "damaged:1")
	first.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: s.nodes[0].Name}}
	s.registry.Push("damaged", "1", s.program, imagetest.Layer("more", noise))
	s.server.Register(first)
	s.server.AwaitRunning("first", 1)
	for _, file := range must(filepath.Glob(s.nodes[0].DataDir + "/images/shared/" + strings.Repeat("?", 64))) {
		must(0, os.WriteFile(file, make([]byte, must(os.Stat(file)).Size()), 0o600))
	}
	s.registry.Sent.Store(0)
	s.server.Register(s.job("others", model.JobTypeSystem, "damaged:1"))
	s.server.AwaitRunning("others", len(s.nodes))
	if sent := s.registry.Sent.Load(); sent < int64(len(noise)) {
		t.Errorf("the registry has sent only %d bytes", sent)
	}
}

func TestOnlySignedImagesStart(t *testing.T) {
	tier.CI(t)
	s := newPullSite(t, 1, 1)
	ours, other := imagetest.NewKey(), imagetest.NewKey()
	demand := func(k imagetest.Key) {
		rules := &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{Keys: []string{k.Public}}}
		must(0, s.server.API.Namespaces().Apply(short(), &tenancy.Namespace{Name: model.DefaultNamespace, Capabilities: rules}))
	}
	demand(ours)
	s.registry.Sign("web", s.registry.Push("web", "latest", s.program), ours)
	s.registry.Push("web", "unsigned", s.program, imagetest.Layer("more", nil))
	s.server.Register(s.job("web", model.JobTypeService, "web"))
	s.server.Register(s.job("unsigned", model.JobTypeService, "web:${NOMAD_JOB_NAME}"))
	s.server.AwaitRunning("web", 1)
	s.awaitEvent("unsigned", "is not signed")

	t.Log("without the registry, a restarted agent restarts the task")
	s.registry.Down.Store(true)
	s.nodes[0].Signal(syscall.SIGKILL)
	s.nodes[0].Start()
	id := must(s.server.Allocs("web"))[0].ID
	s.Await("the task is restarted", Patience, func() error {
		_, err := s.server.CLI("alloc", "restart", id)
		return err
	})
	s.Await("the task has started twice", Patience, func() error {
		if task := must(s.server.Allocs("web"))[0].TaskStates["t"]; task.Restarts == 0 || task.State != "running" {
			return fmt.Errorf("task = %+v", task)
		}
		return nil
	})
	s.registry.Down.Store(false)

	t.Log("another key stops nothing, and counts at the next start")
	demand(other)
	s.server.Register(s.job("later", model.JobTypeService, "web")) // its assignment arrives after the new key
	s.awaitEvent("later", "none of the namespace's keys")
	s.server.AwaitRunning("web", 1)
	awaitOutput(s.Site, s.server, "would not start again", "job", "status", "web")
	for _, restart := range [][]string{{"job", "restart", "web"}, {"job", "restart", "-reschedule", "web"}} {
		if out, err := s.server.CLI(restart...); err == nil || !strings.Contains(out, "none of the namespace's keys") {
			t.Errorf("%s: %v\n%s", restart, err, out)
		}
	}
	if a := must(s.server.Allocs("web"))[0]; a.ID != id || a.DesiredStatus != model.DesiredRun || a.TaskStates["t"].State != model.TaskRunning {
		t.Errorf("the refused restarts have left %+v", a.TaskStates["t"])
	}
}

func TestUpdateChecksSignaturesFirst(t *testing.T) {
	tier.CI(t)
	s := newPullSite(t, 1, 1)
	key := imagetest.NewKey()
	push := func(name string) string { return s.registry.Push("web", "1", s.program, imagetest.Layer(name, nil)) }
	update := func(env string) {
		job := s.job("web", model.JobTypeService, "web:1")
		job.TaskGroups[0].Update = model.NewUpdateStrategy()
		job.TaskGroups[0].Update.MinHealthyTime = time.Millisecond
		job.TaskGroups[0].Tasks[0].Env["STEP"] = env
		s.server.Register(job)
	}
	// ends waits for a version's deployment, and returns the instance that then runs the image.
	ends := func(version uint64, status, digest string) (id string) {
		t.Helper()
		s.Await(fmt.Sprint("version ", version, " is ", status), Patience, func() error {
			if d, _, err := s.server.API.Jobs().Deployment(short(), "web", nil); err != nil || d == nil || d.JobVersion != version || d.Status != status {
				return fmt.Errorf("%+v: %v", d, err)
			}
			return nil
		})
		for _, a := range must(s.server.Allocs("web")) {
			if a.DesiredStatus == model.DesiredRun && a.ClientStatus == model.ClientRunning && a.TaskStates["t"].Image == digest {
				return a.ID
			}
		}
		t.Fatalf("after version %d, no instance runs %s", version, digest)
		return ""
	}
	unsigned := push("unsigned")
	update("before the rule")
	first := ends(0, model.DeploymentSuccessful, unsigned)
	rule := filepath.Join(s.dir, "rule.hcl")
	must(0, os.WriteFile(rule, fmt.Appendf(nil, "name = \"default\"\ncapabilities {\n signed_images { keys = [%q] }\n}", key.Public), 0o600))
	if out := s.server.succeeds("namespace", "apply", rule); !strings.Contains(out, `job "web" runs on, but starts again only if`) {
		t.Errorf("namespace apply says: %s", out)
	}
	update("after the rule")
	if ends(1, model.DeploymentFailed, unsigned) != first {
		t.Error("the instance was replaced")
	}

	t.Log("the tag moves to signed images, and then to an unsigned one")
	second := push("second")
	s.registry.Sign("web", second, key)
	update("second")
	ends(2, model.DeploymentSuccessful, second)
	third := push("third")
	s.registry.Sign("web", third, key)
	update("third")
	ends(3, model.DeploymentSuccessful, third)
	push("moved")
	update("moved")
	ends(4, model.DeploymentFailed, third)

	t.Log("a revert runs the image of its version, and checks that first")
	s.server.succeeds("job", "revert", "-detach", "web", "2")
	ends(5, model.DeploymentSuccessful, second)
	s.server.succeeds("job", "revert", "-detach", "web", "0")
	ends(6, model.DeploymentFailed, second)
}
