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

// releasedKinds are the Kubernetes kinds that the version 0.1 CLI converts. That CLI fails if it is given a record of any other kind.
const releasedKinds = "ConfigMap Secret PersistentVolumeClaim Deployment StatefulSet DaemonSet ReplicaSet " +
	"ReplicationController CronJob Job Pod Service PodDisruptionBudget"

// withRecords adds a namespace's Kubernetes objects, presented as variables (records), to a list of variables. It does so only
// if the requested prefix starts with kube.Records.
func withRecords(ctx context.Context, snap *state.Snapshot, r state.Range, variables iter.Seq[*model.Variable]) iter.Seq[*model.Variable] {
	if !strings.HasPrefix(r.Prefix, kube.Records) {
		return variables
	}
	who, list := rpc.PrincipalOf(ctx), slices.Collect(variables)
	for o := range snap.ObjectsIn(r.Namespace) {
		path := kube.RecordPath(o.Key.Kind, o.Key.Name)
		wanted := o.Converted() && slices.Contains(strings.Fields(releasedKinds), o.Key.Kind) && strings.HasPrefix(path, r.Prefix) && path >= r.From.ID
		if wanted && who.MayVariable(r.Namespace, path, acl.List) && snap.Variable(r.Namespace, path) == nil && mayReadRecord(who, o) {
			v := o.Record()
			v.Items = nil
			list = append(list, v)
		}
	}
	slices.SortStableFunc(list, func(a, b *model.Variable) int { return strings.Compare(a.Path, b.Path) })
	return slices.Values(list)
}

// mayReadRecord reports whether a caller may read an object's record. Manifests reveal as much as jobs do, so they need
// read-job, unless the object's values are stored in a variable.
func mayReadRecord(who *acl.Principal, o *kube.Object) bool {
	return o.Key.VariablePath() != "" || who.May(acl.Namespace, o.Key.Namespace, acl.ReadJob)
}
