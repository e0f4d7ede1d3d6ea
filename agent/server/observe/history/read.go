package history

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/timeline"
)

// readPatience is how long another server may take for a read of the past.
const readPatience = 30 * time.Second

// read answers a read from the state of a past time, or has another server answer it.
func (r *Recorder) read(ctx context.Context, req *msg.HistoryReadRequest) (*msg.HistoryReadResponse, error) {
	if err := r.admit(ctx, req); err != nil {
		return nil, err
	}
	out, err := r.answer(ctx, req)
	if err == nil && out.Gap != nil && req.Applied == 0 {
		return r.readElsewhere(ctx, req, out.Gap)
	}
	return out, err
}

// answer holds the turn until the answer is made, or each slow read would keep a state of its own in memory. Callers take turns.
func (r *Recorder) answer(ctx context.Context, req *msg.HistoryReadRequest) (*msg.HistoryReadResponse, error) {
	release, err := r.scratch.turn.Acquire(ctx, rpc.Party(rpc.PrincipalOf(ctx)))
	if err != nil {
		return nil, err
	}
	defer release()
	store, gap, err := r.stateAt(ctx, req.At)
	if err != nil || gap != nil {
		return &msg.HistoryReadResponse{Gap: gap}, err
	}
	var guard rpc.Guard
	if r.cfg.Guard != nil {
		guard = fixedGuard{r.cfg.Guard, withoutFormerNamespaces(rpc.PrincipalOf(ctx), store.Snapshot(), r.cfg.Store.Snapshot())}
	}
	srv := rpc.NewServer(rpc.Config{Guard: guard, Mask: mask.For(r.cfg.Store), Logger: r.cfg.Logger})
	query.New(query.Config{Store: store, Consensus: r.cfg.Consensus, Past: at(req.At), Present: r.cfg.Store}).Register(srv)
	answer, err := srv.Unpack(ctx, req.Method, req.Request)
	return &msg.HistoryReadResponse{Response: answer}, err
}

// admit refuses what is not worth building a state for, and waits until this server is up to date.
func (r *Recorder) admit(ctx context.Context, req *msg.HistoryReadRequest) (err error) {
	if who := rpc.PrincipalOf(ctx); !who.Management && len(who.Rules) == 0 {
		return rpc.Denied(who, "the right to read what is asked for")
	}
	switch now := r.cfg.Now(); {
	case !query.AnswersPast(req.Method):
		return model.Errorf(model.CodeInvalid, "this is not known for the past: the history has %s", query.PastSubjects)
	case req.Time().After(now.Add(jitter)):
		return model.Errorf(model.CodeInvalid, "%s is in the future: the cluster's time is %s", show(req, req.At), show(req, now.UnixNano()))
	case req.Applied > 0:
		err = r.await(ctx, req.Applied)
	case !req.Stale:
		_, err = r.cfg.Consensus.ReadIndex(ctx)
	}
	return err
}

// readElsewhere asks the other servers. If all have a gap, the error names the time that they all lack.
func (r *Recorder) readElsewhere(ctx context.Context, req *msg.HistoryReadRequest, gap *timeline.Gap) (*msg.HistoryReadResponse, error) {
	ask := *req
	ask.Stale, ask.Applied = true, max(1, r.cfg.Store.Snapshot().Index())
	silent := ""
	for _, peer := range r.peers() {
		soon, cancel := context.WithTimeout(ctx, readPatience)
		out, err := msg.HistoryRead.Call(soon, peer, &ask)
		cancel()
		switch code := model.CodeOf(err); {
		case err == nil && out.Gap == nil:
			return out, nil
		case err == nil:
			gap.From, gap.To = max(gap.From, out.Gap.From), min(gap.To, out.Gap.To)
		case code == model.CodeDenied || code == model.CodeInvalid || code == model.CodeNotFound:
			return nil, err
		default:
			silent = "; a server that may have it does not answer"
		}
	}
	span := fmt.Sprintf(". The history has a gap from %s to %s", show(req, gap.From), show(req, gap.To))
	if gap.Reason == reasonOff {
		span = ""
	} else if gap.From <= 0 {
		span = ". The history begins at " + show(req, at(gap.To).Add(time.Second).UnixNano())
	}
	return nil, model.Errorf(model.CodeInvalid, "nothing is known of %s, because %s%s%s", show(req, req.At), gap.Reason, span, silent)
}

// show formats a time in the user's zone.
func show(req *msg.HistoryReadRequest, ns int64) string {
	return at(ns).In(req.Time().Location()).Format(time.RFC3339)
}

// withoutFormerNamespaces denies the namespaces that have been deleted since, as a namespace of the same name may be another team's.
func withoutFormerNamespaces(who *acl.Principal, then, now *state.Snapshot) *acl.Principal {
	narrowed := *who
	narrowed.Rules = slices.Clone(who.Rules)
	for old := range then.Namespaces(state.Range{}) {
		if old.Same(now.Namespace(old.Name)) {
			continue
		}
		narrowed.Rules = append(narrowed.Rules, acl.Rule{Resource: acl.Namespace, Name: old.Name, Capabilities: []acl.Capability{acl.Deny}})
		if who.Workload != nil && who.Workload.Namespace == old.Name {
			narrowed.Workload = nil
		}
	}
	return &narrowed
}

// fixedGuard judges every request as one principal's.
type fixedGuard struct {
	rpc.Guard
	who *acl.Principal
}

func (g fixedGuard) Resolve(context.Context, string) (*acl.Principal, error) { return g.who, nil }
