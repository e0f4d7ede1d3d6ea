package place

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// anyIndex is a placeholder instance index, for requirements that are not for a specific instance. It stands for the first
// instance that has no volume claims.
const anyIndex = -1

// SetVolumes sets where to read volumes from, which must be the state at the same log index as the Fleet. If it is not set,
// placement ignores volumes.
func (f *Fleet) SetVolumes(s claims.State) { f.volumes = s }

// HasVolumes reports whether the group asks for volumes.
func (a *Ask) HasVolumes() bool { return len(a.volumes.Requests) > 0 }

// ForIndex returns the requirements of the instance with the given index. They differ between instances that have per-instance volumes.
func (a *Ask) ForIndex(index int) *Ask {
	if !a.HasVolumes() {
		return a
	}
	next := *a
	next.volumes.Index = index
	return &next
}

// WithoutVolumes returns the requirements as they would be if the named volumes were available on every node.
func (a *Ask) WithoutVolumes(names []string) *Ask {
	next := *a
	next.volumes.Requests = slices.DeleteFunc(slices.Clone(a.volumes.Requests), func(r *model.VolumeRequest) bool {
		return !r.IsCSI() && slices.Contains(names, r.SourceFor(a.volumes.Index))
	})
	return &next
}

// ledger returns the volume claims of this scheduling decision, which may be nil. The ledger is created on first use, so that
// jobs without volumes have no overhead.
func (b *Board) ledger() *claims.Ledger {
	if b.claims == nil && b.fleet.volumes != nil {
		b.claims = claims.New(b.fleet.volumes)
	}
	return b.claims
}

// indexed returns the requirements with the placeholder anyIndex replaced by a concrete instance index.
func (b *Board) indexed(a *Ask) *Ask {
	if !a.HasVolumes() || a.volumes.Index != anyIndex {
		return a
	}
	for i := range a.Group.Count {
		if !b.claimants[model.AllocName(a.Job.ID, a.Group.Name, i)] {
			return a.ForIndex(i)
		}
	}
	return a.ForIndex(0)
}

func (b *Board) addClaimant(name string) {
	seq.Put(&b.claimants, name, true)
}

func (b *Board) lacksVolume(a *Ask, n *model.Node) string {
	if !a.HasVolumes() || b.ledger() == nil {
		return ""
	}
	return b.claims.Refusal(&a.volumes, n)
}

func (b *Board) claim(a *Ask, n *model.Node) {
	if a.HasVolumes() && b.ledger() != nil {
		b.claims.Book(&a.volumes, n, "")
		b.addClaimant(model.AllocName(a.Job.ID, a.Group.Name, a.volumes.Index))
	}
}

// Claim reserves an instance's volumes on a node that has passed CheckNode. It returns the reason if that is not
// possible, and otherwise "".
func (k *Checker) Claim(nodeID string, index int) string {
	if !k.ask.HasVolumes() {
		return ""
	}
	a, n := k.ask.ForIndex(index), k.board.Node(nodeID)
	why := k.board.lacksVolume(a, n)
	if why == "" {
		k.board.claim(a, n)
	}
	return why
}

// SetInstance switches the selector to the instance with the given index. It reports whether it had to collect the
// candidates again, which is necessary when each instance has its own volumes.
func (s *Selector) SetInstance(index int) bool {
	if s.ask = s.ask.ForIndex(index); !s.ask.volumes.Varies() {
		return false
	}
	s.fill()
	return true
}

// VolumeRemedies suggests what to do about volumes that pin an instance to certain nodes.
func (b *Board) VolumeRemedies(a *Ask) []string {
	if !a.HasVolumes() || b.ledger() == nil {
		return nil
	}
	ready := func(yield func(*model.Node) bool) {
		for row := range int32(b.fleet.rows()) {
			if c, i := b.fleet.at(row); c.info[i] != nil && c.unready[i] == "" && !yield(c.info[i].node) {
				return
			}
		}
	}
	return b.claims.Remedies(&b.indexed(a).volumes, ready)
}

// PinnedByVolume reports whether a volume pins the instance with the given index to this node.
func (b *Board) PinnedByVolume(a *Ask, index int, nodeID string) bool {
	return a.HasVolumes() && b.ledger() != nil && b.claims.Tied(&a.ForIndex(index).volumes, nodeID)
}

// volumesToSpread returns the number of volumes on each node, if an instance makes new ones and its group states no preferences of
// its own. A volume stays where it is made, so packing would let the loss of one machine cost all data.
func (b *Board) volumesToSpread(a *Ask) map[string]int {
	if !a.HasVolumes() || a.mean > 0 || b.ledger() == nil {
		return nil
	}
	return b.claims.Crowding(&b.indexed(a).volumes)
}

// behindEmptier maps a score between -1 and 1 to one below those of all nodes with fewer volumes. Instances of the same group
// count more than all of these.
func behindEmptier(score float64, volumes int, peers int32) float64 {
	rank := float64(min(volumes, 999) + 1000*int(peers))
	low, high := 1/(rank+1), 1/rank
	return low + (high-low)*(score+1)/2 - 1
}
