package translate

import (
	"cmp"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// links remembers what ties each stored object to others, for as long as its immutable row is in memory. The key is the row's
// address, because making a weak pointer for each lookup would take most of a write's time.
var (
	linksMu sync.Mutex
	links   = map[uintptr]rowLinks{}
)

type rowLinks struct {
	row   weak.Pointer[kube.Object]
	links *kubernetes.Links
}

func linksOf(o *kube.Object) *kubernetes.Links {
	key := reflect.ValueOf(o).Pointer()
	linksMu.Lock()
	defer linksMu.Unlock()
	known := links[key]
	if known.row.Value() != o {
		known = rowLinks{weak.Make(o), kubernetes.LinksOf(o)}
		links[key] = known
		runtime.AddCleanup(o, forgetLinks, key)
	}
	return known.links
}

func forgetLinks(key uintptr) {
	linksMu.Lock()
	defer linksMu.Unlock()
	if links[key].row.Value() == nil { // or else another row has the address by now
		delete(links, key)
	}
}

// records returns the objects that the change has to be converted with, oldest first. They are from its namespace, or are
// PersistentVolumes.
func (t *translation) records() (records []*model.Variable) {
	if t.State.UnusedStore(t.Key) {
		if old := t.State.Object(t.Key); old != nil {
			records = append(records, old.Record())
		}
		return records
	}
	var rows []*kube.Object
	for o := range t.State.ObjectsOfKind("", "PersistentVolume", "") {
		if o.Key.Namespace == "" && t.State.Object(kube.Key{Namespace: t.namespace, Kind: o.Key.Kind, Name: o.Key.Name}) == nil {
			rows = append(rows, o)
		}
	}
	for o := range t.State.ObjectsIn(t.namespace) {
		if o.Converted() && o.Ending == nil {
			rows = append(rows, o)
		}
	}
	var edited []*kubernetes.Links
	if old := t.State.Object(t.Key); old != nil {
		edited = append(edited, linksOf(old))
	}
	if t.Next != nil || edited == nil {
		edited = append(edited, kubernetes.LinksOf(cmp.Or(t.Next, &kube.Object{Key: t.Key})))
	}
	for i, needed := range kubernetes.Scope(seq.Map(rows, linksOf), edited...) {
		if needed && !t.isIdleStore(rows[i]) {
			v := rows[i].Record()
			v.Namespace = t.namespace
			records = append(records, v)
		}
	}
	slices.SortStableFunc(records, func(a, b *model.Variable) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.CreateTime, b.CreateTime))
	})
	return records
}
