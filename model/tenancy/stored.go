package tenancy

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// Stored measures the data that a namespace stores in the cluster, whether or not its jobs are running.
type Stored struct {
	// Bytes estimates the server memory used by the namespace's job versions, variables, objects, policies and volume records.
	Bytes                       int
	Objects, Variables, Volumes int
	// VolumeMB adds up the volumes' sizes. Unsized counts those that can grow without a limit.
	VolumeMB, Unsized int
	// TrashMB is the part of VolumeMB that volumes in the trash have.
	TrashMB int
}

// Add adds o if by is 1, and subtracts it if by is -1.
func (s *Stored) Add(o Stored, by int) {
	s.Bytes += by * o.Bytes
	s.Objects += by * o.Objects
	s.Variables += by * o.Variables
	s.Volumes += by * o.Volumes
	s.VolumeMB += by * o.VolumeMB
	s.Unsized += by * o.Unsized
	s.TrashMB += by * o.TrashMB
}

// MB returns Bytes in whole megabytes, rounded up.
func (s Stored) MB() int { return (s.Bytes + 1<<20 - 1) >> 20 }

// StoredVolume returns how much one volume counts toward a quota. The size of an NFS export is not counted, since its server controls that.
func StoredVolume(bytes, sizeMB int, nfs bool) Stored {
	s := Stored{Bytes: bytes, Volumes: 1, VolumeMB: sizeMB}
	if sizeMB == 0 && !nfs {
		s.Unsized = 1
	}
	return s
}

// LimitsStored reports whether the quota limits any kind of stored data (see Stored). r may be nil.
func (r *Resources) LimitsStored() bool {
	return r != nil && (r.Objects != 0 || r.Variables != 0 || r.Volumes != 0 || r.VolumeSizeMB != 0 || r.StateMB != 0)
}

// SetStored copies the usage figures for stored data from a Stored into the matching fields.
func (r *Resources) SetStored(s Stored) {
	r.Objects = s.Objects
	r.Variables = s.Variables
	r.Volumes = s.Volumes
	r.VolumeSizeMB = s.VolumeMB
	r.StateMB = s.MB()
}

// CheckStored refuses a write that raises a stored amount above the quota's limit. The quota must have limits for the region.
func (q *Quota) CheckStored(region string, before, after Stored) error {
	l := q.Limit(region)
	for _, c := range []struct {
		name        string
		limit, used int
		grows       bool
	}{
		{"objects", l.Objects, after.Objects, after.Objects > before.Objects},
		{"variables", l.Variables, after.Variables, after.Variables > before.Variables},
		{"volumes", l.Volumes, after.Volumes, after.Volumes > before.Volumes},
		{"volume_size", l.VolumeSizeMB, after.VolumeMB, after.VolumeMB > before.VolumeMB},
		{"state", l.StateMB, after.MB(), after.Bytes > before.Bytes},
	} {
		if c.grows && over(int64(c.limit), int64(c.used)) {
			advice := "delete what is not needed"
			if c.name == "volume_size" && after.TrashMB > 0 {
				advice = fmt.Sprintf("free the %d MB of volumes in the trash with steppe undo -erase volume NAME", after.TrashMB)
			}
			return model.Errorf(model.CodeConflict, "quota %q allows %s = %d, and this would make it %d: %s, or raise the quota",
				q.Name, c.name, max(0, c.limit), c.used, advice)
		}
	}
	if l.VolumeSizeMB != 0 && after.Unsized > before.Unsized {
		return model.Errorf(model.CodeConflict, "quota %q limits volume_size, so each new volume needs a size: "+
			"set size in its volume block, or make it beforehand with steppe volume create -size", q.Name)
	}
	return nil
}

// LimitsStored reports whether the quota limits stored data in any region. q may be nil.
func (q *Quota) LimitsStored() bool {
	return q != nil && slices.ContainsFunc(q.Limits, func(l *Limit) bool { return l != nil && l.RegionLimit.LimitsStored() })
}

// LimitsImages reports whether the quota limits the size of images in any region. q may be nil.
func (q *Quota) LimitsImages() bool {
	return q != nil && slices.ContainsFunc(q.Limits, func(l *Limit) bool { return l != nil && l.RegionLimit != nil && l.RegionLimit.ImagesMB != 0 })
}
