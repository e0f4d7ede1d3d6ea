// Package events streams what changes in the state, as the API shows it.
//
// Contract and invariants:
//
//   - A subscription with index 0 starts with all retained changes, and any other with the changes after its
//     index. New changes follow as they are committed, in order and without gaps. If changes after the index
//     are no longer retained, the first message is {"MissedAfter":INDEX}.
//   - A consumer that is too slow for the change feed gets an error, and may subscribe again from the last index
//     that it saw. It never blocks the server.
//   - Events carry the whole thing that changed; allocations come without their
//     job, which has events of its own. With NoPayload, they only name it.
//   - An empty batch is a heartbeat: one comes at once, and one every
//     HeartbeatInterval in which nothing else was sent.
//
// Example:
//
//	events.New(events.Config{Store: store}).Register(server)
package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// HeartbeatInterval is the time between heartbeats on an idle stream. Proxies close connections that are
	// silent for longer.
	HeartbeatInterval = 30 * time.Second
	// viewerHeartbeat replaces HeartbeatInterval on a stream without payloads, so that a viewer soon notices a dead connection.
	viewerHeartbeat = 5 * time.Second
	// maxBatch bounds the events of one message: 256 allocations are about a
	// megabyte.
	maxBatch = 256
	// maxTopics bounds a subscription's topics and keys together.
	maxTopics = 1024
	// catchUp is how long a subscription waits for this server to reach its starting index.
	catchUp = 5 * time.Second
)

// tables lists the state tables whose changes produce events.
var tables = []state.Table{
	state.TableJobs, state.TableAllocs, state.TableEvals, state.TableNodes, state.TableDeployments, state.TableNodePools, state.TableRegistrations,
	state.TableACLPolicies, state.TableACLRoles, state.TableACLTokens, state.TableACLMethods, state.TableACLBindings, state.TableVariables,
	state.TableCSIVolumes,
}

// Config is what Streams need.
type Config struct {
	// Store is where changes come from; required.
	Store *state.Store
}

// Streams holds the handler.
type Streams struct {
	cfg     Config
	encoded encodedEvents
}

// New makes the handler.
func New(cfg Config) *Streams { return &Streams{cfg: cfg} }

// Register adds the handler to srv.
func (s *Streams) Register(srv *rpc.Server) { rpc.HandleStream(srv, msg.EventStream, s.serve) }

// serve answers one subscription until the caller leaves.
func (s *Streams) serve(ctx context.Context, stream *rpc.Stream[msg.EventBatch, msg.EventStreamRequest]) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := maySubscribe(rpc.PrincipalOf(ctx), req); err != nil {
		return err
	}
	f, err := newFilter(req)
	if err != nil {
		return err
	}
	// A server that has just started may be behind the index that the caller saw elsewhere, and would repeat those
	// events. The wait is bounded because the index may be from another cluster, and never be reached.
	soon, cancel := context.WithTimeout(ctx, catchUp)
	_, err = s.cfg.Store.SnapshotAt(soon, req.Index)
	cancel()
	if err != nil && soon.Err() == nil {
		return err
	}
	f.began = s.cfg.Store.Snapshot().Index()
	sub, gapless := s.cfg.Store.SubscribeFrom(req.Index, tables...)
	defer sub.Close()
	first := &msg.EventBatch{}
	if !gapless && req.Index > 0 {
		first.JSON = fmt.Appendf(nil, `{"MissedAfter":%d}`, req.Index)
	}
	if err := stream.Send(first); err != nil {
		return err
	}
	beat := time.NewTicker(HeartbeatInterval)
	defer beat.Stop()
	if req.NoPayload {
		beat.Reset(viewerHeartbeat)
	}
	for {
		changes, err := sub.Poll()
		if errors.Is(err, state.ErrLagged) {
			return model.Errorf(model.CodeUnavailable,
				"the subscriber is too slow, or the state was restored: subscribe again from the last index seen")
		}
		if err != nil {
			return err
		}
		if err := s.send(ctx, stream, f, s.cfg.Store.Snapshot(), changes); err != nil {
			return err
		}
		if len(changes) > 0 {
			continue
		}
		select {
		case <-sub.Ready():
		case <-beat.C:
			if err := stream.Send(&msg.EventBatch{}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// send sends the events that the subscriber wants and may read. A message holds events of one index only.
func (s *Streams) send(ctx context.Context, stream *rpc.Stream[msg.EventBatch, msg.EventStreamRequest], f *filter, snap *state.Snapshot,
	changes []state.Change,
) error {
	who, memory := rpc.PrincipalOf(ctx), answers.Memory()
	party := answers.Party(who, f.namespace) + answers.Streams
	var batch []shownEvent
	write := func(data []byte) error {
		if err := stream.Send(&msg.EventBatch{Index: batch[0].Index, JSON: data}); err != nil {
			return err
		}
		answers.AwaitReceipt(ctx, len(data))
		return nil
	}
	encode := func() (answers.Answer, error) {
		data, err := s.encoded.batch(batch)
		if err != nil {
			return answers.Answer{}, model.Errorf(model.CodeInternal, "encode events: %w", err)
		}
		return answers.Text(data, write), nil
	}
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := memory.Deliver(ctx, party, 0, func() (answers.Answer, error) { return memory.Encode(ctx, party, encode) })
		batch = batch[:0]
		return err
	}
	for i := range changes {
		e, ok := of(&changes[i])
		if !ok || !f.wants(&e) || !mayRead(who, &e) || !who.Management && f.isFormer(snap, &e) {
			continue
		}
		if len(batch) == maxBatch || len(batch) > 0 && batch[0].Index != e.Index {
			if err := flush(); err != nil {
				return err
			}
		}
		shown := shownEvent{Event: e, key: eventKey{changes[i], f.noPayload}}
		if !f.noPayload {
			shown.Event, shown.isMasked = mask.Changed(snap, who, e.Namespace, e)
		}
		batch = append(batch, shown)
	}
	return flush()
}

// filter decides which events a subscriber wants.
type filter struct {
	namespace string // "" = all
	topics    map[string][]string
	noPayload bool
	began     uint64 // the index at which it subscribed
}

// isFormer reports whether an event is from a deleted namespace, whose name may pass to another team. A subscriber still
// sees the deletion itself.
func (f *filter) isFormer(snap *state.Snapshot, e *model.Event) bool {
	if ns := snap.Namespace(e.Namespace); ns != nil {
		return !ns.Owns("", e.Index)
	}
	return e.Namespace != "" && e.Index <= f.began
}

func newFilter(req *msg.EventStreamRequest) (*filter, error) {
	f := &filter{topics: req.Topics, noPayload: req.NoPayload}
	if ns := req.RequestNamespace(); ns != model.AllNamespaces {
		f.namespace = ns
	}
	n := 0
	for _, keys := range f.topics {
		n += 1 + len(keys)
	}
	if n > maxTopics {
		return nil, model.Errorf(model.CodeInvalid, "too many topics and keys: %d, at most %d", n, maxTopics)
	}
	return f, nil
}

func (f *filter) wants(e *model.Event) bool {
	if f.namespace != "" && e.Namespace != "" && e.Namespace != f.namespace {
		return false
	}
	if len(f.topics) == 0 {
		return true
	}
	return matches(f.topics[e.Topic], e) || matches(f.topics[model.TopicAll], e)
}

func matches(keys []string, e *model.Event) bool {
	return slices.ContainsFunc(keys, func(key string) bool {
		return key == model.TopicAll || key == e.Key || slices.Contains(e.FilterKeys, key)
	})
}

// topicNeeds holds the permission needed to read each topic. Other topics need a management token.
var topicNeeds = map[string]rpc.Needs{
	model.TopicJob: msg.JobGet.Needs, model.TopicAllocation: msg.AllocGet.Needs, model.TopicEvaluation: msg.EvalGet.Needs,
	model.TopicDeployment: msg.DeploymentGet.Needs, model.TopicService: msg.ServiceList.Needs, model.TopicNode: msg.NodeGet.Needs,
	model.TopicNodePool: rpc.Can(acl.NodePool, acl.Read), topicVolume: msg.CSIVolumeGet.Needs,
}

func mayRead(who *acl.Principal, e *model.Event) bool {
	if e.Topic == topicVariable {
		return who.MayVariable(e.Namespace, e.Key, acl.List)
	}
	name := e.Namespace
	if e.Topic == model.TopicNodePool {
		name = e.Key
	}
	return who.Management || topicNeeds[e.Topic].Allows(who, name)
}

// maySubscribe refuses a subscription that names a topic which the caller may not read, since it would never get
// an event. Wildcard subscriptions are filtered by mayRead instead.
func maySubscribe(who *acl.Principal, req *msg.EventStreamRequest) (err error) {
	viewer := req.NoPayload && who.Kind == acl.KindToken // viewers also use the stream to learn that their token is no longer valid
	if !who.Management && len(who.Rules) == 0 && who.Workload == nil && !viewer {
		return rpc.Denied(who, "the right to read a topic")
	}
	for topic := range req.Topics {
		switch needs, ns := topicNeeds[topic], req.RequestNamespace(); {
		case strings.HasPrefix(topic, "ACL") && !who.Management:
			err = cmp.Or(err, rpc.Denied(who, "a management token"))
		case needs.Resource == acl.Node:
			err = cmp.Or(err, needs.Check(who, ""))
		case needs.Resource == acl.Namespace && ns != model.AllNamespaces:
			err = cmp.Or(err, needs.Check(who, ns))
		}
	}
	return err
}
