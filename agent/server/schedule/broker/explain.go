package broker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// ExplainTurn says whose work gets free room before a job that waits for some. It names only the namespaces that mayName allows.
func ExplainTurn(snap *state.Snapshot, namespace, jobID string, now time.Time, mayName func(namespace string) bool) (notes []string) {
	waits := func(e *model.Evaluation) bool {
		return lacksRoom(e) && (e.Status == model.EvalBlocked || e.Status == model.EvalPending)
	}
	own := seq.Find(snap.EvalsByJob(namespace, jobID), waits)
	if own == nil {
		return nil
	}
	f := &fairness{lanes: map[string]*lane{}}
	for _, status := range []string{model.EvalBlocked, model.EvalPending} {
		for e := range snap.EvalsByStatus(status) {
			if e.Priority >= own.Priority && (e.Namespace == namespace || wantSameNodes(e, own)) {
				f.track(&entry{eval: e})
			}
		}
	}
	f.refresh(now, snap)
	name := func(namespace string) string {
		if mayName(namespace) {
			return "namespace " + namespace
		}
		return "another namespace"
	}
	use := func(l *lane) string {
		return strings.TrimSuffix(fmt.Sprintf("%.0f%% of the cluster at a weight of %v", 100*f.dominant(l.namespace, 0), l.weight), " at a weight of 1")
	}
	var ahead []string
	for _, other := range seq.SortedKeys(f.lanes) {
		switch l := f.lanes[other]; {
		case other == namespace:
		case l.firstWaiting(waits).eval.Priority > own.Priority:
			ahead = append(ahead, name(other)+", whose work has a higher priority")
		case f.claim(l) < f.claim(f.lanes[namespace]):
			ahead = append(ahead, name(other)+", which uses "+use(l))
		}
	}
	if len(ahead) > 0 {
		notes = append(notes, fmt.Sprintf("this namespace uses %s, so free room goes first to %s",
			use(f.lanes[namespace]), strings.Join(seq.Abridge(slices.Compact(ahead), 5), "; ")))
	}
	switch h := longestHold(f.held[namespace], own); {
	case h.larger == nil:
	case h.larger.Namespace == namespace:
		notes = append(notes, fmt.Sprintf("for up to %v it takes no free room, so that enough gathers for %s, which has a higher priority",
			h.until.Sub(now).Round(time.Second), h.larger.JobID))
	default:
		notes = append(notes, fmt.Sprintf("for up to %v it takes no free room while its namespace has the larger share, so that enough gathers for a job of %s",
			h.until.Sub(now).Round(time.Second), name(h.larger.Namespace)))
	}
	if until := f.heldFor(own); !until.IsZero() {
		notes = append(notes, fmt.Sprintf("for up to %v the batch jobs of namespaces with a larger share leave free room to it",
			until.Sub(now).Round(time.Second)))
	}
	return notes
}

// heldFor returns until when room is held for an evaluation, or zero.
func (f *fairness) heldFor(eval *model.Evaluation) time.Time {
	for _, holds := range f.held {
		if i := slices.IndexFunc(holds, func(h hold) bool { return h.larger == eval }); i >= 0 {
			return holds[i].until
		}
	}
	return time.Time{}
}
