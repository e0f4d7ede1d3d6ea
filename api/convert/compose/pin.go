package compose

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// markerPrefix starts the name of a marker: an empty volume that records which node has the data of an absolute
// path. Its name depends only on the path, so projects that write to the same path share a node.
const markerPrefix = copies.MarkerPrefix

// IsMarker reports whether a volume of a converted job is a marker: an empty volume that only pins the job to the node that has
// the data of a bind-mounted absolute path.
func IsMarker(v *model.VolumeRequest) bool { return strings.HasPrefix(v.Source, markerPrefix) }

// holdsData reports whether a mount is a path of the node that may have an application's data.
func (b *bindMount) holdsData() bool {
	return b.ofNode && path.IsAbs(b.Source) && !footprint.IsSystemPath(b.Source)
}

// spreads reports whether the Compose file asks for the replicas to run on several nodes.
func (s *service) spreads() bool {
	placement := s.Deploy.Placement
	return s.GetScale() > 1 && (placement.MaxReplicas > 0 || len(placement.Preferences) > 0 || s.hasStaticPort())
}

// pins reports whether the service's job can be pinned to the node that has a path. A global service stays on its
// nodes anyway.
func (s *service) pins() bool {
	return !s.host.everywhere() && !(s.host.spreads() && s.host.startsFirst())
}

// marker returns the name of the empty volume that pins a job to the node that has a path. Services with different placement
// constraints get different names, because for them the same path means different directories.
func (s *service) marker(dir string) string {
	name := markerPrefix + pathName(dir)
	places := slices.Sorted(slices.Values(s.host.Deploy.Placement.Constraints))
	if s.host.spreads() {
		places = append(places, s.p.Name, s.host.Name)
	}
	if len(places) > 0 {
		name += fmt.Sprintf(".%08x", crc32.ChecksumIEEE([]byte(strings.Join(places, "\n"))))
	}
	return name
}

// pin ties each job to the node that has its bind-mounted data, by adding empty "marker" volumes. A job gets markers for the
// paths that it writes, and for paths that other jobs write and that overlap its mounts.
func (p *project) pin(services []*service) {
	type use struct {
		s *service
		b *bindMount
	}
	var uses []use
	written := map[string]bool{}
	below := map[string][]string{} // the written paths under each directory, keyed by its marker volume's name
	for _, s := range services {
		for _, target := range keys(s.binds) {
			b := s.binds[target]
			if !b.holdsData() || !s.pins() {
				continue
			}
			uses = append(uses, use{s, b})
			if own := s.marker(b.Source); !b.ReadOnly && !written[own] {
				written[own] = true
				for dir := path.Dir(b.Source); dir != "/"; dir = path.Dir(dir) {
					below[s.marker(dir)] = append(below[s.marker(dir)], own)
				}
			}
		}
	}
	if len(written) == 0 {
		return
	}
	for _, u := range uses {
		markers := slices.Clone(below[u.s.marker(u.b.Source)])
		for dir := u.b.Source; dir != "/"; dir = path.Dir(dir) {
			if name := u.s.marker(dir); written[name] {
				markers = append(markers, name)
			}
		}
		u.b.tied = len(markers) > 0
		u.s.host.markers = append(u.s.host.markers, markers...)
	}
	p.anchor(services)
}

// anchor pins all jobs that are linked by shared paths or volumes to one node, by giving them a common empty volume (a marker).
// Otherwise two of them could start on different nodes, and a third that needs the data of both could not be placed.
func (p *project) anchor(services []*service) {
	parent := map[string]string{}
	var root func(name string) string
	root = func(name string) string {
		if parent[name] == "" {
			return name
		}
		parent[name] = root(parent[name])
		return parent[name]
	}
	score := map[string]int{}
	services = slices.DeleteFunc(slices.Clone(services), func(s *service) bool { return s.host.everywhere() || s.host.spreads() })
	for _, s := range services {
		for _, name := range slices.Concat(s.markers, s.sharedVolumes()) {
			if a, b := root("job "+s.host.Name), root(name); a != b {
				parent[a] = b
			}
		}
		for _, name := range s.markers {
			score[name]++
		}
	}
	for _, job := range p.site.Own { // prefer a volume that already pins one of the jobs to a node
		for _, g := range job.TaskGroups {
			for name := range g.Volumes {
				if score[name] > 0 {
					score[name] += 1 << 16
				}
			}
		}
	}
	best := map[string]string{}
	for _, name := range keys(score) {
		if score[name] > score[best[root(name)]] {
			best[root(name)] = name
		}
	}
	for _, s := range services {
		if name := best[root("job "+s.Name)]; name != "" {
			s.markers = append(s.markers, name)
		}
	}
}

// sharedVolumes returns the names of the volumes that the service may share with others.
func (s *service) sharedVolumes() []string {
	var names []string
	for _, v := range s.Volumes {
		if b := s.binds[v.Target]; b != nil && !b.ofNode && s.p.inVolume(b) {
			names = append(names, s.p.volumeName())
		} else if v.Type == types.VolumeTypeVolume && v.Source != "" && !s.p.isShared(s.p.Volumes[v.Source]) {
			names = append(names, cmp.Or(s.p.Volumes[v.Source].Name, v.Source))
		}
	}
	return names
}

func (s *service) declareMarkers() {
	slices.Sort(s.markers)
	for _, name := range slices.Compact(s.markers) {
		b := s.group.Add("volume", name).Set("type", "host").Set("source", name).Set("create", true)
		b.Set("access_mode", model.AccessMultiWriter).Set("sticky", true)
		setNonZero(b, "per_alloc", s.spreads())
	}
}

// whereabouts returns the phrase, for a note, that says on which node an absolute path is mounted.
func (s *service) whereabouts(b *bindMount) string {
	if b.holdsData() && s.pins() && !b.ReadOnly {
		return "is a path of the node where it first runs, and the service stays there (the volume " + s.marker(b.Source) + " marks it). That node's agent"
	}
	if b.tied {
		return "is a path of the node where the project writes to it, and the service stays there. That node's agent"
	}
	return "is a path of whichever node runs it, whose agent"
}
