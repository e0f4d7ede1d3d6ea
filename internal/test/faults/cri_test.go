package faults

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/internal/test/containerd"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// runtimeSite is one agent with a containerd of its own.
type runtimeSite struct {
	*Site
	agent   *Agent
	runtime *containerd.Runtime
}

func newRuntimeSite(t *testing.T) *runtimeSite {
	s := &runtimeSite{Site: NewSite(t, Loopback), runtime: containerd.Start(t, Binary)}
	s.agent = s.Agent("one", bothRoles+fmt.Sprintf(`plugin "cri" { config { socket = %q } }`, s.runtime.Socket))
	s.agent.Start()
	t.Cleanup(s.agent.reap) // before the runtime's pods go, which it would replace
	s.Await("the agent is ready", Patience, func() error { return s.agent.Nodes(1) })
	s.expect(containerd.Image, "image", "load", s.runtime.Archive)
	return s
}

func (s *runtimeSite) expect(want string, args ...string) {
	s.t.Helper()
	awaitOutput(s.Site, s.agent, want, args...)
}

// file writes a file of the site, in which IMAGE stands for the test's image.
func (s *runtimeSite) file(name, text string) string {
	path := filepath.Join(s.dir, name)
	must(0, os.MkdirAll(filepath.Dir(path), 0o755))
	must(0, os.WriteFile(path, []byte(strings.ReplaceAll(text, "IMAGE", containerd.Image)), 0o644))
	return path
}

func (s *runtimeSite) do(args ...string) string {
	s.t.Helper()
	out, err := s.agent.CLI(args...)
	if err != nil {
		s.t.Fatalf("steppe %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// running returns the start times of the runtime's running containers, by their IDs.
func (s *runtimeSite) running() map[string]int64 {
	filter := &cri.ContainerFilter{State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING}}
	out := map[string]int64{}
	for _, c := range must(s.runtime.ListContainers(short(), &cri.ListContainersRequest{Filter: filter})).Containers {
		out[c.Id] = c.CreatedAt
	}
	return out
}

// end stops jobs, and checks that nothing of them stays.
func (s *runtimeSite) end(jobs ...string) {
	s.t.Helper()
	for _, job := range jobs {
		s.do("job", "stop", "-detach", job)
	}
	s.Await("nothing is left", 2*Patience, func() error {
		errs := []error{s.runtime.Left(), s.Left()}
		mounts := slices.DeleteFunc(s.Mounts(), func(path string) bool { return !strings.Contains(path, "/private/pod/") })
		links := strings.Fields(string(must(exec.Command("ip", "-br", "link", "show", "type", "veth").Output())))
		offers, _ := filepath.Glob("/run/steppe-pods/*")
		runs, _ := filepath.Glob(filepath.Join(s.agent.DataDir, "alloc/*/*/private/pod/*"))
		for _, left := range slices.Concat(s.Groups(), mounts, links, offers, runs) {
			errs = append(errs, fmt.Errorf("%s is left", left))
		}
		return errors.Join(errs...)
	})
}

func TestCRIShop(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runsc")
	images := filepath.Join(t.TempDir(), "images.tar")
	tier.Run(t, "internal/test/vm/shop-images.sh", images)
	s := newRuntimeSite(t)
	s.do("image", "load", images)
	for _, path := range must(filepath.Glob(Root + "/examples/shop/steppe/*.hcl")) {
		s.file("shop/"+filepath.Base(path), strings.ReplaceAll(string(must(os.ReadFile(path))), `driver = "docker"`, `driver = "cri"`))
	}
	s.do("apply", "-detach", filepath.Join(s.dir, "shop"))
	s.Await("the runtime has the images, and runs the shop", 10*Patience, func() error {
		if n := len(s.running()); n != 5 {
			return fmt.Errorf("%d of 5 containers run", n)
		}
		return nil
	})
	const psql = `PGPASSWORD=$POSTGRES_PASSWORD psql -h localhost -U postgres -c "$0"`
	works := func(key string) {
		t.Helper()
		s.expect("redis: +PONG", "logs", "worker")
		s.expect("db: reachable", "logs", "worker")
		s.expect("The shop is open", "exec", "worker", "busybox", "wget", "-qO-", "web/?"+key)
		s.expect("CREATE TABLE", "exec", "db", "sh", "-c", psql, "create table "+key+" ()")
	}
	works("first")
	before := s.running()

	t.Log("the agent, its driver and containerd are killed")
	driver := s.agent.Drivers()["cri"]
	s.agent.Signal(syscall.SIGKILL)
	if driver == 0 || syscall.Kill(driver, syscall.SIGKILL) != nil {
		t.Fatalf("the driver's process %d cannot be killed", driver)
	}
	s.runtime.Kill()
	s.agent.Start()
	s.runtime.Resume()
	works("second")
	s.expect("second", "exec", "db", "sh", "-c", psql, `\dt`)
	if after := s.running(); !maps.Equal(before, after) {
		t.Errorf("the containers were %v, and are %v", before, after)
	}

	t.Log("the database's volume outlives its pod, and is paused for a copy")
	s.do("job", "restart", "db")
	s.expect("first", "exec", "db", "sh", "-c", psql, `\dt`)
	if out := s.do("volume", "export", "shop_data", filepath.Join(s.dir, "data.tar")); strings.Contains(out, "could not be paused") {
		t.Errorf("the copy is not of one instant: %s", out)
	}
	s.end("worker", "web", "db", "redis")
}

// runtimeJob has two tasks in one pod. The first serves its secret and the seed of its volume, and counts its hang-ups.
const runtimeJob = `job "pod" {
  update { min_healthy_time = "1s" }
  group "g" {
    network { mode = "bridge" }
    restart { delay = "1s" }
    volume "data" {
      type   = "host"
      source = "data"
      create = true
    }
    service {
      name = "pod"
      port = 8080
    }
    task "server" {
      driver = "DRIVER"
      user   = "app"
      config {
        image   = "IMAGE"
        runtime = "RUNTIME"
        tmpfs   = ["/scratch:size=1m"]
        volumes = ["local/www:/www:ro"]
        args    = ["sh", "-c", "trap 'echo hung up' HUP; echo $(id -u) $(cat /data/seed /secrets/word) >&2; httpd -p 8080 -h /www; while :; do sleep 0.1; done"]
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      template {
        data        = "the page"
        destination = "local/www/index.html"
      }
      template {
        data        = "hush"
        destination = "secrets/word"
        perms       = "600"
      }
      kill_timeout = "1s"
      resources { memory = 128 }
    }
  }
}`

func (s *runtimeSite) runPod(driver, runtime string) {
	s.t.Helper()
	s.do("job", "run", s.file("pod.hcl", strings.NewReplacer("DRIVER", driver, "RUNTIME", runtime).Replace(runtimeJob)))
	s.expect("1234 seeded hush", "logs", "pod")
	s.expect("the page", "run", "-once", containerd.Image, "wget", "-qO-", "pod:8080")
	s.expect("the page", "exec", "pod", "sh", "-c", `(printf 'GET / HTTP/1.0\r\n\r\n'; sleep 1) | nc pod 8080`)
	s.expect("ok", "exec", "pod", "sh", "-c", "touch /scratch/a /data/b && ! touch /www/c 2>/dev/null && echo ok")
	s.do("alloc", "signal", "-s", "HUP", must(s.agent.Allocs("pod"))[0].ID)
	s.expect("hung up", "logs", "pod")
}

func TestCRI(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runsc")
	s := newRuntimeSite(t)
	onNode := &cri.LinuxSandboxSecurityContext{NamespaceOptions: &cri.NamespaceOption{Network: cri.NamespaceMode_NODE}}
	other := must(s.runtime.RunPodSandbox(t.Context(), &cri.RunPodSandboxRequest{Config: &cri.PodSandboxConfig{
		Metadata: &cri.PodSandboxMetadata{Name: "other", Namespace: "steppe", Uid: "1"}, Linux: &cri.LinuxPodSandboxConfig{SecurityContext: onNode},
	}})).PodSandboxId
	s.runPod("cri", "")

	t.Log("a container whose follower is killed does not run on unseen")
	before := s.running()
	for _, p := range s.processes() {
		if args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid)); strings.Contains(string(args), "__follow") {
			must(0, syscall.Kill(p.pid, syscall.SIGKILL))
		}
	}
	s.Await("it is replaced", Patience, func() error {
		if now := s.running(); len(now) != 1 || maps.Equal(now, before) {
			return fmt.Errorf("the containers are %v", now)
		}
		return nil
	})
	s.expect("the page", "exec", "pod", "wget", "-qO-", "localhost:8080")

	t.Log("two tasks share a pod; logs of any size arrive whole; limits hold")
	s.do("job", "run", "-detach", s.file("batch.hcl", `job "batch" {
	  type = "batch"
	  group "g" {
	    network { mode = "bridge" }
	    restart { attempts = 0 }
	    reschedule { attempts = 0 }
	    task "talk" {
	      driver = "cri"
	      config {
	        image = "IMAGE"
	        args  = ["sh", "-c", "for n in 1 2 3; do seq 200000; sleep 1; done; echo talked | nc -l -p 9000; sleep 1000"]
	      }
	    }
	    task "grow" {
	      driver = "cri"
	      config {
	        image = "IMAGE"
	        args  = ["sh", "-c", "until nc localhost 9000 </dev/null; do sleep 0.1; done 2>/dev/null; exec tail /dev/zero"]
	      }
	      resources { memory = 32 }
	    }
	  }
	}`))
	s.Await("the log is written, and the second task outgrows its memory", 4*Patience, func() error {
		if out, _ := s.agent.CLI("explain", "batch"); !strings.Contains(out, "out of memory") {
			return errors.New(out)
		}
		return nil
	})
	s.expect("talked", "logs", "-task", "grow", "batch")
	log := must(os.ReadFile(filepath.Join(s.agent.DataDir, "alloc", must(s.agent.Allocs("batch"))[0].ID, "alloc/logs/talk.stdout.0")))
	if want := strings.Repeat(string(must(exec.Command("seq", "200000").Output())), 3); string(log) != want {
		t.Errorf("the log has %d bytes, or another order, want %d", len(log), len(want))
	}
	s.expect("server", "stats", "pod")

	t.Log("a handler that no node has is named, and the pod of another user is as it was")
	missing := s.file("missing.hcl", strings.NewReplacer("DRIVER", "docker", "RUNTIME", "kata", `job "pod"`, `job "missing"`).Replace(runtimeJob))
	s.expect(`needs the runtime "kata"`, "job", "plan", missing)
	state := must(s.runtime.PodSandboxStatus(short(), &cri.PodSandboxStatusRequest{PodSandboxId: other})).Status.State
	if state != cri.PodSandboxState_SANDBOX_READY {
		t.Errorf("the other pod is %v", state)
	}
	must(s.runtime.StopPodSandbox(t.Context(), &cri.StopPodSandboxRequest{PodSandboxId: other}))
	must(s.runtime.RemovePodSandbox(t.Context(), &cri.RemovePodSandboxRequest{PodSandboxId: other}))
	s.end("pod", "batch")
}

func TestCRIUnderGVisor(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runsc")
	s := newRuntimeSite(t)
	s.runPod("docker", "runsc")
	s.expect("gVisor", "exec", "pod", "dmesg")
	s.do("job", "restart", "pod")
	s.expect("the page", "run", "-once", containerd.Image, "wget", "-qO-", "pod:8080")
	s.end("pod")
}

func TestCRIPodsEndWithTheirDriver(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runsc")
	s := newRuntimeSite(t)
	run := func() {
		t.Helper()
		s.do("job", "run", s.file("pod.hcl", strings.NewReplacer("DRIVER", "cri", "RUNTIME", "").Replace(runtimeJob)))
	}
	left := func(when string) {
		t.Helper()
		if pods, images := must(s.runtime.Pods()), s.runtime.Images(); len(pods) > 0 || strings.Contains(images, "/steppe/") {
			t.Errorf("%s, the runtime has %d pods, and the images %s", when, len(pods), images)
		}
	}
	run()
	s.runtime.Kill()
	s.do("job", "stop", "-detach", "pod")
	s.expect("cannot be stopped yet: the runtime cannot", "job", "status", "pod")

	t.Log("the block is removed")
	s.agent.Signal(syscall.SIGTERM)
	withBlock := must(os.ReadFile(s.agent.Conf()))
	s.agent.Configure(bothRoles)
	if out := s.agent.Fails(); !strings.Contains(out, "still run as pods of the runtime at "+s.runtime.Socket) {
		t.Errorf("while the runtime is down, the agent says: %s", out)
	}
	s.runtime.Resume()
	s.agent.Start()
	s.Await("the agent is ready", Patience, func() error { return s.agent.Nodes(1) })
	s.agent.AwaitGone("pod")
	left("without the block")

	t.Log("the machine is reset while its agent is down")
	s.agent.Signal(syscall.SIGTERM)
	must(0, os.WriteFile(s.agent.Conf(), withBlock, 0o644))
	s.agent.Start()
	s.expect("driver.cri.runtimes", "node", "status", "-self", "-json")
	run()
	s.agent.Signal(syscall.SIGKILL)
	s.do("reset", "-yes", "-force", "-config-dir", filepath.Dir(s.agent.Conf()))
	left("after a reset")
}
