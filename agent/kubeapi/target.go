package kubeapi

import (
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// target is what a path names: /apis/GROUP/VERSION/namespaces/NAMESPACE/PLURAL/NAME/SUBRESOURCE, or a part of that.
type target struct {
	group, version                       string
	namespace, plural, name, subresource string
}

func parseTarget(path string) (t target) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	next := func() (part string) {
		if len(parts) > 0 {
			part, parts = parts[0], parts[1:]
		}
		return part
	}
	switch next() {
	case "apis":
		t.group = next()
	case "api":
	default:
		return t
	}
	t.version = next()
	if len(parts) > 2 && parts[0] == "namespaces" && parts[2] != "status" && parts[2] != "finalize" {
		t.namespace, parts = parts[1], parts[2:]
	}
	t.plural = next()
	t.name = next()
	t.subresource = strings.Join(parts, "/")
	if next() == "proxy" { // the rest is for the pod
		t.subresource = "proxy"
	}
	return t
}

func (q *request) key() kube.Key { return q.res.Key(q.namespace, q.name) }

func (q *request) viewName() view.Name { return view.Name{Namespace: q.namespace, Name: q.name} }

// is reports whether the request is about a kind of the core group.
func (q *request) is(kind string) bool { return q.res.Group == "" && q.res.Kind == kind }

// decoded caches what the rows of one kind say, which takes time to read.
type decoded[T any] struct {
	mu    sync.Mutex
	byRow map[*kube.Object][]T
}

// of returns the items of all rows, and forgets those of other rows.
func (d *decoded[T]) of(rows iter.Seq[*kube.Object], read func(*kube.Object) []T) (all []T) {
	d.mu.Lock()
	defer d.mu.Unlock()
	current := map[*kube.Object][]T{}
	for row := range rows {
		items, known := d.byRow[row]
		if !known {
			items = read(row)
		}
		current[row] = items
		all = append(all, items...)
	}
	d.byRow = current
	return all
}

// resources returns the built-in and the custom resources of a state.
func (f *Front) resources(snap *state.Snapshot) []*kinds.Resource {
	rows := snap.ObjectsOfKind(kinds.Extensions, kinds.DefinitionKind, "")
	defined := f.definitions.of(rows, func(row *kube.Object) []*kinds.Resource {
		defined, err := kinds.Defined(row)
		if err != nil {
			f.cfg.Logger.Warn("a CustomResourceDefinition cannot be served", "name", row.Key.Name, "error", err)
		}
		return defined
	})
	return append(withoutRedefined(kinds.Builtin(), defined), defined...)
}

// resourceOf returns the preferred version of a kind, or nil.
func (f *Front) resourceOf(snap *state.Snapshot, group, kind string) *kinds.Resource {
	if r := kinds.Lookup(group, kind); r != nil && group != kube.Gateway {
		return r
	}
	return seq.Find(slices.Values(f.resources(snap)), func(r *kinds.Resource) bool { return r.Group == group && r.Kind == kind })
}

// resolve returns the resource that the path names, or nil.
func (q *request) resolve() *kinds.Resource {
	all := kinds.Builtin()
	if !kinds.IsBuiltinGroup(q.group) || q.group == kube.Gateway {
		all = q.resources(q.snap)
	}
	for _, r := range all {
		if r.Group != q.group || r.Version != q.version || r.Plural != q.plural {
			continue
		}
		placed := r.Namespaced && (q.namespace != "" || q.name == "") || !r.Namespaced && q.namespace == ""
		readsStatus := q.subresource == "status" && q.r.Method == http.MethodGet && r.Custom == nil
		scrapes := q.subresource == nodeMetrics && q.r.Method == http.MethodGet && r.Group == "" && r.Kind == "Node"
		if placed && (q.subresource == "" || readsStatus || scrapes || slices.Contains(r.Subresources, q.subresource)) {
			return r
		}
	}
	return nil
}

func (q *request) unknownResource() error {
	text := fmt.Sprintf("the server could not find the requested resource: Steppe has no %s; kubectl api-resources lists what it has", q.r.URL.Path)
	err := failure(http.StatusNotFound, metav1.StatusReasonNotFound, text)
	err.ErrStatus.Details = &metav1.StatusDetails{} // kubectl debug assumes that Details is not nil
	return err
}
