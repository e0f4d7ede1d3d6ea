package apps

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

var (
	plainVolume = lazy.Regexp(`^[a-zA-Z0-9][\w-]{0,49}(/\w{1,20}){1,3}$`)
	notInVolume = lazy.Regexp(`[^a-zA-Z0-9]+`)
)

// VolumeName returns the name of the volume that an app shares at a clean path, such as shop.app-media.
func VolumeName(app, dir string) string {
	if plainVolume().MatchString(app+dir) && !strings.Contains(app, "/") {
		return app + "." + strings.ReplaceAll(dir[1:], "/", "-")
	}
	words := strings.Trim(notInVolume().ReplaceAllString(app+dir, "-"), "-")
	return strings.TrimPrefix(fmt.Sprintf("%.80s-%08x", words, crc32.ChecksumIEEE([]byte(app+":"+dir))), "-")
}

// IsImageVolume reports whether a volume was made for a VOLUME of an image, so that each instance has its own. r may be nil.
func IsImageVolume(r *model.VolumeRequest) bool {
	return r != nil && strings.Contains(r.Name, ".anonymous_")
}

// VolumeAt returns what the unit mounts at a clean path, or nil. Of a mount in the driver's config, it has only the Source.
func (u Unit) VolumeAt(dir string) *model.VolumeRequest {
	for _, m := range u.Task.VolumeMounts {
		if r := u.Group.Volumes[m.Volume]; r != nil && path.Clean(m.Destination) == dir {
			named := *r
			named.Name = m.Volume
			return &named
		}
	}
	mounts, _ := u.Task.Config["volumes"].([]any)
	for _, mount := range mounts {
		if parts := strings.Split(fmt.Sprint(mount), ":"); len(parts) > 1 && path.Clean(parts[1]) == dir {
			return &model.VolumeRequest{Source: parts[0]}
		}
	}
	return nil
}

// Mount mounts a host volume that other instances use too, and that is made on first use. sizeMB may be 0.
func (u Unit) Mount(dir, volume string, sizeMB int) {
	u.put(u.Mark(KindVolume, dir), jsonText(newRequest(VolumeName("shared", dir), volume, sizeMB)))
}

// keptLabel begins the label of a volume that a release has added by itself.
const keptLabel = "kept"

// Keep is Mount for the data of this service alone, which nobody has asked for.
func (u Unit) Keep(data Data, volume string, sizeMB int) {
	r := newRequest(VolumeName(keptLabel, data.Path), volume, sizeMB)
	if data.Kind == DataExclusive || data.Kind == DataFile {
		r.AccessMode = model.AccessSingleWriter
	}
	s := u.Mark(KindVolume, data.MountPoint())
	s.Own = true
	u.put(s, jsonText(r))
}

// Keeps reports whether Keep has given the unit a volume for a path.
func (u Unit) Keeps(name string) bool {
	r := cmp.Or(u.VolumeAt(name), u.VolumeAt(footprint.KeptFiles+name))
	return r != nil && IsKeptLabel(r.Name)
}

// IsKeptLabel reports whether Keep has made the volume block with a label.
func IsKeptLabel(label string) bool {
	return strings.HasPrefix(label, keptLabel+".") || strings.HasPrefix(label, keptLabel+"-")
}

func newRequest(label, volume string, sizeMB int) *model.VolumeRequest {
	return &model.VolumeRequest{Name: label, Type: model.VolumeTypeHost, Source: volume, Create: true, SizeMB: sizeMB}
}

func (u Unit) getVolume(dir string) string {
	if r := u.VolumeAt(dir); r != nil {
		return jsonText(r)
	}
	return ""
}

func (u Unit) putVolume(dir, text string) {
	old := u.VolumeAt(dir)
	u.Task.VolumeMounts = slices.DeleteFunc(u.Task.VolumeMounts, func(m *model.VolumeMount) bool { return path.Clean(m.Destination) == dir })
	mountsOld := func(t *model.Task) bool {
		return slices.ContainsFunc(t.VolumeMounts, func(m *model.VolumeMount) bool { return m.Volume == old.Name })
	}
	if old != nil && !slices.ContainsFunc(u.Group.Tasks, mountsOld) {
		putIf(&u.Group.Volumes, old.Name, nil, false)
	}
	if r := new(model.VolumeRequest); json.Unmarshal([]byte(text), r) == nil && r.Name != "" {
		seq.Put(&u.Group.Volumes, r.Name, r)
		u.Task.VolumeMounts = append(u.Task.VolumeMounts, &model.VolumeMount{Volume: r.Name, Destination: dir, PropagationMode: "private"})
	}
}

// FirstVolumes returns the host volumes of a job's first instances.
func FirstVolumes(job *model.Job) (names []string) {
	for _, g := range job.TaskGroups {
		for _, r := range seq.Select(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return !r.IsCSI() }) {
			names = append(names, r.SourceFor(0))
		}
	}
	return names
}

// MetaSharesVolumes is "true" in a job of steppe run, where the name of a volume means the same one as in other jobs.
const MetaSharesVolumes = "steppe.shares_volumes"
