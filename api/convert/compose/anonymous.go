package compose

import (
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// anonymousLabel separates the service name from the path in the label of an anonymous volume.
	anonymousLabel = ".anonymous"
	// maxPathName limits the path part of a volume's name, leaving space for the project and service names.
	maxPathName = 48
)

var (
	plainPath = lazy.Regexp(`^[a-zA-Z0-9/.-]*$`)
	notInName = lazy.Regexp(`[^a-zA-Z0-9.-]`)
)

// pathName encodes a path for use in a volume's name. A checksum distinguishes paths that would otherwise collide.
func pathName(dir string) string {
	name := notInName().ReplaceAllString(dir, "_")
	if plainPath().MatchString(dir) && len(name) <= maxPathName {
		return name
	}
	return fmt.Sprintf("%.*s_%08x", maxPathName, name, crc32.ChecksumIEEE([]byte(dir)))
}

// AnonymousPaths returns the mount points of a converted task's anonymous volumes, including those that its image
// declares.
func AnonymousPaths(t *model.Task) []string {
	var paths []string
	for _, m := range t.VolumeMounts {
		if strings.HasPrefix(m.Volume, t.Name+anonymousLabel) {
			paths = append(paths, m.Destination)
		}
	}
	return paths
}

// imageVolumes returns the paths of the image's VOLUME instructions. If the image cannot be inspected, it returns
// those of the existing job, so that a registry outage does not detach data.
func (s *service) imageVolumes() []string {
	if ask := s.p.options.Volumes; ask != nil {
		if paths, known := ask(s.image()); known {
			return paths
		}
	}
	seq.AddOnce(&s.p.uninspected, s.Name)
	return s.presentAnonymous()
}

// presentAnonymous returns the paths of the anonymous volumes that the service's job has now.
func (s *service) presentAnonymous() []string {
	if job := s.p.ownJobs[s.host.Name]; job != nil && job.Group(s.host.Name) != nil {
		for _, t := range job.Group(s.host.Name).Tasks {
			if t.Name == s.Name {
				return AnonymousPaths(t)
			}
		}
	}
	return nil
}

func (p *project) noteUnasked() {
	const most = 8
	if len(p.uninspected) == 0 {
		return
	}
	names := strings.Join(p.uninspected[:min(most, len(p.uninspected))], ", ")
	if len(p.uninspected) > most {
		names += fmt.Sprintf(" and %d more", len(p.uninspected)-most)
	}
	p.note(p.at("services"), differs, "no node could be asked for the image of %s: a VOLUME of it gets no named volume, and so no backup, "+
		"unless an earlier apply could ask or volumes lists the path", names)
}

// listImageVolumes adds the image's VOLUMEs to the service's volumes, for a taker with volumes_from. One that the service already
// has for itself alone stays so, because a shared volume has another name, and would be empty.
func (s *service) listImageVolumes(taker *service) {
	own := s.presentAnonymous()
	for _, dir := range s.imageVolumes() {
		dir = path.Join("/", dir)
		switch {
		case s.mountPoints()[dir]:
		case slices.Contains(own, dir):
			taker.note("volumes_from", differs, "%s has data of its own in %s, which is not shared: import it into a named volume, and list that", s.Name, dir)
		default:
			s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Target: dir})
		}
	}
}

// mountPoints returns the paths at which the files mount something.
func (s *service) mountPoints() map[string]bool {
	mounted := map[string]bool{}
	for _, text := range s.Tmpfs {
		target, _, _ := strings.Cut(text, ":")
		mounted[path.Clean(target)] = true
	}
	for _, v := range s.Volumes {
		mounted[path.Clean(v.Target)] = true
	}
	return mounted
}

// findAnonymous finds the paths whose anonymous volumes Compose preserves when it recreates a container.
func (s *service) findAnonymous() {
	mounted, listed := s.mountPoints(), map[string]bool{}
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeVolume && v.Source == "" && path.IsAbs(v.Target) {
			listed[path.Clean(v.Target)] = true
		}
	}
	paths := keys(listed)
	for _, dir := range s.imageVolumes() {
		if dir = path.Join("/", dir); !mounted[dir] && !slices.Contains(paths, dir) {
			paths = append(paths, dir)
		}
	}
	slices.Sort(paths)
	for _, dir := range paths {
		at := s.at("image")
		what := "the image's VOLUME " + dir
		if listed[dir] {
			at, _ = s.entry("volumes", dir)
			what = "volumes: " + dir
		}
		if s.host.startsFirst() {
			s.p.note(at, differs, "%s starts afresh at each update, because the new container starts beside the old one: give it a name to keep its data", what)
			continue
		}
		s.anonymous = append(s.anonymous, dir)
		s.p.note(at, mapped, "%s is kept in the volume %s, one for each replica, which stays on its node", what, s.anonymousVolume(dir))
	}
}

// AnonymousLabel returns the label for the volume block of a task's anonymous volume at a path. AnonymousPaths recognizes such labels.
func AnonymousLabel(task, dir string) string { return task + anonymousLabel + pathName(dir) }

func (s *service) anonymousLabel(dir string) string { return AnonymousLabel(s.Name, dir) }

func (s *service) anonymousVolume(dir string) string { return s.p.Name + "_" + s.anonymousLabel(dir) }

// declareAnonymous gives each instance its own anonymous volumes. Their names include the instance's index even if there is
// only one instance, so that it keeps its data when the service is scaled.
func (s *service) declareAnonymous() {
	for _, dir := range s.anonymous {
		b := s.host.group.Add("volume", s.anonymousLabel(dir)).Set("type", "host").Set("source", s.anonymousVolume(dir))
		b.Set("create", true).Set("access_mode", model.AccessSingleWriter)
		setNonZero(b, "per_alloc", !s.host.everywhere())
	}
}
