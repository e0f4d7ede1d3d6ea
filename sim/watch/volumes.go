package watch

import "github.com/steppe-project/steppe/model"

// Names of the counters that show which situations the checks of volumes have seen.
const (
	WriterUpdated  = "writers replaced on their volume"
	WriterFollowed = "writers placed while the previous one was still stopping"
	WriterReturned = "writers placed after the previous one was lost"
	WriterAwaited  = "instances awaited on the lost node of their volume"
	OrdinalVolume  = "writers placed on a volume per instance"
)

// Writer describes the volume that an allocation may write to. It is read from the job and not from the
// allocation's claims, so that the checks do not rely on the code that they check.
type Writer struct {
	// Volume identifies the volume in the cluster. It is "" if the allocation writes to none.
	Volume string
	// Single is set if the job asks to be the only writer.
	Single bool

	perInstance bool
}

// WriterOf returns the Writer for an allocation of a job. Simulated groups have at most one volume.
func WriterOf(a *model.Allocation, j *model.Job) Writer {
	for _, r := range j.Group(a.TaskGroup).VolumeRequests() {
		if r.ReadOnly || r.AccessMode == model.AccessReader {
			continue
		}
		w := Writer{Volume: a.Namespace + "/" + r.SourceFor(a.Index()), Single: r.AccessMode == model.AccessSingleWriter, perInstance: r.PerAlloc}
		if j.OnEveryNode() { // such a job has a separate volume on each node
			w.Volume += " of node " + a.NodeID
		}
		return w
	}
	return Writer{}
}

// Excludes reports whether two writers must not run at the same time.
func (w Writer) Excludes(o Writer) bool {
	return w.Volume != "" && w.Volume == o.Volume && (w.Single || o.Single)
}

// writer checks a newly placed allocation that writes to a volume. It must be on the node where the volume was first used, and
// no conflicting writer may be scheduled to run there.
func (c *Watch) writer(a *model.Allocation) {
	w := WriterOf(a, a.Job)
	if w.Volume == "" {
		return
	}
	if node, ok := c.volumeNodes[w.Volume]; ok && node != a.NodeID {
		c.fail("%s is placed on node %s, but its volume %s is on node %s", a.Name, a.NodeID, w.Volume, node)
	}
	c.volumeNodes[w.Volume] = a.NodeID
	if w.perInstance {
		c.seen[OrdinalVolume]++
	}
	for o := range c.store.Snapshot().AllocsByNode(a.NodeID) {
		if o.ID == a.ID || !w.Excludes(WriterOf(o, o.Job)) {
			continue
		}
		switch {
		case !o.Terminal():
			c.fail("volume %s is given to two writers: %s (%s) and %s (%s)", w.Volume, o.Name, o.ID, a.Name, a.ID)
		case o.ClientStatus == model.ClientLost:
			c.seen[WriterReturned]++
		case o.ID == a.PreviousAllocation:
			c.seen[WriterUpdated]++
		case !o.ClientTerminal():
			c.seen[WriterFollowed]++
		}
	}
}
