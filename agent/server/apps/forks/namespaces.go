package forks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// stopLook is the pace at which the leader looks whether the instances of a namespace that it deletes have stopped.
const stopLook = 250 * time.Millisecond

var errStopping = errors.New("its instances are stopping")

// LeaderTasks returns the tasks that look after the namespaces of forks and previews.
func (h *Handlers) LeaderTasks() []loop.Task {
	var due time.Time
	collect := func(ctx context.Context) (err error) {
		due, err = h.collect(ctx)
		return err
	}
	return []loop.Task{{
		Run: collect, Tables: []state.Table{state.TableSources, state.TableNamespaces}, Due: func() time.Time { return due }, MaxBackoff: 10 * time.Second,
		Failure: "the namespace of a preview or fork is not deleted yet",
	}, {
		Run: h.inherit, Tables: []state.Table{state.TableNamespaces}, Failure: "a preview or fork does not have the rules of its app's namespace yet",
	}}
}

// hasEnded reports whether the namespace of a preview or fork is to be deleted.
func (h *Handlers) hasEnded(snap *state.Snapshot, ns *tenancy.Namespace) bool {
	parent, app, _ := strings.Cut(repos.OwnerOf(ns), "/")
	if f := repos.ForkOf(ns); f != nil {
		return h.expired(f) || !repos.IsForkOf(ns, snap.Namespace(parent))
	}
	s := snap.Source(parent, app)
	return s == nil || !slices.ContainsFunc(s.Previews, func(b repos.Branch) bool { return b.Namespace == ns.Name })
}

func isBelowApp(ns *tenancy.Namespace) bool { return repos.OwnerOf(ns) != "" }

// inherit passes a change of a namespace on to the previews and forks of its apps.
func (h *Handlers) inherit(ctx context.Context) (err error) {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap := h.Store.Snapshot()
	for ns := range seq.Filter(snap.Namespaces(state.Range{}), isBelowApp) {
		name, _, _ := strings.Cut(repos.OwnerOf(ns), "/")
		parent := snap.Namespace(name)
		if parent == nil || repos.HasRulesOf(ns, parent) || h.hasEnded(snap, ns) {
			continue
		}
		next := repos.NamespaceBelow(parent, ns.Name, ns.Description, ns.Meta)
		failure := h.propose(ctx, &fsm.UpsertNamespace{Namespace: next})
		if model.CodeOf(failure) == model.CodeConflict { // a new quota without room for it must not hold the rules back
			next.Quota = ns.Quota
			failure = h.propose(ctx, &fsm.UpsertNamespace{Namespace: next})
		}
		err = errors.Join(err, failure)
	}
	return err
}

// collect deletes the namespaces that have ended, and returns when it has more to do.
func (h *Handlers) collect(ctx context.Context) (due time.Time, err error) {
	again := func(after time.Duration) {
		if at := time.Now().Add(after); due.IsZero() || at.Before(due) {
			due = at
		}
	}
	snap := h.Store.Snapshot()
	for ns := range seq.Filter(snap.Namespaces(state.Range{}), isBelowApp) {
		if !h.hasEnded(snap, ns) {
			if f := repos.ForkOf(ns); f != nil && hasDataOn(snap, f, func(n *model.Node) bool { return n == nil }) {
				err = errors.Join(err, h.expire(ctx, f, 0))
			} else if f != nil { // look every minute too, because a node may be removed, and the cluster's clock may step
				again(min(time.Unix(0, f.ExpireTime).Sub(h.Now()), time.Minute))
			}
			continue
		}
		if failure := h.erase(ctx, snap, ns.Name); errors.Is(failure, errStopping) {
			again(stopLook)
		} else if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", ns.Name, failure))
		}
	}
	return due, err
}

// erase fails until the namespace's instances have stopped. Its policies stay for as long.
func (h *Handlers) erase(ctx context.Context, snap *state.Snapshot, namespace string) (err error) {
	all := state.Range{Namespace: namespace}
	for job := range snap.JobsIn(namespace) {
		if err := h.propose(ctx, proposal.Purge(job, h.Now())); err != nil {
			return err
		}
	}
	if now := h.Store.Snapshot(); seq.Any(now.AllocsIn(namespace), func(a *model.Allocation) bool { return !a.ClientTerminal() }) {
		return errStopping
	}
	for v := range snap.VolumesIn(namespace) {
		request := &msg.VolumeDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, ID: v.ID, Force: snap.Node(v.NodeID) == nil, Forever: true}
		_, failure := h.DeleteVolume(ctx, request)
		err = cmp.Or(err, failure)
	}
	for v := range snap.Variables(all) {
		if err == nil {
			err = h.propose(ctx, &fsm.DeleteVariable{Namespace: namespace, Path: v.Path, Forever: true})
		}
	}
	for o := range snap.ObjectsIn(namespace) {
		if err == nil {
			err = h.propose(ctx, &fsm.WriteObjects{Delete: []kube.Ref{{Key: o.Key, ModifyIndex: o.ModifyIndex}}})
		}
	}
	if err != nil {
		return err
	}
	// The policies go with the namespace, so that they stay if a job has appeared meanwhile, as after a restore.
	return h.propose(ctx, &fsm.DeleteNamespace{Name: namespace, Forever: true})
}
