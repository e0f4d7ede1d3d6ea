package state

import (
	"strings"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Limits are one server's limits on the data that users store. The leader checks them before it proposes a write. They also
// apply to forks of the store.
type Limits struct {
	// Region selects which of a quota's per-region limits apply.
	Region string
	// Bytes bounds StoredBytes; 0 is no bound.
	Bytes int
}

// storedSums are running totals of the data that users store. The byte estimates differ between binary versions, so they are
// neither hashed nor saved, and commands must not read them during apply, or replicas could diverge.
type storedSums struct {
	namespaces tree.Tree[storedIn]
	bytes      int
}

type storedIn struct {
	namespace string
	tenancy.Stored
	// converted counts the objects of converted kinds. It is exact, so commands may read it.
	converted int
}

var storedIndex = index[storedIn]{order: func(a, b *storedIn) int { return strings.Compare(a.namespace, b.namespace) }}

// Stored returns how much a namespace stores. Cluster-scoped objects count toward the namespace "".
func (s *Snapshot) Stored(namespace string) tenancy.Stored { return s.storedIn(namespace).Stored }

func (s *Snapshot) storedIn(namespace string) storedIn {
	if row := s.stored.namespaces.Row(&storedIn{namespace: namespace}, storedIndex.by()); row != nil {
		return *row
	}
	return storedIn{namespace: namespace}
}

// StoredBytes is the sum of the Bytes of all namespaces.
func (s *Snapshot) StoredBytes() int { return s.stored.bytes }

// countStored is the table hook that updates storedSums when a row changes.
func countStored[T any](x *Txn, before, after *T) {
	if before != nil {
		x.addStored(weigh(before), -1)
	}
	if after != nil {
		x.addStored(weigh(after), 1)
	}
}

func (x *Txn) addStored(row storedIn, by int) {
	if row == (storedIn{}) {
		return
	}
	sum := new(x.storedIn(row.namespace))
	sum.converted += by * row.converted
	sum.Add(row.Stored, by)
	x.stored.bytes += by * row.Bytes
	if sum.Stored == (tenancy.Stored{}) {
		x.stored.namespaces.Remove(sum, storedIndex.by(), x.epoch)
	} else {
		x.stored.namespaces.Put(sum, storedIndex.by(), x.epoch)
	}
}

func weigh(row any) storedIn {
	switch r := row.(type) {
	case *kube.Object:
		one := storedIn{namespace: r.Key.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize(), Objects: 1}}
		if r.Key.Converted() {
			one.converted = 1
		}
		return one
	case *model.SealedVariable:
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize(), Variables: 1}}
	case *model.HostVolume:
		return storedIn{namespace: r.Namespace, Stored: tenancy.StoredVolume(r.Msgsize(), r.SizeMB, false)}
	case *model.CSIVolume:
		size := max(r.Capacity, r.RequestedCapacityMin, r.RequestedCapacityMax)
		return storedIn{namespace: r.Namespace, Stored: tenancy.StoredVolume(r.Msgsize(), int(size>>20), r.PluginID == model.NFSPlugin)}
	case *policy.Policy:
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize()}}
	case *apps.Record:
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Bytes}}
	case *apps.Definition:
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize()}}
	case *images.Image:
		if r.Pushed == nil { // the others are small, and few
			return storedIn{}
		}
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize()}}
	case *kinds.Record:
		return storedIn{namespace: r.Key.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize()}}
	case *Submission:
		return storedIn{namespace: r.Namespace, Stored: tenancy.Stored{Bytes: r.Msgsize()}}
	}
	job := row.(*model.Job)
	bytes := job.Msgsize()
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			bytes += valueBytes(t.Config) // Msgsize does not count the lists inside Config
		}
	}
	return storedIn{namespace: job.Namespace, Stored: tenancy.Stored{Bytes: bytes}}
}

// valueBytes estimates the memory of a decoded value.
func valueBytes(value any) int {
	bytes := 32
	switch v := value.(type) {
	case string:
		bytes += len(v)
	case []any:
		for _, item := range v {
			bytes += valueBytes(item)
		}
	case map[string]any:
		for key, item := range v {
			bytes += len(key) + valueBytes(item)
		}
	}
	return bytes
}
