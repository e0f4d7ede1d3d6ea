package admit

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/sets"
)

// namespaceDelete adds all obstacles to a refusal, because the state machine names only the first.
func (h *Handlers) namespaceDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	if h.cfg.CheckCopies != nil && r.Name != model.DefaultNamespace && h.cfg.Store.Snapshot().Namespace(r.Name) != nil {
		if err := h.cfg.CheckCopies(ctx, r.Name); err != nil {
			return nil, err
		}
	}
	for _, f := range h.cfg.Store.Snapshot().Forks(r.Name, "") {
		if f.Parent == r.Name && f.ExpireTime > h.cfg.Now().UnixNano() {
			return nil, model.Errorf(model.CodeConflict,
				"namespace %q has forks, which no undo would bring back: delete them first (steppe fork delete -namespace %[1]s %s %s)", r.Name, f.App, f.Name)
		}
	}
	if err := checkNotOffered(h.cfg.Store.Snapshot(), r.Name); err != nil {
		return nil, err
	}
	out, err := h.write(ctx, r.RequestID, &fsm.DeleteNamespace{Name: r.Name, Forever: r.Forever})
	if model.CodeOf(err) != model.CodeConflict {
		return out, err
	}
	if list := obstacles(h.cfg.Store.Snapshot(), r.Name); len(list) > 1 {
		err = model.Errorf(model.CodeConflict, "%v. All that has to go first: %s", err, strings.Join(list, "; "))
	}
	return out, err
}

// obstacles describes, kind by kind, what keeps a namespace from being deleted.
func obstacles(snap *state.Snapshot, namespace string) (list []string) {
	add := func(kind, command string, names []string) {
		if len(names) > 0 {
			list = append(list, fmt.Sprintf("%s %s (%s)", kind, strings.Join(seq.Abridge(names, 3), ", "), command))
		}
	}
	in := state.Range{Namespace: namespace}
	add("repositories", "steppe git delete", namesOf(snap.Sources(in), func(s *repos.Source) (string, bool) { return s.App, true }))
	add("jobs", "steppe job stop", namesOf(snap.Jobs(in), func(j *model.Job) (string, bool) { return j.ID, j.Status != model.JobStatusDead }))
	add("volumes", "steppe volume delete", namesOf(snap.Volumes(in), func(v *model.HostVolume) (string, bool) { return v.Name, true }))
	add("CSI volumes", "steppe volume delete", namesOf(snap.CSIVolumes(in), func(v *model.CSIVolume) (string, bool) { return v.ID, true }))
	add("variables", "steppe var delete", namesOf(snap.Variables(in), func(v *model.SealedVariable) (string, bool) { return v.Path, !sets.IsRecord(v.Path) }))
	add("network policies", "steppe network policy delete", namesOf(snap.NetworkPolicies(in), func(p *policy.Policy) (string, bool) {
		return p.Name, !p.Derived()
	}))
	add("Kubernetes objects", "kubectl delete", namesOf(snap.ObjectsIn(namespace), func(o *kube.Object) (string, bool) {
		return o.Key.Kind + "/" + o.Key.Name, o.Job == ""
	}))
	return list
}

func namesOf[T any](rows iter.Seq[*T], name func(*T) (name string, counts bool)) (names []string) {
	for row := range rows {
		if text, counts := name(row); counts {
			names = append(names, text)
		}
	}
	return names
}
