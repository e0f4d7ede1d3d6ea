package alloc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// attachPause is the delay between attempts to change the network of a running allocation.
const attachPause = 2 * time.Second

var errNotRunning = errors.New("its task does not run")

// worstFirst orders the statuses of checks.
var worstFirst = []string{model.CheckCritical, model.CheckPending, model.CheckWarning, model.CheckPassing}

// services is the state of an allocation's services. Only the runner's loop touches it.
//
//	blocks ─(networks attached)─► specs ─(tasks serve)─► live ─(checks)─► reported
type services struct {
	assigned *msg.AssignedAlloc
	used     bool           // the allocation has or had services, checks or ports
	needs    network.Wishes // the ports that the current assignment's services need

	given     *attach.Result // nil until the networks are attached
	attached  network.Wishes // the value of needs at the last attach
	attaching bool           // the networks are being changed
	refused   bool           // the last change of the networks failed

	specs []*serviceSpec
	stale bool            // specs have to be resolved again
	told  map[string]bool // problems that have been reported as task events

	live     map[string]*service // by registration id
	dirty    bool                // the live map has changed, so the reported list must be rebuilt
	reported []*model.AllocService
	// leaving are services that are no longer reported, but that other nodes may still send connections to.
	leaving []*service
}

// service is a registered instance of a service. After the agent restarts, its spec is nil until the networks are
// attached again, and it is reported as it was saved.
type service struct {
	db.ServiceRecord
	spec        *serviceSpec
	ctx         context.Context // ends when it is deregistered
	stop        context.CancelFunc
	stopProbing context.CancelFunc // nil until its port is probed
	monitors    map[string]monitor // by check id
	open        bool               // something listens on its port, or there is no need to wait for that
	withdrawing bool
	closed      *model.CheckState // reports a port that must open and has not within openPatience, or that has closed again
	silent      *model.CheckState // reports a closed port that does not keep connections away
}

func (s *service) ready() bool { return s.Service != nil && check.Ready(s.Service.Status) }

// owns reports whether this task is the one named owner, and so runs that owner's services. An empty owner matches every main task.
func (t *coreTask) owns(owner string) bool {
	return t.task.Name == owner || owner == "" && t.role == roleMain
}

// serves reports whether the task is running and is not about to stop or restart.
func (t *coreTask) serves() bool {
	return t.status.Phase == task.Running && !t.status.StopSeen && !t.restarting()
}

// stays reports whether the task must be running for its allocation to be healthy.
func (t *coreTask) stays() bool {
	return t.role.sidecar() || t.role == roleMain && !t.status.Succeeded()
}

// serving reports whether the services of the task named owner ("" for the main tasks) should be registered now.
func (c *Core) serving(o Order, owner string) bool {
	some := false
	for _, t := range c.tasks {
		if t.owns(owner) && (!t.status.Succeeded() || t.status.StopSeen) {
			some = true
			if !t.serves() {
				return false
			}
		}
	}
	return some && !o.stop() && !o.Hard
}

// postWhile runs f on the loop, unless ctx has ended by then.
func (r *Runner) postWhile(ctx context.Context, f func()) {
	r.post(event{task: -1, apply: func() {
		if ctx.Err() == nil {
			f()
		}
	}})
}

// restoreServices restores the registrations that were saved before the agent restarted.
func (r *Runner) restoreServices() {
	for _, t := range r.tasks {
		for _, rec := range t.recorder.record.Services {
			if rec.Leaving {
				r.services.leaving = append(r.services.leaving, &service{ServiceRecord: rec})
				r.services.used = true
			} else {
				r.addService(rec.Service.ID, rec)
			}
		}
	}
}

func (r *Runner) addService(id string, rec db.ServiceRecord) *service {
	all := &r.services
	s := &service{ServiceRecord: rec}
	s.ctx, s.stop = context.WithCancel(r.ctx)
	seq.Put(&all.live, id, s)
	all.used = true
	all.dirty = true
	return s
}

// syncServices registers and deregisters services to match the job and the state of its tasks. It reports whether
// the servers need a new report.
func (r *Runner) syncServices(o Order) bool {
	all := &r.services
	if all.assigned != o.Assigned {
		of := r.attachRequest(buildOf(o.Assigned))
		all.assigned = o.Assigned
		all.needs = network.WishesOf(of)
		all.used = all.used || of.HasServices() || of.Group.ChecksImages() || len(all.needs.Ports) > 0
		all.stale = true
	}
	if !all.used {
		return false
	}
	told := len(all.told)
	if all.stale && !o.stop() {
		r.resolveServices()
	}
	for id, s := range all.live {
		if !r.core.serving(o, s.Owner) {
			r.dropService(id)
		}
	}
	for _, spec := range all.specs {
		if s := all.live[spec.ID]; spec.err == nil && (s == nil || s.spec != spec) && r.core.serving(o, spec.owner) {
			r.runService(s, spec)
		}
	}
	changed := all.dirty && r.publishServices() || len(all.told) > told
	r.markRouted(o)
	r.core.seeChecks(r.checkHealth())
	return changed
}

// resolveServices rebuilds the specs, once the networks have the ports that the service blocks need.
func (r *Runner) resolveServices() {
	all := &r.services
	if all.given == nil || !reflect.DeepEqual(all.needs, all.attached) {
		if !all.attaching && slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.status.Up() }) {
			r.attachServices()
		}
		if all.given == nil || !all.refused {
			return
		}
	} else {
		all.refused = false
	}
	v := r.resolver(r.attachRequest(buildOf(all.assigned)), all.given)
	all.specs = nil
	all.stale = false
	r.core.checks = checkHealth{}
	for in, block := range v.of.Services() {
		all.specs = append(all.specs, v.service(in, block))
	}
	all.specs = append(all.specs, v.imageServices()...)
	steer(all.specs)
	r.core.allowance = 0
	for _, spec := range all.specs {
		r.core.allowance += spec.timeToFail
		if spec.err != nil {
			r.addEventOnce(spec.owner, fmt.Sprintf("Service %q is not registered: %v", spec.Name, spec.err))
			continue
		}
		for _, c := range spec.checks {
			if c.err != nil {
				r.addEventOnce(spec.owner, fmt.Sprintf("Check %q of service %q cannot pass: %v", c.Name, spec.Name, c.err))
			}
		}
	}
	for id := range all.live {
		if !slices.ContainsFunc(all.specs, func(s *serviceSpec) bool { return s.ID == id && s.err == nil }) {
			r.dropService(id)
		}
	}
}

// attachServices changes the networks of a running allocation in the background. If that fails, they stay as they
// are and it is tried again.
func (r *Runner) attachServices() {
	all, b := &r.services, buildOf(r.services.assigned)
	all.attaching = true
	r.wg.Go(func() {
		err := r.reattach(b)
		if err != nil {
			r.postWhile(r.ctx, func() {
				if !all.refused {
					r.addEvent("", task.Event(model.EventService, time.Now(), fmt.Sprintf("The network is not as the services need it, trying again: %v", err)))
					r.report(false)
				}
				all.refused = true
			})
			select {
			case <-time.After(attachPause):
			case <-r.quit:
			}
		}
		r.postWhile(r.ctx, func() { all.attaching, all.stale = false, true })
	})
}

// addEventOnce adds a task event about a problem with a service, unless the same problem has been reported before.
func (r *Runner) addEventOnce(owner, text string) {
	all := &r.services
	if all.told[text] {
		return
	}
	seq.Put(&all.told, text, true)
	r.addEvent(owner, task.Event(model.EventService, time.Now(), text))
}

// addEvent adds an event to the history of the task named owner or, if that is empty, of the first main task.
func (r *Runner) addEvent(owner string, e *model.TaskEvent) {
	t := r.tasks[max(0, slices.IndexFunc(r.tasks, func(t *taskRun) bool { return t.owns(owner) }))]
	t.note(e)
	r.persist(r.ctx, t)
}

// runService registers a service if s is nil, and otherwise updates its spec.
func (r *Runner) runService(s *service, spec *serviceSpec) {
	if s == nil {
		s = r.addService(spec.ID, db.ServiceRecord{})
	}
	s.open = s.ready() || spec.port == nil
	s.spec = spec
	s.Owner = spec.owner
	r.services.dirty = true
	r.runChecks(s)
	r.probePort(s)
}

func (r *Runner) dropService(id string) {
	all := &r.services
	s := all.live[id]
	s.stop()
	delete(all.live, id)
	all.dirty = true
	if s.WasReady && r.deps.Withdrawn != nil {
		s.Leaving = true
		all.leaving = append(all.leaving, s)
	}
}

// render returns the service with its current status, for a report. startup has a check for each of its tasks that is not warm yet.
func (s *service) render(startup []*model.CheckState) *model.AllocService {
	out := s.spec.AllocService
	out.Status = model.CheckPassing
	if s.awaitsPort() {
		out.Status = model.CheckPending
	}
	if len(startup) > 0 && !s.spec.unready {
		out.Status, out.Checks = model.CheckPending, startup
	}
	for _, c := range s.spec.checks {
		state := s.Checks[c.id].CheckState
		state.Unmet, state.Ignored = !c.met(s.Checks[c.id]), c.ignored()
		out.Checks = append(out.Checks, &state)
		if slices.Index(worstFirst, state.Status) < slices.Index(worstFirst, out.Status) {
			out.Status = state.Status
		}
	}
	if s.awaitsPort() && s.closed != nil {
		out.Checks = append(out.Checks, s.closed)
	} else if s.silent != nil {
		out.Checks = append(out.Checks, s.silent)
	}
	out.Route.Weight = cmp.Or(s.spec.weights.Passing, 1)
	if out.Status == model.CheckWarning {
		out.Route.Weight = cmp.Or(s.spec.weights.Warning, 1)
	}
	return &out
}

// publishServices rebuilds the list of services for reports, and saves it for the next run of the agent. It
// reports whether the list has changed.
func (r *Runner) publishServices() bool {
	all, before := &r.services, r.services.reported
	all.reported, all.dirty = nil, false
	var records []db.ServiceRecord
	probes := all.probeStatus()
	if len(r.startupChecks("")) > 0 {
		probes = model.CheckPending
	}
	for _, id := range seq.SortedKeys(all.live) {
		s := all.live[id]
		if s.spec != nil {
			// An update in place can add a check to all instances at once, which must not make them all unready.
			staysReady := s.ready() && !s.spec.Bound && probes == model.CheckPending
			s.Service = s.render(r.startupChecks(s.Owner))
			if s.spec.probed && !staysReady && !s.awaitsPort() {
				s.Service.Status = probes
			}
			if r.database != nil && r.database.writes != nil {
				s.Service.Checks = append(s.Service.Checks, r.database.writes)
			}
		}
		s.WasReady = s.WasReady || s.ready() && !model.IsPodChecks(s.Service.Name) && s.Service.Name != model.ImageChecks
		rec := s.ServiceRecord
		rec.Checks = maps.Clone(rec.Checks)
		all.reported, records = append(all.reported, s.Service), append(records, rec)
	}
	for _, s := range all.leaving { // saved too, so that a restarted agent also waits for their requests to finish
		rec := s.ServiceRecord
		rec.Checks = nil
		records = append(records, rec)
	}
	// The write begins at once, and the report does not wait for the disk.
	_, err := r.tasks[0].recorder.change(r.ctx, r.deps.DB, r.id, func(rec *db.TaskRecord) { rec.Services = records })
	if err != nil && r.ctx.Err() == nil {
		r.log.Error("cannot keep the state of services", "error", err)
	}
	return !reflect.DeepEqual(before, all.reported)
}

// markRouted tells the core which tasks may still get new connections. While a service is being deregistered, all
// tasks count, because the one that serves it may depend on the others.
func (r *Runner) markRouted(o Order) {
	all := &r.services
	all.leaving = slices.DeleteFunc(all.leaving, func(s *service) bool {
		return r.core.skipsDrain(o) || !slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.owns(s.Owner) && t.status.Up() })
	})
	live := slices.Collect(maps.Values(all.live))
	for _, t := range r.tasks {
		t.routed = len(all.leaving) > 0 || slices.ContainsFunc(live, func(s *service) bool { return s.WasReady && t.owns(s.Owner) })
	}
}

// withdraw waits in the background until other nodes have stopped routing to the services that the last report
// removed.
func (r *Runner) withdraw() {
	all := &r.services
	var batch []*service
	var ids []string
	for _, s := range all.leaving {
		if !s.withdrawing {
			s.withdrawing = true
			batch = append(batch, s)
			ids = append(ids, s.Service.ID)
		}
	}
	if len(batch) == 0 {
		return
	}
	r.wg.Go(func() {
		r.deps.Withdrawn(r.ctx, r.id, ids)
		r.postWhile(r.ctx, func() {
			all.leaving = slices.DeleteFunc(all.leaving, func(s *service) bool { return slices.Contains(batch, s) })
			all.dirty = true
		})
	})
}

// ReportServices sends a new report for every allocation with services, in case the servers have dropped their
// registrations.
func (s *Set) ReportServices() {
	for _, r := range s.All() {
		if (attach.Alloc{Alloc: r.Assigned().Alloc, Group: groupOf(r.Assigned())}).HasServices() && r.Status() != nil {
			r.post(event{task: -1, apply: func() { r.report(true) }})
		}
	}
}
