package objects

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
)

// The writes of a namespace take turns from their dry run to their commit, so that each dry run sees the result of the write before
// it. Other namespaces do not wait. If writes of two want the same port or host, the state machine refuses the second as stale.

// wholeCluster stands for the namespace of an object that has none. Its turn excludes all other writes.
const wholeCluster = ""

// maxSharers bounds the writes of namespaces that are under way or in line at once. One caller must not be able to reach it.
const maxSharers = 1 << 16

// begin waits for the turn in some namespaces, and returns a state that contains every acknowledged write.
func (h *Handlers) begin(ctx context.Context, namespaces ...string) (snap *state.Snapshot, end func(), err error) {
	return h.await(ctx, h.turns.Lock, namespaces)
}

// await is begin with a function that takes the namespaces' locks.
func (h *Handlers) await(ctx context.Context, lock func(context.Context, string) (func(), error), namespaces []string) (*state.Snapshot, func(), error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, nil, err
	}
	keys := turnKeys(h.cfg.Store.Snapshot(), namespaces)
	// Only one of a caller's writes is in line at a time, so that callers alternate.
	leave, err := h.turns.Lock(ctx, "line of "+rpc.Party(rpc.PrincipalOf(ctx))+" for "+keys[0])
	if err != nil {
		return nil, nil, err
	}
	defer leave()
	var unlocks []func()
	end := func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
	if keys[0] != wholeCluster {
		unlock, err := h.turns.Share(ctx, wholeCluster)
		if err != nil {
			return nil, nil, err
		}
		unlocks = append(unlocks, unlock)
	}
	for _, key := range keys {
		unlock, err := lock(ctx, key)
		if err != nil {
			end()
			return nil, nil, err
		}
		unlocks = append(unlocks, unlock)
	}
	return h.cfg.Store.Snapshot(), end, nil
}

// turnKeys returns the locks of some namespaces, in the order in which all take them. Namespaces that have one quota share a lock.
func turnKeys(snap *state.Snapshot, namespaces []string) []string {
	if len(namespaces) == 0 || slices.Contains(namespaces, wholeCluster) {
		return []string{wholeCluster}
	}
	var keys []string
	for _, name := range namespaces {
		keys = append(keys, "namespace "+name)
		if ns := snap.Namespace(name); ns != nil && ns.Quota != "" {
			keys = append(keys, "quota "+ns.Quota)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// namespacesOf returns the namespaces in which a write changes something.
func namespacesOf(r *msg.ObjectsWriteRequest) (all []string) {
	for i := range r.Put {
		all = append(all, r.Put[i].Object.Key.Namespace)
	}
	for _, ref := range r.Delete {
		all = append(all, ref.Key.Namespace)
	}
	for _, e := range r.Pods {
		all = append(all, e.Namespace)
	}
	for _, n := range r.Namespaces {
		if n != nil {
			all = append(all, n.Name)
		}
	}
	for i := range r.Variables {
		all = append(all, r.Variables[i].RequestNamespace())
	}
	for i := range r.Policies {
		all = append(all, r.Policies[i].Namespace)
	}
	for i := range r.DeletePolicies {
		all = append(all, r.DeletePolicies[i].RequestNamespace())
	}
	for i := range r.Purge {
		all = append(all, r.Purge[i].RequestNamespace())
	}
	for _, part := range slices.Concat(r.Jobs, r.Later) {
		if part.Job != nil {
			all = append(all, cmp.Or(part.Job.Namespace, part.RequestNamespace()))
		}
	}
	if r.Set != nil {
		all = append(all, r.Set.Namespace)
	}
	if r.Release != nil {
		all = append(all, r.Release.Namespace)
	}
	if r.App != nil {
		all = append(all, r.App.Namespace)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Turn waits until no other write is under way in some namespaces, or in any if none is given, and keeps them out until end is called.
func (h *Handlers) Turn(ctx context.Context, namespaces ...string) (snap *state.Snapshot, end func(), err error) {
	return h.begin(ctx, namespaces...)
}
