// Package view shows the cluster's state as Kubernetes objects: the stored ones with their status, and those that are
// derived, such as pods and nodes.
//
// Contract and invariants:
//
//   - An object is a function of the tables that Tables names. No clock is read. Only metrics, and the readings in an
//     autoscaler's status, come from elsewhere.
//   - List returns what Get would return for each name.
//   - An object that a log entry changes is among those that Touched names.
//   - Nothing here checks permissions, apart from the servers that are asked for usage.
//
// Example:
//
//	r := view.Config{}.At(store.Snapshot())
//	pods, err := r.List(kinds.Lookup("", "Pod"), view.Query{Namespace: "default"})
package view

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/usage"
)

// Name names an object of a resource. Namespace is empty if the resource has none.
type Name struct{ Namespace, Name string }

func (n Name) compare(other Name) int {
	if n.Namespace != other.Namespace {
		return strings.Compare(n.Namespace, other.Namespace)
	}
	return strings.Compare(n.Name, other.Name)
}

// Config holds the dependencies of a Reader, other than the snapshot.
type Config struct {
	// Open decrypts the values of a ConfigMap or Secret. OpenText decrypts its last-applied-configuration annotation.
	Open     func(*model.SealedVariable) (*model.Variable, error)
	OpenText func(owner, text string) (string, error)
	// Authority returns the certificate of an authority. Without it, the objects that the cluster provides are not shown.
	Authority func(purpose string) (string, error)
	// Context and Servers are used to ask the servers for resource usage; Context carries the caller's credential. Both are nil
	// during a watch.
	Context context.Context
	Servers rpc.Caller
	// Mask, if set, returns an allocation without what the caller may not see.
	Mask func(*state.Snapshot, *model.Allocation) *model.Allocation
	// HidesSecrets, if set, reports whether the caller must not see the plain values that a workload has since moved to Secrets.
	HidesSecrets func(namespace string) bool
	// HidesLocalAPI leaves out the APIService of Steppe's own metrics, unless one is stored in its place.
	HidesLocalAPI bool
	// Resources, if set, lists the built-in and the custom resources.
	Resources func() []*kinds.Resource
	// Convert, if set, returns a row in the version of a resource that has a conversion webhook.
	Convert func(*kinds.Resource, *kube.Object) (*kube.Object, error)
}

// Reader presents one snapshot as Kubernetes objects. It caches decoded objects, so only one goroutine may use it.
type Reader struct {
	cfg  Config
	snap *state.Snapshot

	decoded   int // total JSON size of the cached manifests and templates
	manifests map[*kube.Object]kinds.Object
	templates map[*kube.Revision]*corev1.PodTemplateSpec
	launched  map[*model.Job]*batchv1.Job
	origins   map[originKey]*origin
	ordinals  map[Name]map[string]*model.Allocation // by job, then by the pod's name
	censuses  map[Name]*census                      // by job
	events    map[Name][]*corev1.Event              // by the name of their subject
	hosts     map[string]host                       // by node ID
	nodeNames *nodeNames
	addresses []string                            // the cached result of nodeAddresses
	podUsage  map[Name]map[string]*usage.Instance // by job, then by allocation ID
	nodeUsage map[string]*usage.Node              // by node ID
	// leaderProblem is the error from querying the autoscaler on the leader. Once it is set, the query is not repeated.
	leaderProblem error
}

// At returns a Reader of a snapshot.
func (c Config) At(snap *state.Snapshot) *Reader { return &Reader{cfg: c, snap: snap} }

// maxRemembered is how many bytes of manifests Trim lets a Reader keep in decoded form.
const maxRemembered = 128 << 10

// Trim forgets the decoded manifests if they take much memory. Call it between the objects of a collection.
func (r *Reader) Trim() {
	if r.decoded > maxRemembered {
		r.decoded = 0
		r.manifests, r.templates = nil, nil
		r.launched, r.origins = nil, nil
	}
}

// remember returns the cached value of a key, and computes it on first use.
func remember[K comparable, V any](cache *map[K]V, key K, compute func() V) V {
	v, ok := (*cache)[key]
	if !ok {
		v = compute()
		seq.Put(cache, key, v)
	}
	return v
}

// source describes how to build the objects of a kind. Stored objects of the kind are always listed and watched.
type source struct {
	// tables lists the state tables that get reads, other than the table of objects.
	tables []state.Table
	// get returns an object that may share memory with others, or nil.
	get getter
	// derived adds the names of the objects that are computed from the state rather than stored. It may also add names that
	// have no object. The function may be nil.
	derived func(r *Reader, q Query, names *nameSet)
	// touched adds the names of the objects that a log entry may have changed indirectly, by changing state that they are
	// derived from. It may be nil.
	touched func(e *entry, names *nameSet)
}

type getter func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error)

// sources holds the built-in kinds that have derived fields or objects, by group and kind.
var sources = sync.OnceValue(func() map[[2]string]source {
	return addBuiltins(map[[2]string]source{
		{"", "ConfigMap"}:                             storeSource("ConfigMap"),
		{"", "Endpoints"}:                             endpointSource(),
		{"", "Event"}:                                 eventSource(),
		{"", "Namespace"}:                             namespaceSource(),
		{"", "Node"}:                                  nodeSource(),
		{"", "PersistentVolume"}:                      volumeSource(),
		{"", "PersistentVolumeClaim"}:                 claimSource(),
		{"", "Pod"}:                                   podSource(),
		{"", "ReplicationController"}:                 workloadSource("ReplicationController", (*Reader).replicationController),
		{"", "ResourceQuota"}:                         quotaSource(),
		{kinds.Registration, kinds.APIServiceKind}:    apiServiceSource(),
		{"", "Secret"}:                                storeSource("Secret"),
		{"", "Service"}:                               serviceSource(),
		{"", "ServiceAccount"}:                        accountSource(),
		{kube.Apps, "ControllerRevision"}:             controllerRevisionSource(),
		{kube.Apps, "DaemonSet"}:                      workloadSource("DaemonSet", (*Reader).daemonSet),
		{kube.Apps, "Deployment"}:                     workloadSource("Deployment", (*Reader).deployment),
		{kube.Apps, "ReplicaSet"}:                     replicaSetSource(),
		{kube.Apps, "StatefulSet"}:                    workloadSource("StatefulSet", (*Reader).statefulSet),
		{kube.Autoscaling, "HorizontalPodAutoscaler"}: autoscalerSource(),
		{kube.Batch, "CronJob"}:                       workloadSource("CronJob", (*Reader).cronJob),
		{kube.Batch, "Job"}:                           jobSource(),
		{"discovery.k8s.io", "EndpointSlice"}:         sliceSource(),
		{"events.k8s.io", "Event"}:                    newerEventSource(),
		{kube.Gateway, "Gateway"}:                     addressedSource("Gateway", (*Reader).gateway),
		{kube.Gateway, "HTTPRoute"}:                   routeSource(),
		{kinds.Metrics, "NodeMetrics"}:                {get: (*Reader).nodeMetrics, derived: (*Reader).listNodes},
		{kinds.Metrics, "PodMetrics"}:                 {get: (*Reader).podMetrics, derived: (*Reader).listPods},
		{kube.Networking, "Ingress"}:                  addressedSource("Ingress", (*Reader).ingress),
		{kube.Policy, "PodDisruptionBudget"}:          budgetSource(),
	})
})

func sourceOf(res *kinds.Resource) source {
	if s, ok := sources()[[2]string{res.Group, res.Kind}]; ok && res.Custom == nil {
		return s
	}
	return source{get: (*Reader).stored}
}

// Get returns an object, or nil if there is none. The caller owns the result.
func (r *Reader) Get(res *kinds.Resource, name Name) (kinds.Object, error) {
	if !res.Namespaced {
		name.Namespace = ""
	} else if name.Namespace == "" || name.Namespace == model.AllNamespaces {
		return nil, nil
	}
	o, err := r.Shared(res, name)
	if o == nil || err != nil {
		return nil, err
	}
	return kinds.Copy(o), nil
}

// Query selects objects.
type Query struct {
	// Namespace is "" for all.
	Namespace string
	// Fields and Labels are only hints that save work: the caller must still apply them. They may be nil.
	Fields fields.Selector
	Labels labels.Selector
	// Visible filters names before their objects are built. It may be nil.
	Visible func(Name) bool
}

// exact returns the value that the query requires of a field, or "".
func (q Query) exact(field string) string {
	if q.Fields == nil {
		return ""
	}
	value, _ := q.Fields.RequiresExactMatch(field)
	return value
}

// Names returns the sorted names of the objects that may match a query. Get may return nil for some of them.
func (r *Reader) Names(res *kinds.Resource, q Query) []Name {
	s := sourceOf(res)
	if !res.Namespaced {
		q.Namespace = ""
	}
	var names nameSet
	if name := q.exact("metadata.name"); name != "" && (q.Namespace != "" || !res.Namespaced) {
		names.add(q.Namespace, name)
	} else {
		names.addRows(r.snap, res.Group, res.Kind, q.Namespace)
		if s.derived != nil {
			s.derived(r, q, &names)
		}
	}
	return slices.DeleteFunc(names.sorted(res), func(name Name) bool {
		return cmp.Or(q.Namespace, name.Namespace) != name.Namespace || q.Visible != nil && !q.Visible(name)
	})
}

// Shared returns the object for a name that Names has returned, or nil. It may share memory with other objects, so callers must not change it.
func (r *Reader) Shared(res *kinds.Resource, name Name) (kinds.Object, error) {
	o, err := r.Observed(res, name)
	if row := r.snap.Object(res.Key(name.Namespace, name.Name)); o != nil && row != nil && row.Status != nil {
		return res.WithStatus(o, row.Status)
	}
	if _, isPod := o.(*corev1.Pod); isPod {
		if a := r.Alloc(name); a != nil && a.Pod != nil && a.Pod.Status != "" {
			return res.WithStatus(o, []byte(a.Pod.Status))
		}
	}
	return o, err
}

// Observed is Shared without what controllers have added to a derived status.
func (r *Reader) Observed(res *kinds.Resource, name Name) (kinds.Object, error) {
	o, err := sourceOf(res).get(r, res, name)
	return WithoutInjected(o), err
}

// List returns the objects for all of a query's names. As with Shared, callers must not change them.
func (r *Reader) List(res *kinds.Resource, q Query) (out []kinds.Object, err error) {
	for _, name := range r.Names(res, q) {
		o, err := r.Shared(res, name)
		if err != nil {
			return nil, err
		}
		if o != nil {
			out = append(out, o)
		}
	}
	return out, nil
}

// Tables returns every table that Get reads for a resource, or nil if the resource cannot be watched.
func Tables(res *kinds.Resource) []state.Table {
	if res.Group == kinds.Metrics || res.Role == kinds.Review {
		return nil
	}
	return append([]state.Table{state.TableObjects}, sourceOf(res).tables...)
}

// nameSet collects names, with repeats.
type nameSet []Name

func (s *nameSet) add(namespace, name string) { *s = append(*s, Name{namespace, name}) }

// addRows adds the stored objects of a kind. The namespace "" means all.
func (s *nameSet) addRows(snap *state.Snapshot, group, kind, namespace string) {
	for row := range snap.ObjectsOfKind(group, kind, namespace) {
		s.add(row.Key.Namespace, row.Key.Name)
	}
}

// sorted returns the names in order, without duplicates. It drops names that do not fit the resource's scope, such as those of
// PersistentVolumes that `steppe apply` stored in a namespace.
func (s nameSet) sorted(res *kinds.Resource) []Name {
	s = slices.DeleteFunc(s, func(n Name) bool { return res.Namespaced == (n.Namespace == "") })
	slices.SortFunc(s, Name.compare)
	return slices.Compact(s)
}

// WrittenAt returns the index of the last write that may have changed an object's client-writable fields. An update that is based on
// an earlier version is a conflict.
func WrittenAt(snap *state.Snapshot, key kube.Key) (index uint64) {
	if row := snap.Object(key); row != nil {
		index = row.ModifyIndex
		if job := snap.Job(key.Namespace, row.Job); job != nil && key.Scalable() {
			index = max(index, job.JobModifyIndex)
		}
	}
	if v := snap.Variable(key.Namespace, key.VariablePath()); v != nil {
		index = max(index, v.ModifyIndex)
	}
	if ns := snap.Namespace(key.Name); ns != nil && key.Group == "" && key.Kind == "Namespace" {
		index = max(index, ns.ModifyIndex)
	}
	return index
}

// RewrittenSince reports whether an object's version in an earlier state has become too old for an update.
func (r *Reader) RewrittenSince(earlier *Reader, key kube.Key) bool {
	return WrittenAt(r.snap, key) != WrittenAt(earlier.snap, key)
}
