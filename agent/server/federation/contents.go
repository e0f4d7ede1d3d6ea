package federation

import (
	"cmp"
	"context"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
)

// CheckCopiesAreEmpty refuses the deletion of a namespace while another region has something in its copy. That region would keep
// it, and could not take a later namespace of that name. A region that does not answer refuses nothing.
func (h *Handlers) CheckCopiesAreEmpty(ctx context.Context, namespace string) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	others := h.cfg.Others()
	refusals := make([]error, len(others))
	var asking sync.WaitGroup
	for i, region := range others {
		asking.Go(func() {
			out, err := msg.RegionContents.Call(ctx, h.cfg.In(region), &msg.ContentsRequest{Source: h.cfg.Region, Namespace: namespace})
			if err == nil && len(out.Kinds) > 0 {
				refusals[i] = model.Errorf(model.CodeConflict, "namespace %q has %s in region %q: delete them first, with -region %[3]s",
					namespace, strings.Join(out.Kinds, ", "), region)
			}
		})
	}
	asking.Wait()
	return cmp.Or(refusals...)
}

// confirmTime is how long the deletion of a token waits for the other regions, which normally take a fraction of a second.
const confirmTime = 3 * time.Second

// Unconfirmed returns the other regions that do not say in time that they lack a token.
func (h *Handlers) Unconfirmed(ctx context.Context, accessor string) (regions []string) {
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	others := h.cfg.Others()
	confirmed := make([]bool, len(others))
	var asking sync.WaitGroup
	for i, region := range others {
		asking.Go(func() {
			_, err := msg.RegionLacksToken.Call(ctx, h.cfg.In(region), &msg.TokenAbsenceRequest{AccessorID: accessor})
			confirmed[i] = err == nil
		})
	}
	asking.Wait()
	for i, region := range others {
		if !confirmed[i] {
			regions = append(regions, region)
		}
	}
	return regions
}

// lacksToken answers as soon as this region does not have a token.
func (h *Handlers) lacksToken(ctx context.Context, r *msg.TokenAbsenceRequest) (*msg.Empty, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	changes := h.cfg.Store.Watch(state.TopicTable(state.TableACLTokens))
	defer changes.Close()
	for {
		snap, err := h.current(ctx)
		if err != nil || snap.ACLToken(r.AccessorID) == nil {
			return &msg.Empty{}, err
		}
		if err := changes.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// contents lists what would make this region keep its copy of a namespace.
func (h *Handlers) contents(ctx context.Context, r *msg.ContentsRequest) (*msg.ContentsResponse, error) {
	snap, err := h.current(ctx)
	out := &msg.ContentsResponse{}
	if ns := snap.Namespace(r.Namespace); err != nil || ns == nil || ns.Origin != r.Source || !snap.IsCopy(ns.Origin) {
		return out, err
	}
	note := func(kind string, present bool) {
		if present {
			out.Kinds = append(out.Kinds, kind)
		}
	}
	in := state.Range{Namespace: r.Namespace}
	note("jobs", exists(snap.Jobs(in)))
	note("instances that still run", !exists(snap.Jobs(in)) && seq.Any(snap.Allocs(in), func(a *model.Allocation) bool { return !a.ClientTerminal() }))
	note("repositories", exists(snap.Sources(in)))
	note("volumes", exists(snap.Volumes(in)) || exists(snap.CSIVolumes(in)))
	note("variables", seq.Any(snap.Variables(in), func(v *model.SealedVariable) bool { return !sets.IsRecord(v.Path) }))
	note("network policies", seq.Any(snap.NetworkPolicies(in), func(p *policy.Policy) bool { return !p.Derived() }))
	note("Kubernetes objects", seq.Any(snap.ObjectsIn(r.Namespace), func(o *kube.Object) bool { return o.Key.Kind != "Event" }))
	return out, nil
}

func exists[T any](rows iter.Seq[T]) bool { return seq.Any(rows, func(T) bool { return true }) }
