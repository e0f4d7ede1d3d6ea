package server_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// A fake process takes this long to do its work, and that long until its checks pass. An "ok" that comes too early falls in between.
const (
	startTime = time.Second
	checkTime = 2 * time.Second
)

// brokenCode is that of an app that crashes. The release command of droppingCode drops the rows of db, and then fails.
const (
	brokenCode   = "broken"
	droppingCode = "dropping"
)

// fakeMachine has a real session and tunnel, and pretends to run its allocations. It reads those and their variables from the leader's state.
type fakeMachine struct {
	*model.Node
	site *site

	// The site's lock guards these.
	cut       context.CancelFunc // nil while the machine is off
	boots     int
	processes map[string]*fakeProcess // by allocation
	actors    map[string]*actor       // by allocation; they take the place of processes while the site has a play
	disks     map[string]*disk        // by volume
	standbys  map[string]*disk
	restarts  map[string]uint64 // by allocation
	// pullError is its answer to a pull. While crashes is set, the processes that it starts do not work.
	pullError string
	crashes   bool
	// frozen is set while its directory of backups does not answer.
	frozen bool
	// localLimit is the room for its local copies, if that is scarce.
	localLimit int64
	// needsReboot is set until its next boot. A reboot takes bootTime.
	needsReboot bool
	bootTime    time.Duration

	ignoresCatalog bool
	// While rests is set, it reports nothing. receivedBytes counts what it was sent about allocations and the catalogue.
	rests         bool
	receivedBytes atomic.Int64
	// Its processes have anonymous volumes at these paths, and data in their layers.
	anonymous []string
	data      []apps.Data
}

// fakeProcess is one start of an allocation's task.
type fakeProcess struct {
	alloc *model.Allocation
	began time.Time
	// secret is what it has read at its start: a database's password, or an app's URL. changed is set if it was restarted for a new one.
	secret  string
	changed bool
	// reported is the last report that the servers have taken, in short.
	reported string
	restarts uint64
	crashes  bool
	disk     *disk
	membership
}

func (p *fakeProcess) works() bool {
	return time.Since(p.began) >= startTime && codeOf(p.alloc.Job) != brokenCode && !p.crashes
}

func (p *fakeProcess) passes() bool {
	return p.works() && time.Since(p.began) >= checkTime && (p.role == "" || p.ready)
}

// addMachine starts a machine. Its class and memory decide what the scheduler gives it.
func (s *site) addMachine(name, class string, memoryMB int64) {
	n := containerNode(name)
	n.NodeClass, n.NodeResources.Memory.MemoryMB = class, memoryMB
	maps.Copy(n.Attributes, map[string]string{model.AttrNetwork: "1", mesh.AttrSupported: "1", model.AttrVolumesDir: "/volumes"})
	m := &fakeMachine{
		Node: n, site: s, processes: map[string]*fakeProcess{}, disks: map[string]*disk{}, standbys: map[string]*disk{}, restarts: map[string]uint64{},
		actors: map[string]*actor{},
	}
	s.region.set(gossip.Member{ID: n.ID, Meta: gossip.Meta{Name: name}})
	s.locked(func() {
		s.machines[name] = m
		m.powerOn()
	})
	s.until(name+" answers", func() bool { return rpc.Answers(s.ctx, s.leader().rpc.Node(n.ID)) })
}

func (m *fakeMachine) powerOn() {
	s := m.site
	ctx, cancel := context.WithCancel(s.ctx)
	m.cut = cancel
	m.boots++
	m.needsReboot = false
	s.region.fail(m.ID, false)
	session := &node{Node: m.Node, c: &cluster{call: s.call}, hold: true, ignoresCatalog: m.ignoresCatalog, allocs: map[string]*model.Allocation{}}
	session.received = func(down *msg.NodeDown) {
		if down.Assign != nil || down.Catalog != nil {
			m.receivedBytes.Add(int64(down.Msgsize()))
		}
		if down.Assign != nil && down.Assign.Labels != nil {
			labelled := *m.Node
			labelled.NodePool, labelled.Meta = down.Assign.Labels.Pool, down.Assign.Labels.Meta
			_, _ = msg.NodeRegisterAt.Call(ctx, s.call, &msg.NodeRegisterRequest{Node: &labelled}) // the apply reports a failure
		}
	}
	for _, work := range []func() error{
		func() error { return session.run(ctx, make(chan struct{})) },
		func() error {
			return rpc.ServeTunnel(ctx, s.call, rpc.NodeHello{NodeID: m.ID, Secret: m.SecretID}, m.handlers())
		},
		func() error { return m.tend(ctx) },
	} {
		s.running.Go(func() {
			for ; ctx.Err() == nil; wake.Sleep(ctx, 200*time.Millisecond) {
				_ = work() // as an agent does, it tries again
			}
		})
	}
}

func (m *fakeMachine) powerOff() {
	if m.cut != nil {
		m.cut()
	}
	m.cut = nil
	clear(m.processes)
	for _, c := range m.actors {
		c.vanish()
	}
	m.site.region.fail(m.ID, true)
}

// tend starts and stops processes, and reports on them.
func (m *fakeMachine) tend(ctx context.Context) error {
	request := &msg.NodeUpdateAllocsRequest{NodeID: m.ID, SecretID: m.SecretID}
	m.site.locked(func() {
		if ctx.Err() != nil || m.rests {
			return
		}
		snap := m.site.state()
		maps.DeleteFunc(m.processes, func(id string, _ *fakeProcess) bool { return snap.Alloc(id) == nil || snap.Alloc(id).ClientTerminal() })
		for a := range snap.AllocsByNode(m.ID) {
			if update := m.follow(a); update != nil {
				request.Updates = append(request.Updates, update)
			}
		}
	})
	if len(request.Updates) == 0 {
		return nil
	}
	_, err := msg.NodeUpdateAllocs.Call(ctx, m.site.call, request)
	for retry.Transient(err) && wake.Sleep(ctx, 200*time.Millisecond) {
		_, err = msg.NodeUpdateAllocs.Call(ctx, m.site.call, request)
	}
	return err
}

// follow does what an allocation asks for, and returns a report if there is news.
func (m *fakeMachine) follow(a *model.Allocation) *model.AllocUpdate {
	switch {
	case a.ClientTerminal():
		return nil
	case m.site.play != nil:
		return m.actorOf(a.ID).act(a)
	case a.ServerTerminal():
		m.stop(a.ID)
		return taskUpdate(a, model.ClientComplete, &model.TaskState{State: model.TaskDead})
	case a.Suspended != "":
		m.stop(a.ID)
		return nil
	}
	p, secret := m.processes[a.ID], m.site.secretOf(a)
	if p == nil || secret != "" && secret != p.secret {
		p = &fakeProcess{alloc: a, began: time.Now(), secret: secret, changed: p != nil, restarts: m.restarts[a.ID], crashes: m.crashes}
		m.stop(a.ID)
		m.processes[a.ID] = p
		if apps.IsPostgres(a.Job) {
			m.startPostgres(p)
		} else if apps.RunsOnce(a.Job) && a.Namespace == model.DefaultNamespace {
			m.site.migrations[a.ID] = true
			if codeOf(a.Job) == droppingCode {
				m.site.diskOf(m.site.volume()).commit(func(rows map[string]string) { delete(rows, "app") })
			}
		}
	}
	news := fmt.Sprint(p.works(), p.passes(), time.Since(p.began) >= startTime, a.AllocModifyIndex)
	if news == p.reported && a.ClientStatus != model.ClientUnknown {
		return nil
	}
	p.alloc, p.reported = a, news
	update := p.report()
	for _, task := range update.TaskStates {
		task.AnonymousVolumes = m.anonymous
	}
	return update
}

// stop ends an allocation's process in good order.
func (m *fakeMachine) stop(allocID string) {
	if c := m.actors[allocID]; c != nil {
		c.restart("")
	}
	if p := m.processes[allocID]; p != nil && p.role == failover.Primary {
		p.disk.shutDown = true
	}
	delete(m.processes, allocID)
}

// crashEvents are those of a task that has crashed, and waits to restart.
func crashEvents(at time.Time) []*model.TaskEvent {
	return []*model.TaskEvent{
		{Type: model.EventTerminated, Time: at.UnixNano(), ExitCode: 3, DisplayMessage: "Exit Code: 3"}, {Type: model.EventRestarting, Time: at.UnixNano()},
	}
}

func taskUpdate(a *model.Allocation, status string, task *model.TaskState) *model.AllocUpdate {
	return &model.AllocUpdate{ID: a.ID, ClientStatus: status, TaskStates: map[string]*model.TaskState{apps.Units(a.Job)[0].Task.Name: task}}
}

func (p *fakeProcess) report() *model.AllocUpdate {
	a, now := p.alloc, time.Now()
	task := &model.TaskState{State: model.TaskRunning, StartedAt: p.began, Restarts: p.restarts, Warming: p.disk != nil && !p.works()}
	update, status := taskUpdate(a, model.ClientRunning, task), model.CheckPending
	switch started := now.Sub(p.began) >= startTime; {
	case started && codeOf(a.Job) == droppingCode:
		update.ClientStatus, task.State, task.FinishedAt, task.Failed = model.ClientFailed, model.TaskDead, now, true
	case started && apps.RunsOnce(a.Job):
		update.ClientStatus, task.State, task.FinishedAt = model.ClientComplete, model.TaskDead, now
	case started && !p.works():
		task.State = model.TaskPending
		task.Events = crashEvents(now)
	case p.passes():
		status = model.CheckPassing
		update.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: now, ModifyIndex: a.AllocModifyIndex}
	case p.changed:
		task.TemplateChange = &model.TemplateChange{}
	}
	for _, service := range a.Job.TaskGroups[0].EachService {
		check := &model.CheckState{Name: "ready", Status: status, Since: now.UnixNano(), Unmet: !p.passes()}
		update.Services = append(update.Services, &model.AllocService{ID: a.ID, Name: service.Name, Status: status, Checks: []*model.CheckState{check}})
	}
	return update
}

// answer handles a method by calling do under the site's lock.
func answer[Req, Resp any](s *site, srv *rpc.Server, method rpc.Method[Req, Resp], do func(*Req, *Resp)) {
	rpc.Handle(srv, method, func(_ context.Context, r *Req) (*Resp, error) {
		out := new(Resp)
		s.locked(func() { do(r, out) })
		return out, nil
	})
}

// unlessFrozen has the streams that begin while a machine is frozen hang until their callers give up.
func unlessFrozen[Stream any](m *fakeMachine, serve func(context.Context, Stream) error) func(context.Context, Stream) error {
	return func(ctx context.Context, stream Stream) error {
		var frozen bool
		m.site.locked(func() { frozen = m.frozen })
		if frozen {
			<-ctx.Done()
			return ctx.Err()
		}
		return serve(ctx, stream)
	}
}

func (m *fakeMachine) handlers() *rpc.Server {
	s, srv := m.site, rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	rpc.HandleStream(srv, msg.ClientExec, m.exec)
	rpc.HandleStream(srv, msg.ClientDatabaseWatch, m.watchServer)
	rpc.Handle(srv, msg.ClientDatabaseOrder, m.orderServer)
	rpc.HandleStream(srv, msg.ClientCopy, m.copy)
	rpc.HandleStream(srv, msg.ClientBackupDir, unlessFrozen(m, backups.ServeDirectory))
	answer(s, srv, msg.ClientPullAhead, func(_ *msg.PullAheadRequest, out *msg.PullAheadResponse) { out.Error = m.pullError })
	answer(s, srv, msg.ClientWritten, func(_ *msg.LayersRequest, out *apps.Written) {
		for id, p := range m.processes {
			job := p.alloc.Job
			out.Layers = append(out.Layers, &apps.Layer{
				JobID: job.ID, JobIndex: job.CreateIndex, AllocID: id, Task: apps.Units(job)[0].Task.Name, Data: m.data,
			})
		}
	})
	answer(s, srv, msg.ClientStats, func(_ *msg.NodeStatsRequest, out *msg.HostStatsResponse) { out.Stats = &msg.HostStats{} })
	answer(s, srv, msg.ClientAllocRestart, func(r *msg.AllocRestartRequest, _ *msg.WriteMeta) {
		m.restarts[r.AllocID]++
		m.stop(r.AllocID)
	})
	answer(s, srv, msg.ClientSuspension, func(r *msg.SuspensionRequest, _ *msg.BoolResponse) {
		for _, id := range r.AllocIDs {
			m.stop(id)
		}
	})
	answer(s, srv, msg.ClientVolume, func(r *msg.ClientVolumeRequest, out *msg.VolumeResponse) {
		out.Volume = &r.Volume
		out.Volume.HostPath = cmp.Or(r.Volume.HostPath, r.Volume.PathIn("/volumes"))
		if r.Delete {
			delete(m.disks, r.Volume.ID)
		}
	})
	answer(s, srv, msg.AgentUpkeep, func(r *msg.UpkeepRequest, out *msg.UpkeepStatus) {
		out.Boot, out.RebootRequired = fmt.Sprint(m.boots), m.needsReboot
		if r.Op == msg.UpkeepReboot && r.Boot == out.Boot {
			s.later(time.Millisecond, func() { // before a new leader can repeat the order
				if m.cut != nil && r.Boot == fmt.Sprint(m.boots) {
					m.powerOff()
					if m.bootTime == 0 {
						m.powerOn()
					} else {
						s.later(m.bootTime, m.powerOn)
					}
				}
			})
		}
	})
	return srv
}
