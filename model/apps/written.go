package apps

import (
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// WrittenRetention is how long a node keeps the files of a container that has ended.
const WrittenRetention = 7 * 24 * time.Hour

// AttrWritten has the WrittenKey of each job whose files a node keeps in its trash, separated by spaces.
const AttrWritten = "unique.steppe.written"

// WrittenKey stands in AttrWritten for a job, or for an instance that has left anonymous volumes. Several may share one, which only
// costs a needless call.
func WrittenKey(namespace, name string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(namespace+"/"+name)))
}

// Written lists what an app's containers have written outside of their volumes.
type Written struct {
	// Layers are sorted by start, the newest first.
	Layers []*Layer
	// Silent names the nodes that have or may have more, and have not answered.
	Silent []string `json:",omitempty"`
}

// Layer is the writable layer of one container. In the trash, it also has the container's anonymous volumes.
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
	// VersionIndex is the JobModifyIndex of the job's version.
	VersionIndex uint64 `json:",omitempty"`
	// Times are in unix nanoseconds. EndTime is 0 while the container runs.
	StartTime, EndTime int64
	// Stopping is set if the container still runs, and has been told to stop.
	Stopping bool `json:",omitempty"`
	// Folders are the largest first.
	Folders []Folder
	// Data has the uploads and databases among the files, other than those in anonymous volumes.
	Data []Data `json:",omitempty"`
	// OnlyData is set for a starting task that is to take nothing else, because its job has changed.
	OnlyData bool `json:",omitempty"`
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
	// Volume is set for an anonymous volume, which passes to the instance's successor.
	Volume bool `json:",omitempty"`
}

// Data is a place where a container has written uploads or a database.
type Data struct {
	Path string
	Kind DataKind
}

// DataKind says how Data can be kept.
type DataKind string

// The kinds of Data.
const (
	// DataFolder can be a volume that instances share.
	DataFolder DataKind = "folder"
	// DataExclusive can be a volume, but has a database that only one process may open.
	DataExclusive DataKind = "exclusive"
	// DataSQLite and DataFile are files beside the code: see footprint.KeptFiles. Only one process may open the latter.
	DataSQLite DataKind = "sqlite"
	DataFile   DataKind = "file"
	// DataAmongCode is a folder in which a volume would hide files of the image.
	DataAmongCode DataKind = "among-code"
)

// MountPoint returns where a container has the volume for the data.
func (d Data) MountPoint() string {
	if d.Kind == DataSQLite || d.Kind == DataFile {
		return footprint.KeptFiles + d.Path
	}
	return d.Path
}

// CanBeVolume reports whether a volume for the data would leave the app its program.
func (d Data) CanBeVolume() bool { return d.Kind != DataAmongCode || !HoldsCode(d.Path) }

// HoldsCode reports whether images usually have their program in or below a directory, so that a volume there would hide it.
func HoldsCode(dir string) bool {
	usual := []string{"/", "/code", "/etc", "/home", "/opt", "/srv", "/usr", "/var", "/var/lib", "/var/www", "/var/www/html", "/workspace"}
	return path.Base(dir) == "app" || slices.Contains(usual, dir)
}

// MetaDisposable is the key in a task's meta that lists, with commas, the paths whose files may end with each instance.
const MetaDisposable = "steppe.disposable"

// DisposablePaths returns the paths of a task's MetaDisposable.
func DisposablePaths(t *model.Task) (paths []string) {
	for text := range strings.SplitSeq(t.Meta[MetaDisposable], ",") {
		if text = strings.TrimSpace(text); text != "" {
			paths = append(paths, path.Join("/", text))
		}
	}
	return paths
}

// LastingData returns the layer's Data that a task does not call disposable.
func (l *Layer) LastingData(t *model.Task) []Data {
	return slices.DeleteFunc(slices.Clone(l.Data), func(d Data) bool { return IsAmong(d.Path, DisposablePaths(t)) })
}

// IsAmong reports whether a path is, or lies below, one of some others.
func IsAmong(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return dir == "/" || subpath.Within(name, dir) })
}

// IsTaken reports whether the files in a directory have been moved out of the layer.
func (l *Layer) IsTaken(dir string) bool { return IsAmong(dir, l.Taken) }

// Waiting returns the folders that no volume or container has taken.
func (l *Layer) Waiting() []Folder {
	return slices.DeleteFunc(slices.Clone(l.Folders), func(f Folder) bool { return l.IsTaken(f.Path) })
}

// WaitingData returns the Data that no volume or container has taken.
func (l *Layer) WaitingData() []Data {
	return slices.DeleteFunc(slices.Clone(l.Data), func(d Data) bool { return l.Erased != "" || l.IsTaken(d.Path) })
}

// HasVolumes reports whether the layer has anonymous volumes that nothing has taken.
func (l *Layer) HasVolumes() bool {
	return slices.ContainsFunc(l.Waiting(), func(f Folder) bool { return f.Volume })
}

// Offers reports whether the layer may have files that a volume at a path would take.
func (l *Layer) Offers(dir string) bool {
	overlaps := func(f Folder) bool { return subpath.Within(f.Path, dir) || subpath.Within(dir, f.Path) }
	return l.Erased == "" && !l.IsTaken(dir) && slices.ContainsFunc(l.Waiting(), overlaps)
}

// KeepsWritten reports whether nodes keep what a task writes outside of its volumes.
func KeepsWritten(a *model.Allocation, job *model.Job, t *model.Task) bool {
	isLasting := job.Type == model.JobTypeService || job.Type == model.JobTypeSystem
	hasImage := Unit{Job: job, Task: t}.Image() != ""
	return isLasting && hasImage && a.Pod == nil && job.Meta[MetaDatabase] == ""
}

// KeepsWrittenFiles reports whether KeepsWritten holds for a task of an allocation.
func KeepsWrittenFiles(a *model.Allocation) bool {
	if a.Job == nil || a.Job.Group(a.TaskGroup) == nil {
		return false
	}
	return slices.ContainsFunc(a.Job.Group(a.TaskGroup).Tasks, func(t *model.Task) bool { return KeepsWritten(a, a.Job, t) })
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
