// Package written finds the files that an app's containers have written outside of their volumes, and passes them from the node
// that keeps them to a starting task or to a user. The state has nothing of them but an attribute of each such node.
package written

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	// These bound the wait for a node: for its list, for its count of a whole folder, and for that count before an empty volume.
	listTime, countTime, patientTime = 2 * time.Second, 10 * time.Second, time.Minute
	nodesAtOnce                      = 32
)

// Handlers answers the calls of this package.
type Handlers struct {
	Store *state.Store
	Node  func(id string) rpc.Caller
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.AppWritten, h.ofApp)
	rpc.HandleStream(srv, msg.AppWrittenExport, h.export)
	rpc.Handle(srv, msg.WrittenFind, h.find)
	rpc.Handle(srv, msg.WrittenInherit, h.inherit)
	rpc.HandleStream(srv, msg.WrittenFetch, h.fetch)
	rpc.Handle(srv, msg.WrittenOrphans, h.orphans)
}

func (h *Handlers) ofApp(ctx context.Context, r *msg.IDQuery) (*apps.Written, error) {
	snap := h.Store.Snapshot()
	app, err := snap.FindTarget(r.RequestNamespace(), r.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		app, err = apps.Find(slices.Values(snap.WaitingJobs(r.RequestNamespace())), r.ID)
	}
	if err != nil {
		return nil, err
	}
	return h.List(ctx, snap, app.Jobs...), nil
}

// List asks the nodes for the layers of some jobs of one namespace.
func (h *Handlers) List(ctx context.Context, snap *state.Snapshot, jobs ...*model.Job) *apps.Written {
	out, _ := h.askFor(ctx, snap, jobs, "", listTime)
	return out
}

// OnNodesOf asks the nodes of some allocations of one namespace for the layers of their jobs. It returns the error of a node that
// should have answered.
func (h *Handlers) OnNodesOf(ctx context.Context, snap *state.Snapshot, allocs []*model.Allocation) (*apps.Written, error) {
	var jobs []*model.Job
	var nodes []*model.Node
	for _, a := range allocs {
		if n := snap.Node(a.NodeID); n != nil {
			seq.AddOnce(&nodes, n)
			seq.AddOnce(&jobs, a.Job)
		}
	}
	if len(nodes) == 0 {
		return &apps.Written{}, nil
	}
	return h.ask(ctx, snap, nodes, requestFor(snap, "", jobs...), countTime)
}

// askFor is List, with the Path of msg.LayersRequest. It also returns the error of a node that should have answered.
func (h *Handlers) askFor(ctx context.Context, snap *state.Snapshot, jobs []*model.Job, path string, limit time.Duration) (*apps.Written, error) {
	return h.ask(ctx, snap, nodesOf(snap, jobs), requestFor(snap, path, jobs...), limit)
}

func (h *Handlers) ask(ctx context.Context, snap *state.Snapshot, nodes []*model.Node, q msg.LayersRequest, limit time.Duration) (*apps.Written, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out := &apps.Written{Layers: []*apps.Layer{}}
	var mu sync.Mutex
	var asking errgroup.Group
	asking.SetLimit(nodesAtOnce)
	for _, n := range nodes {
		asking.Go(func() error {
			layers, err := h.askNode(ctx, n, q)
			mu.Lock()
			defer mu.Unlock()
			out.Layers = append(out.Layers, seq.Select(layers, func(l *apps.Layer) bool { return belongs(snap, q.Namespace, l) })...)
			if err != nil {
				out.Silent = append(out.Silent, n.Name)
			}
			isGone := n.Status == model.NodeStatusDown || n.Status == model.NodeStatusDisconnected
			if err == nil || isGone {
				return nil
			}
			return model.Errorf(model.CodeUnavailable, "node %s: %v", n.Name, err)
		})
	}
	err := asking.Wait()
	slices.Sort(out.Silent)
	slices.SortFunc(out.Layers, func(a, b *apps.Layer) int {
		return cmp.Or(cmp.Compare(b.StartTime, a.StartTime), cmp.Compare(b.EndTime, a.EndTime))
	})
	return out, err
}

func (h *Handlers) askNode(ctx context.Context, n *model.Node, q msg.LayersRequest) ([]*apps.Layer, error) {
	if n.Status != model.NodeStatusReady {
		return nil, model.Errorf(model.CodeUnavailable, "it is %s", n.Status)
	}
	q.NodeID = n.ID
	answer, err := msg.ClientWritten.Call(ctx, h.Node(n.ID), &q)
	if err != nil {
		return nil, err
	}
	for _, l := range answer.Layers {
		l.NodeID, l.NodeName = n.ID, n.Name
	}
	return answer.Layers, nil
}

func requestFor(snap *state.Snapshot, path string, jobs ...*model.Job) msg.LayersRequest {
	namespace := jobs[0].Namespace
	return msg.LayersRequest{
		Namespace: namespace, NamespaceID: snap.NamespaceID(namespace), Path: path,
		Jobs: seq.Map(jobs, func(job *model.Job) string { return job.ID }),
	}
}

// announceTime is how long after an instance's end its node may not have announced its files yet.
const announceTime = time.Minute

// nodesOf returns the nodes that have announced files of some jobs, and those that run or have just run their containers.
func nodesOf(snap *state.Snapshot, jobs []*model.Job) []*model.Node {
	active := map[string]bool{}
	var keys []string
	for _, job := range jobs {
		keys = append(keys, apps.WrittenKey(job.Namespace, job.ID))
		for a := range snap.AllocsByJob(job.Namespace, job.ID) {
			isRecent := !a.ClientTerminal() || a.ClientStatus == model.ClientLost || time.Since(time.Unix(0, a.ModifyTime)) < announceTime
			active[a.NodeID] = active[a.NodeID] || isRecent && apps.KeepsWrittenFiles(a)
		}
	}
	return slices.Collect(seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool {
		announced := n.Attributes[apps.AttrWritten]
		return active[n.ID] || announced != "" && slices.ContainsFunc(keys, func(key string) bool { return strings.Contains(announced, key) })
	}))
}
