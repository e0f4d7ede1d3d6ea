package apps

import (
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// WrittenRetention is how long a node keeps the files of a container that has ended.
const WrittenRetention = 7 * 24 * time.Hour

// AttrWritten has the WrittenKey of each job whose files a node keeps in its trash, separated by spaces.
const AttrWritten = "unique.steppe.written"

// WrittenKey stands for a job in AttrWritten. Several jobs may share one, which only costs a needless call.
func WrittenKey(namespace, jobID string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(namespace+"/"+jobID)))
}

// Written lists what an app's containers have written outside of their volumes.
type Written struct {
	// Layers are sorted by start, the newest first.
	Layers []*Layer
	// Silent names the nodes that have or may have more, and have not answered.
	Silent []string `json:",omitempty"`
}

// Layer is the writable layer of one container.
type Layer struct {
	// ID is empty while the container runs.
	ID               string `json:",omitempty"`
	NodeID, NodeName string
	JobID, Task      string
	// Instance is the name of the allocation.
	AllocID, Instance string
	// JobIndex is the CreateIndex of the job, and Image the container's image as the job names it.
	JobIndex uint64
	Image    string
	// Times are in unix nanoseconds. EndTime is 0 while the container runs.
	StartTime, EndTime int64
	// Stopping is set if the container still runs, and has been told to stop.
	Stopping bool `json:",omitempty"`
	// Folders are the largest first.
	Folders []Folder
	// Taken has the paths whose files have moved into a volume. It has "/" if all are back in a container.
	Taken []string `json:",omitempty"`
	// TakeTime is when files were last taken. Left names some that stayed behind, because another file had their name.
	TakeTime int64    `json:",omitempty"`
	Left     []string `json:",omitempty"`
	// Erased says why the files were removed before their time.
	Erased string `json:",omitempty"`
}

// Folder counts the files in and below a directory.
type Folder struct {
	Path  string
	Files int
	Bytes int64
	// ChangeTime is the newest of the files' modification times, in unix nanoseconds.
	ChangeTime int64
	// More is set if the folder has more files than were counted.
	More bool `json:",omitempty"`
	// HoldsCode is set if a volume at Path would probably hide the app's program.
	HoldsCode bool `json:",omitempty"`
}

// IsTaken reports whether the files in a directory have been moved out of the layer.
func (l *Layer) IsTaken(dir string) bool {
	return slices.ContainsFunc(l.Taken, func(taken string) bool { return taken == "/" || subpath.Within(dir, taken) })
}

// Waiting returns the folders that no volume or container has taken.
func (l *Layer) Waiting() []Folder {
	return slices.DeleteFunc(slices.Clone(l.Folders), func(f Folder) bool { return l.IsTaken(f.Path) })
}

// KeepsWritten reports whether nodes keep what a task writes outside of its volumes.
func KeepsWritten(a *model.Allocation, job *model.Job, t *model.Task) bool {
	isLasting := job.Type == model.JobTypeService || job.Type == model.JobTypeSystem
	hasImage := Unit{Job: job, Task: t}.Image() != ""
	return isLasting && hasImage && a.Pod == nil && job.Meta[MetaDatabase] == ""
}

// SharedPaths returns the paths at which a setting has given a task a volume.
func SharedPaths(job *model.Job, group, task string) (paths []string) {
	for _, s := range job.Settings {
		if s.Kind == KindVolume && s.Group == group && s.Task == task {
			paths = append(paths, s.Name)
		}
	}
	return paths
}

// LacksVolumeOf reports whether an allocation writes to its own layer where the next version of its job has a shared volume.
// Its successor then waits for its end, and moves those files in.
func LacksVolumeOf(a *model.Allocation, next *model.Job) bool {
	for _, s := range next.Settings {
		if s.Kind != KindVolume || s.Group != a.TaskGroup || a.Job == nil {
			continue
		}
		if u, found := UnitOf(a.Job, s.Group, s.Task); found && u.VolumeAt(s.Name) == nil {
			return true
		}
	}
	return false
}

// IsUndeleted reports whether a job is as it came out of the trash. No other job has earlier versions when it is created.
func IsUndeleted(job *model.Job) bool {
	return job.Version > 0 && job.JobModifyIndex == job.CreateIndex
}
