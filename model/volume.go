package model

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Access modes of volumes. Only AccessSingleWriter keeps other writers out.
const (
	AccessReader       = "single-node-reader-only"
	AccessWriter       = "single-node-writer"
	AccessSingleWriter = "single-node-single-writer"
	AccessMultiWriter  = "single-node-multi-writer"
)

// AccessModes lists the access modes.
var AccessModes = []string{AccessReader, AccessWriter, AccessSingleWriter, AccessMultiWriter}

// States of a volume. An unavailable one is being deleted, or its node is down.
const (
	VolumeReady       = "ready"
	VolumeUnavailable = "unavailable"
)

const (
	// VolumePlugin is the PluginID of the volumes whose directories Steppe makes and removes.
	VolumePlugin = "mkdir"
	// AttachFileSystem is the only attachment mode of host volumes.
	AttachFileSystem = "file-system"
	// AttrVolumesDir is the node attribute with the directory in which it creates volumes. Agents without volume
	// support do not set it.
	AttrVolumesDir = "unique.storage.volumes_dir"
	// AttrStoragePlugin is a node attribute prefix. It is followed by the name of a storage plugin in the node's plugin_dir.
	AttrStoragePlugin = "steppe.storage.plugin."
)

// IsPluginName reports whether a name is valid for a network or storage plugin.
func IsPluginName(name string) bool { return PlainName(name, maxNetworkName, "_.-") }

// HostVolume is a directory of one node that outlives allocations. Its name is unique
// within namespace and node. Times are unix nanoseconds.
type HostVolume struct {
	Namespace                 string
	ID                        string
	Name                      string
	PluginID                  string // "" for a registered or static path
	NodePool                  string
	NodeID                    string
	NodeName                  string
	Constraints               []*Constraint `json:",omitempty"`
	RequestedCapacityMinBytes int64
	RequestedCapacityMaxBytes int64
	CapacityBytes             int64
	RequestedCapabilities     []*HostVolumeCapability
	Parameters                map[string]string `json:",omitempty"`
	HostPath                  string
	State                     string
	// Static marks a record for a volume that is defined in an agent's configuration. It exists to tie jobs to that
	// volume.
	Static bool `json:",omitempty"`
	// OnFirstUse is set if the directory is created by the first allocation that uses the volume.
	OnFirstUse bool `json:",omitempty"`
	// KeptBy names the sticky and stateful instances that are pinned to this volume.
	KeptBy []string      `json:",omitempty"`
	Policy *VolumePolicy `msg:",omitempty" json:",omitempty"`
	// SizeMB is the size limit of a volume that is a file system image, and 0 for other volumes.
	SizeMB int `msg:",omitempty" json:",omitempty"`
	// Epoch increases whenever a copy on another node becomes the primary volume. Data of an older epoch is outdated.
	Epoch uint64 `msg:",omitempty" json:",omitempty"`
	// Closed is VolumeMoving or VolumeRestoring while no new allocation may use the volume.
	Closed string `msg:",omitempty" json:",omitempty"`
	// Replacement marks the volume of a member that was made when its group had been running already: see EnvReplacement.
	Replacement bool `msg:",omitempty" json:",omitempty"`
	CreateIndex uint64
	CreateTime  int64
	ModifyIndex uint64
	ModifyTime  int64
	// Allocations lists the allocations that claim the volume. It is only set in API responses.
	Allocations []*AllocListStub `json:",omitempty"`
	// Move, Standby, LastBackup and BackupProblem are only set in API responses. LastBackup is the instant of the
	// newest good backup, and BackupProblem why the last attempt failed.
	Move          *VolumeMove    `msg:",omitempty" json:",omitempty"`
	Standby       *VolumeStandby `msg:",omitempty" json:",omitempty"`
	LastBackup    int64          `msg:",omitempty" json:",omitempty"`
	BackupProblem string         `msg:",omitempty" json:",omitempty"`
	// Problem is only set in API responses, if the volume's directory is gone.
	Problem string `msg:",omitempty" json:",omitempty"`
	// ClaimLabels are those of its claim, once the StatefulSet that gave them is deleted.
	ClaimLabels map[string]string `msg:",omitempty" json:"-"`
}

// External reports whether a plugin in plugin_dir makes and removes the volume.
func (v *HostVolume) External() bool { return v.PluginID != "" && v.PluginID != VolumePlugin }

// HostVolumeCapability is one way in which a volume may be used.
type HostVolumeCapability struct{ AttachmentMode, AccessMode string }

// VolumeClaim is an allocation's use of a volume.
type VolumeClaim struct {
	Request   string // the label of the volume block; "" for a named volume of a container
	Name      string
	ID        string // "" for a static volume
	HostPath  string
	ReadOnly  bool
	Exclusive bool // no other allocation writes
	Make      bool // the node makes the directory if it is missing
	Seed      bool // an empty volume gets the image's files
	// SizeMB is the size of an image volume at the time of the claim.
	SizeMB int `msg:",omitempty" json:",omitempty"`
	// Standby is set if the volume has a standby on another node, which may take over while this node is down.
	Standby bool `msg:",omitempty" json:",omitempty"`
	// ManualPromotion is set if only an operator can fail the volume over to its standby copy.
	ManualPromotion bool `msg:",omitempty" json:",omitempty"`
	// PluginID is set for a CSI volume. Then Name is its id, ID is "namespace/id", and HostPath is empty.
	PluginID       string `msg:",omitempty" json:",omitempty"`
	AccessMode     string `msg:",omitempty" json:",omitempty"`
	AttachmentMode string `msg:",omitempty" json:",omitempty"`
}

// IsCSI reports whether the claim is on a CSI volume.
func (c *VolumeClaim) IsCSI() bool { return c.PluginID != "" }

// BothWrite reports whether two claims on one node write to the same volume.
func (c *VolumeClaim) BothWrite(o *VolumeClaim) bool {
	same := c.HostPath == o.HostPath && (!c.IsCSI() || c.ID == o.ID)
	return same && !c.ReadOnly && !o.ReadOnly
}

// Excludes reports whether two claims on the same node conflict.
func (c *VolumeClaim) Excludes(o *VolumeClaim) bool {
	return c.BothWrite(o) && (c.Exclusive || o.Exclusive)
}

// DiskSource is an earlier allocation that may have the sticky disk of an instance.
type DiskSource struct{ AllocID, NodeID, NodeName string }

// DiskRetention is how long the sticky disk of an ended allocation waits for the instance's next one, which may be delayed.
const DiskRetention = 24 * time.Hour

// KeepsDisk reports whether a replacement gets its predecessor's files. Migrate implies sticky.
func (g *TaskGroup) KeepsDisk() bool {
	return g != nil && g.EphemeralDisk != nil && (g.EphemeralDisk.Sticky || g.EphemeralDisk.Migrate)
}

// IsCSI reports whether the request is for a CSI volume.
func (r *VolumeRequest) IsCSI() bool { return r.Type == VolumeTypeCSI }

// SourceFor returns the name of the volume for the instance with the given index.
func (r *VolumeRequest) SourceFor(index int) string {
	if r.PerAlloc {
		return r.Source + "[" + strconv.Itoa(index) + "]"
	}
	return r.Source
}

var volumeName = lazy.Regexp(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*(\[[0-9]+\])?$`)

// VolumeNameRule says in words what IsVolumeName checks.
const VolumeNameRule = "up to 128 letters, digits and _ . -, beginning with a letter or digit"

// IsVolumeName reports whether a volume can be made under a name.
func IsVolumeName(name string) bool { return len(name) <= 128 && volumeName().MatchString(name) }

// VolumeRequests returns the group's volume blocks, sorted by label, followed by the named volumes of its
// containers, whose Name is empty.
func (g *TaskGroup) VolumeRequests() []*VolumeRequest {
	if g == nil {
		return nil
	}
	var out []*VolumeRequest
	if len(g.Volumes) > 0 {
		for _, label := range seq.SortedKeys(g.Volumes) {
			if v := g.Volumes[label]; v != nil {
				r := *v
				r.Name = label
				out = append(out, &r)
			}
		}
	}
	for _, t := range g.Tasks {
		for _, r := range t.NamedVolumes() {
			if i := slices.IndexFunc(out, func(o *VolumeRequest) bool { return o.Name == "" && o.Source == r.Source }); i >= 0 {
				out[i].ReadOnly = out[i].ReadOnly && r.ReadOnly
			} else {
				out = append(out, r)
			}
		}
	}
	return out
}

// NamedVolumes returns the Docker-style named volumes in a container's config.
func (t *Task) NamedVolumes() []*VolumeRequest {
	var out []*VolumeRequest
	for _, m := range t.namedMounts() {
		out = append(out, m.Volume)
	}
	return out
}

// Mount is a volume at a clean, absolute path of a task. The volume is read-only if the mount is.
type Mount struct {
	Path   string
	Volume *VolumeRequest
}

// Mounts returns the volumes that one of the group's tasks mounts, by blocks or by their plain names.
func (g *TaskGroup) Mounts(t *Task) []Mount {
	mounts := t.namedMounts()
	for _, m := range t.VolumeMounts {
		if r := g.Volumes[m.Volume]; r != nil {
			mounted := *r
			mounted.Name, mounted.ReadOnly = m.Volume, r.ReadOnly || m.ReadOnly
			mounts = append(mounts, Mount{path.Join("/", m.Destination), &mounted})
		}
	}
	return mounts
}

func (t *Task) namedMounts() []Mount {
	if t == nil || footprint.Driver(t.Driver) != footprint.Container {
		return nil
	}
	var out []Mount
	for _, text := range seq.Flatten[string](t.Config["volumes"]) {
		if parts := strings.Split(text, ":"); len(parts) > 1 && IsVolumeName(parts[0]) && !t.hasFile(parts[0]) {
			readOnly := len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")
			out = append(out, Mount{path.Join("/", parts[1]), &VolumeRequest{Source: parts[0], ReadOnly: readOnly, Create: true}})
		}
	}
	for _, key := range []string{"mount", "mounts"} {
		for _, m := range seq.Flatten[map[string]any](t.Config[key]) {
			kind, _ := m["type"].(string)
			target, _ := m["target"].(string)
			if source, _ := m["source"].(string); cmp.Or(kind, "volume") == "volume" && IsVolumeName(source) {
				out = append(out, Mount{path.Join("/", target), &VolumeRequest{Source: source, ReadOnly: m["readonly"] == true, Create: true}})
			}
		}
	}
	return out
}

// hasFile reports whether the task is given a file or directory of this name.
func (t *Task) hasFile(name string) bool {
	below := func(destination string) bool { return subpath.Within(path.Clean("/"+destination), "/"+name) }
	return slices.Contains([]string{"alloc", "local", "secrets", "private", "tmp"}, name) ||
		slices.ContainsFunc(t.Templates, func(f *Template) bool { return f != nil && below(f.DestPath) }) ||
		slices.ContainsFunc(t.Artifacts, func(f *TaskArtifact) bool { return f != nil && below(f.RelativeDest) })
}

// OnEveryNode reports whether the job is of type system or sysbatch.
func (j *Job) OnEveryNode() bool { return j.Type == JobTypeSystem || j.Type == JobTypeSysbatch }
