package state

import (
	"iter"

	"github.com/steppe-project/steppe/model"
)

// TableVolumeCopies tracks host volumes that are being moved, and their standby copies on other nodes.
const TableVolumeCopies Table = "volume_copies"

var volumeCopiesSchema = declare(keyed(TableVolumeCopies, 66, func(c *model.VolumeCopies) string { return c.VolumeID }))

// VolumeCopies returns the record of a volume's copies. It is empty if there are none.
func (s *Snapshot) VolumeCopies(volumeID string) model.VolumeCopies {
	if c := volumeCopiesSchema.get(s, volumeID); c != nil {
		return *c
	}
	return model.VolumeCopies{VolumeID: volumeID}
}

// AllVolumeCopies yields the records by volume ID. A deleted volume's record stays until the nodes have removed its leftover data.
func (s *Snapshot) AllVolumeCopies() iter.Seq[*model.VolumeCopies] { return volumeCopiesSchema.all(s) }

// JobsIn yields the jobs of a namespace.
func (s *Snapshot) JobsIn(namespace string) iter.Seq[*model.Job] {
	return s.Jobs(Range{Namespace: namespace})
}
