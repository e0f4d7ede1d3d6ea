package alloc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// bridge is a network plugin that makes nothing. It chooses 40000 plus the port inside.
type bridge struct {
	plugins.Network
	last     atomic.Pointer[plugins.NetworkRequest]
	full     atomic.Bool // it refuses to choose a port
	detached atomic.Bool
}

func (b *bridge) Attach(_ context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	b.last.Store(r)
	s := &plugins.NetworkStatus{Path: "/no/such/namespace", Address: "198.51.100.2/24", Chosen: map[string]int{}}
	for _, p := range r.Ports {
		if p.MembersOnly {
			s.Chosen[p.Label] = 40000 + p.To
			if b.full.Load() {
				return nil, errors.New("no port is left")
			}
		}
	}
	return s, nil
}
func (b *bridge) Attached(context.Context) ([]string, error) { return nil, nil }
func (b *bridge) Detach(context.Context, string) error       { b.detached.Store(true); return nil }

func (b *bridge) hold(containers bool) attach.Provider {
	return attach.Set{network.NewAttacher(func(context.Context) (plugins.Network, error) { return b, nil },
		func(context.Context, string) (*plugins.Capabilities, error) {
			return &plugins.Capabilities{Images: containers, NetModes: []plugins.NetMode{plugins.NetTask}}, nil
		})}
}

func TestResolve(t *testing.T) {
	type block = model.Service
	const own, node = "198.51.100.2", "192.0.2.1"
	sidecar := map[string]any{"SidecarService": map[string]any{"Proxy": map[string]any{"LocalServicePort": 81.0, "Upstreams": []any{
		map[string]any{"DestinationName": "${JOB}-db", "LocalBindPort": int64(5432)},
	}}}}
	for _, c := range []struct {
		mode  string
		block block
		want  string // announced, virtual port, local, remote, owner
	}{
		{"host", block{PortLabel: "dyn"}, "node:21001 80 node:21001 node:21001"},
		{"host", block{PortLabel: "fix"}, "node:53 53 node:53 node:53"},
		{"host", block{PortLabel: "9000", VirtualPort: 90}, "node:9000 90 node:9000 node:9000"},
		{"host", block{}, "node:0 0"},
		{"host", block{PortLabel: "5432", Address: "203.0.113.9"}, "203.0.113.9:5432 5432 203.0.113.9:5432 203.0.113.9:5432"},
		{"host", block{PortLabel: "${meta.none}"}, `no port has the label "${meta.none}": declare it in the group's network block`},
		{"bridge", block{PortLabel: "http"}, "node:21000 8080 own:8080 node:21000"},
		{"bridge", block{PortLabel: "${NOMAD_PORT_http}"}, "node:21000 8080 own:8080 node:21000"},
		{"bridge", block{PortLabel: "${NOMAD_PORT_dyn}"}, "node:21001 80 own:21001 node:21001"},
		{"bridge", block{PortLabel: "http", AddressMode: "alloc"}, "own:8080 8080 own:8080 node:21000"},
		{"bridge", block{PortLabel: "http", Address: "web.example"}, "web.example:21000 8080 own:8080 node:21000"},
		{"bridge", block{PortLabel: "9000"}, "node:49000 9000 own:9000 node:49000"},
		{"bridge", block{PortLabel: "9000", Connect: sidecar}, "node:40081 9000 own:81 node:40081"},
		{"containers", block{PortLabel: "dyn"}, "node:21001 6379 own:6379 node:21001 a"},
		{"containers", block{PortLabel: "6379", AddressMode: "driver"}, "own:6379 6379 own:6379 node:21001 a"},
		{"containers", block{PortLabel: "http", TaskName: "b"}, "node:48080 8080 own:8080 node:48080 b"},
		{"containers", block{PortLabel: "9000"}, `the tasks are in different networks, and none publishes port "9000": set task to the one that listens`},
	} {
		as, plugin := allocation(1, model.JobTypeService, plainTask("a"), plainTask("b")), &bridge{}
		g := groupOf(as)
		c.block.Name, g.Services = "${BASE}", []*model.Service{&c.block}
		g.Tasks[0].Config = map[string]any{"port_map": map[string]any{"dyn": 6379}}
		g.Networks = []*model.NetworkResource{{Mode: strings.TrimPrefix(c.mode, "containers"), ReservedPorts: []model.Port{{Label: "fix", Value: 53}}}}
		as.Alloc.AllocatedResources.Shared.Ports = []model.PortMapping{
			{Label: "http", Value: 21000, To: 8080, HostIP: node}, {Label: "dyn", Value: 21001, HostIP: node}, {Label: "fix", Value: 53, HostIP: node},
		}
		r := &Runner{assigned: as, deps: &Deps{Node: func() *model.Node {
			return &model.Node{Attributes: map[string]string{"unique.network.ip-address": node}}
		}}}
		of := r.attachRequest(buildOf(as))
		given, err := plugin.hold(c.mode == "containers").Attach(t.Context(), of)
		if err != nil {
			t.Fatal(err)
		}
		v := r.resolver(of, given)
		s := v.service("", &c.block)
		got := fmt.Sprintf("%s:%d %d %s %s %s", s.Address, s.Port, s.Route.VirtualPort, s.Route.Local, s.Route.Remote, s.owner)
		if s.err != nil {
			got = s.err.Error()
		}
		if got = strings.NewReplacer(own, "own", node, "node").Replace(strings.TrimSpace(got)); got != c.want {
			t.Errorf("%s, port %q: %s, want %s", c.mode, c.block.PortLabel, got, c.want)
		}
		if !strings.HasPrefix(s.ID, "_nomad-task-"+as.Alloc.ID+"-group-g-job-g-") || v.service("", &c.block).ID == s.ID {
			t.Errorf("the id %s is wrong, or given twice", s.ID)
		}
		if req := plugin.last.Load(); c.block.Connect != nil && (!req.Ports[len(req.Ports)-1].Loopback || req.Namespace != "default" ||
			!reflect.DeepEqual(req.Upstreams, []plugins.Upstream{{Port: 5432, Namespace: "default", Service: "job-db"}}) ||
			given.Task("b").Env["NOMAD_UPSTREAM_ADDR_job-db"] != "127.0.0.1:5432" || !strings.Contains(s.Note, "without mutual TLS")) {
			t.Errorf("connect: %+v, %v, %q", req, given.Task("b").Env, s.Note)
		}
	}
}

// site is an allocation of one task "web" whose service is checked at a server of the test.
type site struct {
	*agent
	as          *msg.AssignedAlloc
	plugin      bridge
	code        atomic.Int32  // what the server answers
	withdrawals chan []string // a withdrawal is over when it is read
}

func newSite(t *testing.T, code int32) *site {
	s := &site{agent: newAgent(t), as: allocation(1, model.JobTypeService, plainTask("web")), withdrawals: make(chan []string)}
	s.code.Store(code)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(s.code.Load())) }))
	t.Cleanup(func() { s.stop(); server.Close() })
	s.as.Alloc.AllocatedResources.Shared.Ports = []model.PortMapping{{Label: "http", HostIP: "127.0.0.1",
		Value: server.Listener.Addr().(*net.TCPAddr).Port, IgnoreCollision: true}}
	groupOf(s.as).Services = []*model.Service{{Name: "web", PortLabel: "http", Checks: []*model.ServiceCheck{
		{Name: "alive", Type: "http", Path: "/", Interval: 10 * time.Millisecond, Timeout: patience},
	}}}
	s.stop()
	s.hold = s.plugin.hold(false)
	s.withdrawn = func(ctx context.Context, _ string, ids []string) {
		select {
		case s.withdrawals <- ids:
		case <-ctx.Done():
		}
	}
	s.start()
	return s
}

// run assigns a new version of the job.
func (s *site) run(change func(*model.TaskGroup, *model.Service)) {
	s.as.Job = s.as.Job.Copy()
	g := groupOf(s.as)
	if change != nil {
		change(g, g.Services[0])
	}
	s.assign(s.as, nil)
}

func (s *site) report() *model.AllocUpdate { return s.status(s.as.Alloc.ID) }

// is waits for the service's status and tags; "" is not registered.
func (s *site) is(status string, tags ...string) (got *model.AllocService) {
	s.t.Helper()
	s.eventually("the service is "+status, func() bool {
		got = new(model.AllocService)
		if all := s.report().Services; len(all) > 0 {
			got = all[0]
		}
		return got.Status == status && fmt.Sprint(got.Tags) == fmt.Sprint(tags)
	})
	return got
}

func (s *site) says(text string) {
	s.t.Helper()
	s.eventually(text, func() bool { return strings.Contains(words(s.report()), text) })
}

func TestServiceFollowsChecksAndJob(t *testing.T) {
	s := newSite(t, 500)
	s.as.Alloc.DeploymentStatus = &model.AllocDeploymentStatus{Canary: true}
	s.run(func(_ *model.TaskGroup, b *model.Service) {
		b.Tags = []string{"${node.datacenter}"}
		b.CanaryTags = []string{"canary"}
		b.Weights = &model.ServiceWeights{Passing: 5, Warning: 2}
	})
	s.is("critical", "canary")
	s.code.Store(429)
	warning := s.is("warning", "canary")
	s.code.Store(200)
	passing := s.is("passing", "canary")
	if warning.Route.Weight != 2 || !warning.Checks[0].Unmet || passing.Route.Weight != 5 || passing.Checks[0].Unmet {
		t.Errorf("warning: %+v, passing: %+v", warning, passing)
	}
	s.index-- // a promotion changes no index
	s.assign(s.as, func(a *model.Allocation) { a.DeploymentStatus = nil })
	if promoted := s.is("passing", "dc1"); !reflect.DeepEqual(promoted.Checks, passing.Checks) {
		t.Errorf("an unchanged check began anew: %+v", promoted.Checks[0])
	}
	s.run(func(g *model.TaskGroup, b *model.Service) {
		b.Tags = nil
		b.Checks[0].SuccessBeforePassing = 1e9
		g.RestartPolicy.Delay = time.Hour
		g.Services = append(g.Services, &model.Service{Name: "${meta.none}"})
	})
	if changed := s.is("passing"); !changed.Checks[0].Unmet {
		t.Error("a changed check counts before it has passed")
	}
	s.says(`Service "${meta.none}" is not registered`)
	s.m.end("web", plugins.ExitResult{ExitCode: 1})
	s.is("")
}

func TestServiceOutlivesAgent(t *testing.T) {
	s := newSite(t, 200)
	s.run(nil)
	before := s.is("passing")
	for _, h := range []attach.Provider{unavailableProvider{}, s.hold} {
		s.stop()
		clear(s.latest)
		s.hold = h
		s.start()
		if first := s.await(s.as.Alloc.ID, model.ClientRunning).Services; len(first) != 1 || !reflect.DeepEqual(first[0], before) {
			t.Fatalf("after a restart: %+v, want %+v", first, before)
		}
	}
	s.code.Store(500)
	s.is("critical")
	order := s.report().Order
	s.set.ReportServices()
	s.eventually("it is reported again", func() bool { return s.report().Order > order })
}

type unavailableProvider struct{ attach.Set }

func (unavailableProvider) Attach(context.Context, attach.Alloc) (*attach.Result, error) {
	return nil, plugins.ErrUnavailable
}

func TestSignalWaitsForWithdrawal(t *testing.T) {
	s := newSite(t, 200)
	s.run(nil)
	for n, end := range []func(){func() { s.set.All()[0].Restart(t.Context(), "", false) }, func() { s.assign(s.as, stopped) }} {
		id := s.is("passing").ID
		end()
		s.is("")
		if got := words(s.report()); strings.Count(got, "Sent interrupt") != n {
			t.Fatalf("signaled before the withdrawal: %s", got)
		}
		if ids := <-s.withdrawals; len(ids) != 1 || ids[0] != id {
			t.Errorf("withdrawn: %v", ids)
		}
	}
	s.await(s.as.Alloc.ID, model.ClientComplete)
}

func TestDelaysBeginAfterWithdrawal(t *testing.T) {
	for _, stop := range []bool{true, false} {
		as := allocation(1, model.JobTypeService, plainTask("web"))
		groupOf(as).ShutdownDelay, groupOf(as).Tasks[0].ShutdownDelay = 3*time.Second, 4*time.Second
		c, _ := NewCore(as, 0)
		c.Resume(0, task.Status{Phase: task.Running, Started: true})
		if stop {
			stopped(as.Alloc)
		} else {
			c.tasks[0].nonce++
		}
		for second := range int64(10) {
			c.tasks[0].routed = second < 2
			c.Settle(Order{Assigned: as}, time.Unix(second, 0), func(Effect) {})
			if killed := c.tasks[0].status.Phase == task.Killing; killed != (second == 2+3+4) {
				t.Errorf("stop %v, second %d: killed %v", stop, second, killed)
			}
		}
	}
}

// Nobody ends the withdrawals here, so a stop that waited would never be over.
func TestStopsThatDoNotWait(t *testing.T) {
	yes := true
	for name, end := range map[string]func(*site){
		"no delay": func(s *site) {
			s.assign(s.as, func(a *model.Allocation) { stopped(a); a.DesiredTransition.NoShutdownDelay = &yes })
		},
		"agent's end": func(s *site) { s.set.All()[0].end() },
		"fence":       func(s *site) { s.silent.Store(int64(time.Hour)); s.run(nil) },
	} {
		s := newSite(t, 200)
		s.run(func(g *model.TaskGroup, _ *model.Service) {
			g.Disconnect = &model.DisconnectStrategy{StopOnClientAfter: time.Minute}
		})
		s.is("passing")
		end(s)
		s.eventually(name, func() bool { return ended(s.report().ClientStatus) })
	}
}

func TestCheckRestartCountsAgainstPolicy(t *testing.T) {
	s := newSite(t, 503)
	s.run(func(_ *model.TaskGroup, b *model.Service) { b.Checks[0].CheckRestart = &model.CheckRestart{Limit: 2} })
	s.await(s.as.Alloc.ID, model.ClientFailed)
	s.says(`restart: check "alive" of service "web" is critical: GET /: 503`)
	if n := len(s.m.order()); n != 2 {
		t.Errorf("%d starts with one attempt", n)
	}
}

func TestChecksGateDeployments(t *testing.T) {
	for _, c := range []struct {
		code                  int32
		healthCheck, onUpdate string
		healthy               bool
	}{
		{200, "checks", "", true}, {500, "checks", "ignore_warnings", false}, {429, "checks", "", false},
		{429, "checks", "ignore_warnings", true}, {500, "checks", "ignore", true}, {500, "task_states", "", true},
	} {
		s := newSite(t, c.code)
		s.run(func(_ *model.TaskGroup, b *model.Service) { b.Checks[0].OnUpdate = c.onUpdate })
		s.is(map[int32]string{200: "passing", 429: "warning", 500: "critical"}[c.code])
		s.as.Alloc = func(a model.Allocation) *model.Allocation { a.DeploymentID = "d"; return &a }(*s.as.Alloc)
		s.run(func(g *model.TaskGroup, _ *model.Service) {
			g.Update = &model.UpdateStrategy{MaxParallel: 1, HealthCheck: c.healthCheck, HealthyDeadline: 10 * time.Millisecond}
		})
		s.eventually("a verdict", func() bool { return s.report().DeploymentStatus != nil })
		if got := *s.report().DeploymentStatus.Healthy; got != c.healthy {
			t.Errorf("%+v: healthy is %v", c, got)
		} else if !got {
			s.says(`healthy_deadline (10ms): check "alive" of service "web" is `)
		}
	}
}

func TestPortChangesInPlace(t *testing.T) {
	s := newSite(t, 200)
	s.stop()
	s.hold, s.m.driver.Caps.NetModes = s.plugin.hold(true), []plugins.NetMode{plugins.NetTask}
	s.start()
	s.run(func(g *model.TaskGroup, b *model.Service) {
		g.Tasks = append(g.Tasks, plainTask("other"))
		b.TaskName = "web"
		b.PortLabel = "81"
		b.Checks = nil
	})
	s.is("pending") // nothing listens
	s.run(func(_ *model.TaskGroup, b *model.Service) { b.PortLabel, b.Tags = "82", []string{"new"} })
	if got := s.is("pending", "new"); got.Port != 40082 {
		t.Errorf("port %d", got.Port)
	}
	s.plugin.full.Store(true)
	s.run(func(_ *model.TaskGroup, b *model.Service) { b.PortLabel = "83" })
	s.says("no port is left")
	if s.plugin.detached.Load() {
		t.Error("a running network was taken away")
	}
}

func TestStartPeriodExtendsTheDeadline(t *testing.T) {
	s := newSite(t, 200)
	s.as.Alloc.DeploymentID = "d"
	s.run(nil)
	s.is("passing")
	s.run(func(_ *model.TaskGroup, b *model.Service) {
		b.Meta = map[string]string{model.MetaStartPeriod: "1h", model.MetaStartInterval: "100ms"}
		b.Checks[0].Name = "slow"
	})
	s.eventually("the allowance is reported", func() bool {
		return (&model.Allocation{Services: s.report().Services}).StartAllowance() == time.Hour+10*time.Millisecond
	})
	s.run(func(g *model.TaskGroup, _ *model.Service) {
		g.Update = &model.UpdateStrategy{MaxParallel: 1, HealthCheck: "checks", MinHealthyTime: 200 * time.Millisecond, HealthyDeadline: time.Nanosecond}
	})
	s.eventually("a verdict", func() bool { return s.report().DeploymentStatus != nil })
	if !*s.report().DeploymentStatus.Healthy {
		t.Errorf("unhealthy within its start period: %s", words(s.report()))
	}
}

func TestTaskAwaitsTheChecksOfAnother(t *testing.T) {
	s := newSite(t, 503)
	s.run(func(g *model.TaskGroup, _ *model.Service) {
		guest := hooked("guest", model.HookPoststart, true)
		guest.Meta = map[string]string{model.MetaAwaits: "web"}
		g.Tasks = append(g.Tasks, guest)
	})
	s.is("critical")
	if n := len(s.m.order()); n != 1 {
		t.Fatalf("started while the check fails: %v", s.m.order())
	}
	s.code.Store(200)
	s.eventually("the second task starts", func() bool { return len(s.m.order()) == 2 })
}
