package trash

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// The kinds of item in the trash, apart from Kubernetes objects.
const (
	Job       = "job"
	Variable  = "variable"
	Namespace = "namespace"
	// HostVolume is the kind of an item that stands for the Volume rows that name it.
	HostVolume = "volume"
	// App is the kind of an item that stands for a whole app, whose jobs, variables and volumes have items of their own.
	App = "app"
)

// DefaultRetention is how long an item stays unless the servers are configured otherwise.
const DefaultRetention = 7 * 24 * time.Hour

// The state machine enforces these limits, so changing one needs a feature level.
const (
	// MaxBytes bounds the trash of one namespace.
	MaxBytes = 16 << 20
	// MaxVolumes bounds the deleted volumes of one namespace. They are never displaced, so further ones are refused.
	MaxVolumes = 1000
	// minBytes is the minimum size charged for an item, which also limits the number of items.
	minBytes = 4 << 10
)

// Restored is the result of restoring an item from the trash.
type Restored struct {
	Entry Entry
	// EvalID is set for a job that starts again.
	EvalID string `json:",omitempty"`
	// Incomplete is set if the job may wait for a variable or object that is still deleted.
	Incomplete bool `json:",omitempty"`
	// Notes describe what differs from before the deletion, and which other items should be restored.
	Notes []string `json:",omitempty"`
}

// Label names the item in a message.
func (r Ref) Label() string { return fmt.Sprintf("%s %q", r.Kind, r.Name) }

// Compare orders by namespace, and then oldest first.
func (r Ref) Compare(o Ref) int {
	return cmp.Or(cmp.Compare(r.Namespace, o.Namespace), cmp.Compare(r.Index, o.Index), cmp.Compare(r.Kind, o.Kind), cmp.Compare(r.Name, o.Name))
}

// KindOf returns the kind of an item that is only a Kubernetes object.
func KindOf(key kube.Key) string {
	if key.Group == "" || key.Converted() {
		return key.Kind
	}
	return key.Kind + "." + key.Group
}

// Names reports whether r refers to the Kubernetes object with the given key. The kind is matched case-insensitively, with or
// without its API group.
func (r Ref) Names(key kube.Key) bool {
	return r.Name == key.Name && (strings.EqualFold(r.Kind, key.Kind) || strings.EqualFold(r.Kind, key.Kind+"."+key.Group))
}

// Matches reports whether r refers to this trash entry, either by the entry's own name or by that of its Kubernetes object.
func (e *Entry) Matches(r Ref) bool {
	named := r.Kind == e.Kind && r.Name == e.Name || e.ObjectKey != nil && r.Names(*e.ObjectKey)
	return named && (r.Index == 0 || r.Index == e.Index) && (e.Namespace == "" || e.Namespace == r.Namespace)
}

// Weight returns the bytes that the item counts against MaxBytes.
func (e *Entry) Weight() int { return max(e.Bytes, minBytes) }

// Revived returns the item's job as it will be restored. A finished batch job is restored as stopped, since it may be unsafe to run again.
func (i *Item) Revived() *model.Job {
	job := i.Jobs[0].Job.Copy()
	batch := job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch
	job.Stop = job.Stop || batch && job.Status == model.JobStatusDead
	return job
}

// share groups the items of one kind, or the variables of one top-level directory, oldest first.
type share struct {
	items []*Item
	bytes int
}

// Displaced returns the items to evict in order to free some bytes, given the candidates oldest first. Garbage-collected jobs
// are evicted first, and then the oldest item of the largest share. So a program that keeps deleting objects of one kind, or a
// team that owns one directory of variables, evicts its own items.
func Displaced(candidates []*Item, bytes int) (gone []*Item) {
	var shares []*share
	byName := map[[2]string]*share{}
	for _, item := range candidates {
		if item.Collected && bytes > 0 {
			gone = append(gone, item)
			bytes -= item.Weight()
			continue
		}
		name := [2]string{item.Kind}
		if dir, _, nested := strings.Cut(item.Name, "/"); nested && item.Kind == Variable {
			name[1] = dir
		}
		if byName[name] == nil {
			byName[name] = &share{}
			shares = append(shares, byName[name])
		}
		byName[name].items = append(byName[name].items, item)
		byName[name].bytes += item.Weight()
	}
	for bytes > 0 && len(gone) < len(candidates) {
		largest := slices.MaxFunc(shares, func(a, b *share) int { return cmp.Compare(a.bytes, b.bytes) })
		oldest := largest.items[0]
		largest.items = largest.items[1:]
		largest.bytes -= oldest.Weight()
		bytes -= oldest.Weight()
		gone = append(gone, oldest)
	}
	return gone
}
