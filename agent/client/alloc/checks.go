package alloc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/plugins"
)

// checkSpec is a check block resolved for this allocation.
type checkSpec struct {
	model.ServiceCheck
	// id is a hash of the settings, so that a check keeps its status across updates that do not change it.
	id    string
	probe check.Probe
	// err is set if the check can never pass, for example because its port does not exist.
	err error
}

func (c *checkSpec) ignored() bool { return c.OnUpdate == "ignore" }

// met reports whether the check's state lets the allocation count as healthy. An initial_status alone is not
// enough.
func (c *checkSpec) met(s check.State) bool {
	return c.ignored() || s.Probed && (s.Status == model.CheckPassing || s.Status == model.CheckWarning && c.OnUpdate == "ignore_warnings")
}

// check resolves a check block of a service.
func (v *resolver) check(s *serviceSpec, need network.Need, block *model.ServiceCheck) *checkSpec {
	c := &checkSpec{ServiceCheck: *block}
	task := cmp.Or(c.TaskName, need.Task)
	for _, text := range []*string{&c.Name, &c.Path, &c.Method, &c.Body, &c.TLSServerName, &c.GRPCService} {
		*text = v.expand(task, *text)
	}
	c.Name, c.Header = cmp.Or(c.Name, c.Type), map[string][]string{}
	for name, values := range block.Header {
		c.Header[v.expand(task, name)] = v.expandAll(task, values)
	}
	var target *network.Target
	if v.r.database.answers(block, v.given) {
		c.probe = v.r.database.ready
	} else if c.Type == "script" {
		c.probe = v.script(task, block)
	} else if target, c.err = v.target(s, need, block); c.err != nil {
		c.probe = check.Broken(c.err)
	} else {
		address := net.JoinHostPort(target.Hosts[0], strconv.Itoa(target.Port))
		c.probe = check.Network(&c.ServiceCheck, address, func(ctx context.Context) (net.Conn, error) {
			conn, err := target.Dial(ctx)
			if err != nil {
				return nil, err
			}
			return conn, nil
		})
	}
	if s.Meta[model.MetaWarnings] == model.CheckCritical {
		c.probe = strict(c.probe)
	}
	settings := c.ServiceCheck
	settings.CheckRestart = nil // hashed separately: a nested pointer would print as its address
	sum := sha256.Sum256(fmt.Appendln(nil, s.ID, task, settings, c.CheckRestart, target))
	c.id = v.unique(fmt.Sprintf("%x", sum[:16]))
	return c
}

// strict wraps a probe so that its warnings count as critical. Probes that were written for Kubernetes or Docker
// signal failure with exit code 1, which would otherwise be only a warning.
func strict(probe check.Probe) check.Probe {
	return func(ctx context.Context) check.Result {
		r := probe(ctx)
		if r.Status == model.CheckWarning {
			r.Status = model.CheckCritical
		}
		return r
	}
}

// target returns the address that an http, tcp or grpc check connects to. For a published port that is the
// container's own address, which is also where this node sends the service's traffic.
func (v *resolver) target(s *serviceSpec, need network.Need, c *model.ServiceCheck) (*network.Target, error) {
	task := cmp.Or(c.TaskName, need.Task, s.owner)
	port := cmp.Or(v.of.Expand(task, c.PortLabel), need.Port)
	if c.Expose { // Steppe has no proxy listener for exposed checks; use the service's port
		port = cmp.Or(need.Port, port)
	}
	if port == "" {
		return nil, fmt.Errorf("it has no port: set port in the check or its service")
	}
	number, _ := strconv.Atoi(port)
	if need.External && number > 0 && (c.AddressMode == "" || c.AddressMode == "auto") {
		return &network.Target{Hosts: []string{s.Address}, Port: number, Errand: true}, nil
	}
	at, advertise, err := v.locate(task, port)
	switch {
	case err != nil:
		return nil, err
	case v.host != "" && at.Path == "" && !net.ParseIP(v.host).IsLoopback():
		return nil, fmt.Errorf("only a task with a network of its own can ask another host: use a command")
	case v.host != "" && at.Path != "":
		return &network.Target{Path: at.Path, Hosts: []string{v.host}, Port: at.Port}, nil
	case at.Path != "" && (c.Expose || need.Sidecar || number > 0 || at.Address == ""):
		// Without a sidecar, a service that listens only on localhost is unreachable, so its check must fail.
		reached := port == need.Port || s.Name == model.PodChecks && c.AddressMode == "alloc"
		return insideTarget(at, need.Sidecar || !reached), nil
	case at.Path != "" && v.of.Group.NamedNetwork() != "": // probe from inside: a host cannot reach its own macvlan containers
		return insideTarget(at, false), nil
	case at.Address != "" && (at.Path != "" || at.HostPort == 0 || c.AddressMode == "driver" || advertise && c.AddressMode != "host"):
		return &network.Target{Hosts: []string{at.Address}, Port: at.Port}, nil
	}
	return &network.Target{Hosts: []string{at.HostIP}, Port: at.HostPort}, nil
}

// script makes the probe that runs a command in a task.
func (v *resolver) script(task string, c *model.ServiceCheck) check.Probe {
	r, b := v.r, v.build(task)
	b.Attached, b.HostEnv = v.given.Task(task), r.deps.HostEnv
	return check.Script(func(ctx context.Context) (*plugins.ExecResult, error) {
		return r.execIn(ctx, b, append([]string{c.Command}, c.Args...), c.Timeout)
	})
}

// monitor is a running check.
type monitor struct {
	*check.Monitor
	stop context.CancelFunc
}

// runChecks starts the checks that a service's spec adds, and stops those that it drops.
func (r *Runner) runChecks(s *service) {
	states := map[string]check.State{}
	running := map[string]monitor{}
	for _, c := range s.spec.checks {
		state, known := s.Checks[c.id]
		if !known {
			state.CheckState = model.CheckState{Name: c.Name, Status: cmp.Or(c.InitialStatus, model.CheckPending), Since: time.Now().UnixNano()}
			if schedule := s.spec.schedule; schedule != nil {
				state.Output = fmt.Sprintf("as under Docker, it first runs %v after the start", schedule.Pause(&c.ServiceCheck, 0, true))
			}
			// A check that is added to a ready service starts with the service's status instead of pending. An in-place update
			// reaches all instances at once, so otherwise no instance would be ready.
			if s.ready() {
				state.Status = s.Service.Status
			}
		}
		m, runs := s.monitors[c.id]
		if !runs {
			m = r.startCheck(s, c, state)
		}
		delete(s.monitors, c.id)
		states[c.id], running[c.id] = state, m
	}
	for _, m := range s.monitors {
		m.stop()
	}
	s.Checks, s.monitors = states, running
}

func (r *Runner) startCheck(s *service, c *checkSpec, from check.State) monitor {
	ctx, stop := context.WithCancel(s.ctx)
	m := check.NewMonitor(&c.ServiceCheck, r.masked(c.probe), from)
	complained := false // only the runner's loop uses this variable
	changed := func(state check.State) {
		r.postWhile(ctx, func() {
			was := s.Checks[c.id]
			if was.Probed || state.Status != model.CheckPassing {
				r.log.Info("check changed its status", "service", s.spec.Name, "check", c.Name, "status", state.Status)
			}
			s.Checks[c.id] = state
			r.services.dirty = true
			// Only a failure of the first probe, and the recovery from it, become events. More would crowd out the
			// task's history.
			if met := c.met(state); !met && !was.Probed || met && complained {
				complained = !met
				r.addEvent(s.Owner, task.Event(model.EventService, time.Now(), "The "+s.describe(c)))
			}
		})
	}
	restart := func() {
		r.postWhile(ctx, func() {
			for _, t := range r.tasks {
				if t.owns(cmp.Or(c.TaskName, s.Owner)) && t.serves() {
					t.nonce++
					t.revive = false
					t.unhealthy = s.describe(c)
				}
			}
		})
	}
	await := r.checkStart(cmp.Or(c.TaskName, s.Owner), c.InitialDelay)
	schedule, started := s.spec.schedule, r.startedAt(cmp.Or(c.TaskName, s.Owner))
	r.wg.Go(func() {
		switch {
		case !await(ctx):
		case schedule != nil:
			m.RunAsDocker(ctx, *schedule, started, changed, restart)
		default:
			m.Run(ctx, changed, restart)
		}
	})
	return monitor{m, stop}
}

// startedAt returns when the last of a service's tasks has started.
func (r *Runner) startedAt(owner string) (at time.Time) {
	for _, t := range r.tasks {
		if t.owns(owner) {
			at = verdict.Later(at, t.status.StartedAt)
		}
	}
	return at
}

// passes reports whether a task runs, and the checks of its services pass.
func (r *Runner) passes(t *taskRun) bool {
	if r.services.stale || !t.status.Up() {
		return false
	}
	for _, spec := range r.services.specs {
		s := r.services.live[spec.ID]
		isUnmet := func(c *checkSpec) bool { return s == nil || !c.met(s.Checks[c.id]) }
		if t.owns(spec.owner) && slices.ContainsFunc(spec.checks, isUnmet) {
			return false
		}
	}
	return true
}

// markAwaiting tells the core which tasks wait for the checks of others.
func (r *Runner) markAwaiting() {
	for _, t := range r.tasks {
		list := t.task.Meta[model.MetaAwaits]
		t.awaits = list != "" && slices.ContainsFunc(r.tasks, func(other *taskRun) bool {
			return slices.Contains(strings.Split(list, ","), other.task.Name) && (other.restarting() || !r.passes(other))
		})
	}
}

// describe names a check, its status and its last output.
func (s *service) describe(c *checkSpec) string {
	verdict := "has not passed"
	if state := s.Checks[c.id]; state.Probed {
		verdict = "is " + state.Status
	}
	return fmt.Sprintf("check %q of service %q %s: %s", c.Name, s.spec.Name, verdict, cmp.Or(s.monitors[c.id].Last().Line(), "no answer yet"))
}

// checkHealth sums up the checks of all services, for judging a deployment.
func (r *Runner) checkHealth() checkHealth {
	all := &r.services
	if all.stale || all.refused {
		return checkHealth{failing: "the allocation's network is not ready"}
	}
	if closed := all.closedGates(); len(closed) > 0 {
		return checkHealth{failing: fmt.Sprintf("no controller has set the condition %q of its readiness gate", closed[0])}
	}
	var h checkHealth
	anyReady := seq.Any(maps.Values(all.live), (*service).ready)
	for _, spec := range all.specs {
		if !slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.owns(spec.owner) && t.stays() }) {
			continue
		}
		s := all.live[spec.ID]
		closed := s != nil && len(spec.checks) == 0 && !s.ready()
		h.opening = h.opening || closed && !(spec.optional && anyReady)
		if s != nil && !s.open && spec.mustOpen && spec.port != nil {
			h.closed = fmt.Sprintf("nothing listens on port %d of service %q", spec.port.Port, spec.Name)
			if s.closed != nil {
				h.closed = s.closed.Output
			}
		}
		for _, c := range spec.checks {
			if c.ignored() {
				continue
			}
			if s == nil {
				return checkHealth{failing: fmt.Sprintf("service %q is not registered: %v", spec.Name, cmp.Or(spec.err, errNotRunning))}
			}
			state := s.Checks[c.id]
			if !c.met(state) {
				return checkHealth{failing: s.describe(c)}
			}
			if since := time.Unix(0, state.Since); since.After(h.since) {
				h.since, h.newest = since, fmt.Sprintf("check %q of service %q", c.Name, spec.Name)
			}
		}
	}
	return h
}

// Checks returns the latest result of each running check.
func (r *Runner) Checks(ctx context.Context) ([]*msg.CheckResult, error) {
	if last := r.Status(); last == nil || len(last.Services) == 0 {
		return nil, nil
	}
	var out []*msg.CheckResult
	err := r.ask(ctx, func() {
		for _, spec := range r.services.specs {
			s := r.services.live[spec.ID]
			if s == nil {
				continue
			}
			if c := s.closed; c != nil && !s.open {
				out = append(out, &msg.CheckResult{
					ID: spec.ID, Check: c.Name, Group: r.Assigned().Alloc.Name, Task: spec.Task, Service: spec.Name,
					Status: c.Status, Output: c.Output, Timestamp: time.Now().Unix(),
				})
			}
			for _, c := range spec.checks {
				last := s.monitors[c.id].Last()
				out = append(out, &msg.CheckResult{
					ID: c.id, Check: c.Name, Group: r.Assigned().Alloc.Name, Task: spec.Task, Service: spec.Name, OnUpdate: c.OnUpdate,
					Status: s.Checks[c.id].Status, Output: last.Output, StatusCode: last.Code, Timestamp: last.At.Unix(),
				})
			}
		}
	})
	return out, err
}
