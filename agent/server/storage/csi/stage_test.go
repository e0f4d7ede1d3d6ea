package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
)

const plugin = "disks"

var nodeNames = []string{"a", "b", "c"}

// stage is a cluster on virtual time with the real scheduler and leader. The test plays its nodes and the storage
// system, which has one volume.
type stage struct {
	*memlog.Log
	t    *testing.T
	h    *Handlers
	view *fleet.View
	// resign ends the leader's term.
	resign func()

	mu       sync.Mutex
	attached map[string]bool              // by node
	mounts   map[string]*model.Allocation // by allocation
	off      map[string]bool              // nodes that answer nothing
	broken   map[string]bool              // methods that fail
	created  *model.CSIVolume
	grown    []string
	// disks, if set, has for each node the snapshots and volumes that only its controller knows.
	disks map[string][]string
}

// plainSecrets seals by moving the one secret of a volume.
type plainSecrets struct{}

func (plainSecrets) SealVolume(_ context.Context, v model.CSIVolume) (model.CSIVolume, error) {
	if len(v.Secrets) > 0 {
		v.SealedSecrets = v.Secrets["key"]
	}
	v.Secrets = nil
	return v, nil
}

func (plainSecrets) OpenVolume(_ context.Context, v model.CSIVolume) (*model.CSIVolume, error) {
	if v.SealedSecrets != "" {
		v.Secrets = map[string]string{"key": v.SealedSecrets}
	}
	v.SealedSecrets = ""
	return &v, nil
}

func (plainSecrets) Open(_ context.Context, v *model.SealedVariable) (*model.Variable, error) {
	return &model.Variable{Items: map[string]string{"key": string(v.Data)}}, nil
}

func play(t *testing.T, scene func(s *stage)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{
			Log: memlog.New(), t: t,
			attached: map[string]bool{}, mounts: map[string]*model.Allocation{}, off: map[string]bool{}, broken: map[string]bool{},
		}
		s.Log.Now = time.Now
		s.view = fleet.New(s.Store)
		defer s.view.Close()
		servers := map[string]rpc.Caller{}
		for _, name := range nodeNames {
			s.register(name, nil)
			servers[name] = s.nodeServer(name)
		}
		s.Must(&fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: "production"}})
		s.h = New(Config{
			Store: s.Store, Host: s.Log, Secrets: plainSecrets{}, Node: func(id string) rpc.Caller { return servers[id] },
			Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		})
		s.elect()
		defer func() { s.resign() }()
		scene(s)
	})
}

func (s *stage) elect() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { loop.RunTasks(ctx, s.h.cfg.Store, s.h.cfg.Logger, s.h.LeaderTask()) })
	s.resign = func() {
		cancel()
		wg.Wait()
	}
}

// register makes a node ready, with a monolith in the zone of its own name.
func (s *stage) register(name string, change func(*model.Node)) {
	info := &model.CSIInfo{
		PluginID: plugin, AllocID: "plugin", Healthy: true,
		NodeInfo: &model.CSINodeInfo{ID: name, AccessibleTopology: &model.CSITopology{Segments: map[string]string{"zone": name}}},
		ControllerInfo: &model.CSIControllerInfo{
			SupportsCreateDelete: true, SupportsAttachDetach: true, SupportsExpand: true, SupportsClone: true, SupportsListSnapshots: true,
			SupportsCreateDeleteSnapshot: true,
		},
	}
	n := &model.Node{
		ID: name, SecretID: name, Name: name, Datacenter: "dc1", NodePool: model.DefaultNodePool, Status: model.NodeStatusReady, ComputedClass: name,
		Attributes:     model.ReleaseAttributes(),
		Drivers:        map[string]*model.DriverInfo{"mock_driver": {Detected: true, Healthy: true}},
		CSINodePlugins: map[string]*model.CSIInfo{plugin: info}, CSIControllerPlugins: map[string]*model.CSIInfo{plugin: info},
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 100_000}, Memory: model.NodeMemoryResources{MemoryMB: 100_000},
			Disk: model.NodeDiskResources{DiskMB: 1 << 20},
		},
	}
	if change != nil {
		change(n)
	}
	s.Must(&fsm.RegisterNode{Node: n})
}

func (s *stage) nodeServer(name string) rpc.Caller {
	srv := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	serve := func(m nodeMethod, do func(r *msg.ClientCSIRequest, out *msg.ClientCSIResponse) error) {
		rpc.Handle(srv, m, func(_ context.Context, r *msg.ClientCSIRequest) (*msg.ClientCSIResponse, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.off[name] || s.broken[m.Name] {
				return nil, errors.New(m.Name + " fails")
			}
			out := &msg.ClientCSIResponse{}
			return out, do(r, out)
		})
	}
	nothing := func(*msg.ClientCSIRequest, *msg.ClientCSIResponse) error { return nil }
	serve(msg.ClientCSIValidate, nothing)
	serve(msg.ClientCSIDelete, nothing)
	serve(msg.ClientCSICreate, func(r *msg.ClientCSIRequest, out *msg.ClientCSIResponse) error {
		if source := cmp.Or(r.Volume.CloneID, r.Volume.SnapshotID); s.disks != nil && source != "" && !slices.Contains(s.disks[name], source) {
			return model.Errorf(model.CodeNotFound, "%s is not on node %s", source, name)
		}
		s.created = new(*r.Volume)
		out.Volume = &model.CSIVolume{ExternalID: "ext-" + r.Volume.ID, Capacity: r.Volume.RequestedCapacityMin, Topologies: requiredTopologies(r.Volume)}
		return nil
	})
	serve(msg.ClientCSISnapshots, func(_ *msg.ClientCSIRequest, out *msg.ClientCSIResponse) error {
		out.Snapshots = []*model.CSISnapshot{{ID: "of-data", ExternalSourceVolumeID: "ext-data"}, {ID: "of-own", ExternalSourceVolumeID: "ext-own"}}
		if s.disks != nil {
			out.Snapshots = seq.Map(s.disks[name], func(id string) *model.CSISnapshot { return &model.CSISnapshot{ID: id} })
		}
		return nil
	})
	serve(msg.ClientCSIDeleteSnapshot, func(r *msg.ClientCSIRequest, _ *msg.ClientCSIResponse) error {
		if s.disks != nil {
			s.disks[name] = slices.DeleteFunc(s.disks[name], func(id string) bool { return id == r.Snapshot.ID })
		}
		return nil
	})
	serve(msg.ClientCSIExpand, func(r *msg.ClientCSIRequest, out *msg.ClientCSIResponse) error {
		out.Volume = &model.CSIVolume{Capacity: r.Volume.RequestedCapacityMin, GrowsOnNode: true}
		return nil
	})
	serve(msg.ClientCSIGrow, func(*msg.ClientCSIRequest, *msg.ClientCSIResponse) error {
		s.grown = append(s.grown, name)
		return nil
	})
	serve(msg.ClientCSIAttach, func(r *msg.ClientCSIRequest, out *msg.ClientCSIResponse) error {
		s.attached[r.Attachment.ExternalNodeID] = true
		if !model.SpansNodes(r.Attachment.AccessMode) && len(s.attached) > 1 {
			s.t.Errorf("attached to %v", s.attached)
		}
		out.PublishContext = map[string]string{"node": r.Attachment.ExternalNodeID}
		return nil
	})
	serve(msg.ClientCSIDetach, func(r *msg.ClientCSIRequest, _ *msg.ClientCSIResponse) error {
		if s.mounted(r.Attachment.NodeID, false) {
			s.t.Errorf("detached from %s while it is mounted there", r.Attachment.NodeID)
		}
		delete(s.attached, r.Attachment.ExternalNodeID)
		return nil
	})
	serve(msg.ClientCSIRelease, func(r *msg.ClientCSIRequest, _ *msg.ClientCSIResponse) error {
		if s.mounted(name, r.WritersOnly) {
			return errors.New("still mounted")
		}
		return nil
	})
	return srv.Caller()
}

func (s *stage) mounted(node string, writersOnly bool) bool {
	for _, a := range s.mounts {
		if a.NodeID == node && (!writersOnly || !a.Volumes[0].ReadOnly) {
			return true
		}
	}
	return false
}

func (s *stage) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func volume(modes ...string) model.CSIVolume {
	v := model.CSIVolume{ID: "data", PluginID: plugin, RequestedCapacityMin: 1 << 20}
	for _, mode := range modes {
		v.RequestedCapabilities = append(v.RequestedCapabilities, &model.CSIVolumeCapability{AccessMode: mode, AttachmentMode: model.AttachFileSystem})
	}
	return v
}

func (s *stage) create(v model.CSIVolume) {
	s.t.Helper()
	if _, err := s.h.create(s.t.Context(), &msg.CSIVolumeRequest{Volume: v}); err != nil {
		s.t.Fatal(err)
	}
}

// run registers a job whose group uses the volume "data", on the given node or with "" on any.
func (s *stage) run(id, node string, change func(*model.TaskGroup, *model.VolumeRequest)) {
	j := model.NewJob(model.JobTypeService)
	j.ID = id
	j.Name = id
	j.Datacenters = []string{"*"}
	g := model.NewTaskGroup(j)
	g.Name = "g"
	g.Update.MaxParallel = 0
	g.Volumes = map[string]*model.VolumeRequest{"v": {Type: model.VolumeTypeCSI, Source: "data"}}
	if node != "" {
		g.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: node}}
	}
	task := model.NewTask(g)
	task.Name = "t"
	task.Driver = "mock_driver"
	g.Tasks = append(g.Tasks, task)
	if change != nil {
		change(g, g.Volumes["v"])
	}
	j.TaskGroups = append(j.TaskGroups, g)
	s.Must(&fsm.RegisterJob{Job: j})
}

func (s *stage) stop(id string) {
	s.Must(&fsm.DeregisterJob{Namespace: model.DefaultNamespace, ID: id})
}

func fenced(g *model.TaskGroup, _ *model.VolumeRequest) {
	g.Disconnect = model.NewDisconnectStrategy()
	g.Disconnect.StopOnClientAfter = 30 * time.Second
}

// evaluate has the scheduler decide on a job, and returns what it says of instances that it could not place.
func (s *stage) evaluate(j *model.Job) (unplaced string) {
	key := model.NamespacedID{Namespace: j.Namespace, ID: j.ID}
	e := proposal.Eval(proposal.ID(j.ID, fmt.Sprint(s.Store.Snapshot().Index())), model.TriggerJobRegister, key, j, time.Now())
	s.Must(&fsm.UpsertEvals{Evals: []*model.Evaluation{e}})
	basis, err := s.view.At(s.t.Context(), s.Store.Snapshot().Index())
	if err != nil {
		s.t.Fatal(err)
	}
	e = s.Store.Snapshot().Eval(e.ID)
	s.Must(&fsm.ApplyPlan{Plan: sched.Process(basis, e, basis.Env(e, time.Now())).Plan})
	if m := s.Store.Snapshot().Eval(e.ID).FailedTGAllocs["g"]; m != nil {
		return fmt.Sprint(m.ConstraintFiltered, m.Remedies)
	}
	return ""
}

// work has the nodes that are on mount what they are granted, and end what is stopped or lost. It returns what
// allocations wait for.
func (s *stage) work() (waiting string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	snap := s.Store.Snapshot()
	for a := range snap.Allocs(state.Range{}) {
		switch {
		case s.off[a.NodeID]:
		case a.Terminal():
			delete(s.mounts, a.ID)
			if !a.ClientTerminal() {
				s.Must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: a.ID, ClientStatus: model.ClientComplete}}})
			}
		case s.mounts[a.ID] == nil:
			waiting += s.mount(snap, a)
		}
	}
	return waiting
}

func (s *stage) mount(snap *state.Snapshot, a *model.Allocation) (waiting string) {
	c := a.Volumes[0]
	out, err := judge(snap, a, c)
	if err != nil {
		s.t.Fatal(err)
	}
	if out.Volume == nil {
		return out.Waiting
	}
	if !s.attached[a.NodeID] || out.Attachment.PublishContext["node"] != a.NodeID {
		s.t.Errorf("node %s is granted a volume that is not attached to it", a.NodeID)
	}
	for _, other := range s.mounts {
		switch {
		case !other.Volumes[0].Excludes(c):
		case other.NodeID == a.NodeID:
			return "" // a node orders its own writers
		default:
			s.t.Errorf("two writers, on %s and %s", other.NodeID, a.NodeID)
		}
	}
	s.mounts[a.ID] = a
	s.Must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: a.ID, ClientStatus: model.ClientRunning}}})
	return ""
}

// pass lets time go by, with some rounds of the scheduler and the nodes. It returns what holds up the jobs at the end.
func (s *stage) pass(d time.Duration) (why string) {
	const rounds = 4
	for range rounds {
		why = ""
		for _, j := range slices.Collect(s.Store.Snapshot().Jobs(state.Range{})) {
			why += s.evaluate(j)
		}
		time.Sleep(d / rounds)
		synctest.Wait()
		why += s.work()
		synctest.Wait()
	}
	return why
}

// powerOff ends a node's tasks without a word, and has the servers notice.
func (s *stage) powerOff(node string) {
	s.locked(func() {
		s.off[node] = true
		for id, a := range s.mounts {
			if a.NodeID == node {
				delete(s.mounts, id)
			}
		}
	})
	s.markDown(node)
}

func (s *stage) markDown(node string) {
	s.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: node, Status: model.NodeStatusDown}}})
}

func (s *stage) powerOn(node string) {
	s.locked(func() { delete(s.off, node) })
	s.register(node, nil)
}

// users returns the nodes that have the volume mounted, once for each allocation.
func (s *stage) users() (nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.mounts {
		nodes = append(nodes, a.NodeID)
	}
	slices.Sort(nodes)
	return nodes
}

func (s *stage) want(when string, nodes ...string) {
	s.t.Helper()
	if got := s.users(); !slices.Equal(got, nodes) {
		s.t.Fatalf("%s: mounted on %v, want %v (%s)", when, got, nodes, s.pass(time.Second))
	}
}
