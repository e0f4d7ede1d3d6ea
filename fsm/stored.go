package fsm

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
)

// StoredUnder returns how much the namespaces of a quota store. It includes the volumes that their jobs will create on first
// use, so that an admitted job is not blocked by the quota later, and the disk space of the volumes in their trash.
func StoredUnder(s *state.Snapshot, quota string) (sum tenancy.Stored) {
	for ns := range s.Namespaces(state.Range{}) {
		if ns.Quota != quota {
			continue
		}
		sum.Add(s.Stored(ns.Name), 1)
		for v := range s.VolumesInTrash(ns.Name) {
			disk := tenancy.StoredVolume(0, v.Volume.SizeMB, false)
			disk.Volumes, disk.TrashMB = 0, disk.VolumeMB
			sum.Add(disk, 1)
		}
		planned := map[string]*model.VolumeRequest{}
		for job := range s.JobsIn(ns.Name) {
			if !job.Stop && job.Status != model.JobStatusDead {
				addPlannedVolumes(s, job, planned)
			}
		}
		for _, r := range planned {
			sum.Add(tenancy.StoredVolume(0, r.SizeMB, r.NFS != ""), 1)
		}
	}
	return sum
}

// ImageBytesUnder returns the size of the built and pushed images of all namespaces under a quota.
func ImageBytesUnder(s *state.Snapshot, quota string) (bytes int64) {
	for ns := range s.Namespaces(state.Range{}) {
		if ns.Quota == quota {
			bytes += images.BytesOf(s.Images(), ns.Name)
		}
	}
	return bytes
}

// addPlannedVolumes adds the volumes that a job would create to planned, keyed by name.
func addPlannedVolumes(s *state.Snapshot, job *model.Job, planned map[string]*model.VolumeRequest) {
	for _, g := range job.TaskGroups {
		count := g.Count
		if g.Autoscaled() {
			count = int(g.Scaling.Max)
		}
		for _, r := range g.VolumeRequests() {
			for i := 0; r.Create && i < count && (i == 0 || r.PerAlloc); i++ {
				name := r.SourceFor(i)
				if len(s.VolumesNamed(job.Namespace, name)) == 0 && s.CSIVolume(job.Namespace, name) == nil && len(s.NodesOffering(name)) == 0 {
					planned[name] = r
				}
			}
		}
	}
}
