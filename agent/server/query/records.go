package query

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// releasedKinds are those that the command line of version 0.1 converts. It fails at the record of any other.
const releasedKinds = "ConfigMap Secret PersistentVolumeClaim Deployment StatefulSet DaemonSet ReplicaSet " +
	"ReplicationController CronJob Job Pod Service PodDisruptionBudget"

// withRecords adds a namespace's Kubernetes objects to its variables, if the range asks for records by their prefix.
func withRecords(ctx context.Context, snap *state.Snapshot, r state.Range, variables iter.Seq[*model.Variable]) iter.Seq[*model.Variable] {
	if !strings.HasPrefix(r.Prefix, kube.Records) {
		return variables
	}
	who, list := rpc.PrincipalOf(ctx), slices.Collect(variables)
	for o := range snap.ObjectsIn(r.Namespace) {
		path := kube.RecordPath(o.Key.Kind, o.Key.Name)
		wanted := o.Key.Converted() && slices.Contains(strings.Fields(releasedKinds), o.Key.Kind) && strings.HasPrefix(path, r.Prefix) && path >= r.From.ID
		if wanted && who.MayVariable(r.Namespace, path, acl.List) && snap.Variable(r.Namespace, path) == nil && mayReadRecord(who, o) {
			v := o.Record()
			v.Items = nil
			list = append(list, v)
		}
	}
	slices.SortStableFunc(list, func(a, b *model.Variable) int { return strings.Compare(a.Path, b.Path) })
	return slices.Values(list)
}

// mayReadRecord keeps the manifests, which show what jobs show, from a caller that has access to variables only.
func mayReadRecord(who *acl.Principal, o *kube.Object) bool {
	return o.Key.VariablePath() != "" || who.May(acl.Namespace, o.Key.Namespace, acl.ReadJob)
}
