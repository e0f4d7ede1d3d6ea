package export

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// volumeLoader is the Dockerfile of the service that fills a volume. Its mark makes it repeat a start that was interrupted.
const volumeLoader = `FROM busybox:1
COPY files.tar /
WORKDIR /volume
CMD ["sh", "-ec", "if [ -e .loading ] || [ -z \"$(ls -A)\" ]; then touch .loading; tar -xf /files.tar; rm .loading; fi"]
`

// mount is a volume, or a part of one, at a path of a container.
type mount struct {
	*model.VolumeRequest
	target, subpath string
	readOnly        bool
}

func (s *service) addVolumes(ctx context.Context) error {
	var mounts []mount
	for _, m := range s.Task.VolumeMounts {
		mounts = append(mounts, mount{VolumeRequest: s.Group.Volumes[m.Volume], target: m.Destination, readOnly: m.ReadOnly})
		if file, isFile := footprint.KeptPath(m.Destination); isFile {
			s.leave("the link from %s into the volume at %s: have %s open the file there", file, m.Destination, s.name)
		}
	}
	for _, item := range s.list("volume_path") {
		block, _ := item.(fields)
		m := mount{VolumeRequest: s.Group.Volumes[fmt.Sprint(block["volume"])], target: fmt.Sprint(block["destination"]), readOnly: block["read_only"] == true}
		m.subpath, _ = block["path"].(string)
		mounts = append(mounts, m)
	}
	var binds []string
	for _, item := range s.list("volumes") {
		parts := append(strings.Split(fmt.Sprint(item), ":"), "", "")
		named := seq.Find(slices.Values(s.Task.NamedVolumes()), func(r *model.VolumeRequest) bool { return r.Source == parts[0] })
		if named == nil {
			binds = append(binds, fmt.Sprint(item))
		} else {
			mounts = append(mounts, mount{VolumeRequest: named, target: parts[1]})
		}
	}
	for _, m := range mounts {
		if m.VolumeRequest == nil {
			s.leave("the mount at %s of %s", m.target, s.name)
		} else if err := s.addMount(ctx, m); err != nil {
			return fmt.Errorf("volume %s: %w", m.Source, err)
		}
	}
	s.keepTogether(mounts)
	return s.addFiles(binds)
}

// keepTogether has the loader of each of a service's volumes mount the others too. On a cluster, they are then made on one node.
func (s *service) keepTogether(mounts []mount) {
	names := seq.Map(seq.Select(mounts, func(m mount) bool { return m.VolumeRequest != nil }), func(m mount) string { return s.volumeName(m.SourceFor(0)) })
	for _, name := range names {
		loader := s.services["load-"+name]
		for _, other := range names {
			if has, _ := loader["volumes"].([]string); loader != nil && other != name && !slices.Contains(has, other+":/with/"+other) {
				loader["volumes"] = append(has, other+":/with/"+other)
			}
		}
	}
}

// volumeName leaves out the app's name, with which Compose begins that of a volume anyway.
func (p *project) volumeName(volume string) string {
	name := plainName(strings.TrimPrefix(strings.TrimPrefix(volume, p.app.Name+"_"), p.app.Name+"."))
	for cmp.Or(p.origins[name], volume) != volume {
		name += "-2"
	}
	p.origins[name] = volume
	return name
}

func (s *service) addMount(ctx context.Context, m mount) error {
	name := s.volumeName(m.SourceFor(0))
	if m.PerAlloc && s.Group.Count > 1 {
		delete(s.out, "deploy")
		s.leave("all instances of %s but the first, with their volumes: see steppe volume export", s.name)
	}
	if s.volumes[name] == nil {
		s.volumes[name] = fields{}
		if err := s.addLoader(ctx, name, m.VolumeRequest); err != nil {
			return err
		}
	}
	options := fields{}
	if s.services["load-"+name] != nil {
		s.needs["load-"+name] = fields{"condition": conditions[model.ConditionCompleted]}
		options["nocopy"] = true // with the image's files, the volume would not be empty
	}
	if path.Clean(m.subpath) != "." {
		options["subpath"] = m.subpath
	}
	s.mounts = append(s.mounts, fields{"type": "volume", "source": name, "target": m.target, "read_only": m.readOnly || m.ReadOnly, "volume": options})
	return nil
}

// addLoader saves a volume's files, with a service that unpacks them.
func (p *project) addLoader(ctx context.Context, name string, r *model.VolumeRequest) error {
	if p.Archive == nil {
		return nil
	}
	if r.IsCSI() {
		p.leave("the files of the CSI or NFS volume %s", r.Source)
		return nil
	}
	dir := "volumes/" + name
	p.Say("Saving the volume %s", r.SourceFor(0))
	if err := p.writeFile(dir+"/files.tar", func(w io.Writer) error { return p.Archive(ctx, r.SourceFor(0), w) }); err != nil {
		return err
	}
	if err := p.writeText(dir+"/Dockerfile", volumeLoader); err != nil {
		return err
	}
	return p.add("load-"+name, fields{"build": "./" + dir, "volumes": []string{name + ":/volume"}})
}

// addFiles writes the task's files, and mounts them where it has had them. binds have the form SOURCE:TARGET.
func (s *service) addFiles(binds []string) error {
	dir := "files/" + s.name
	for _, t := range s.Task.Templates {
		text, rendered := s.values.files[t]
		if !rendered {
			continue
		}
		own := path.Clean("/" + fmt.Sprint(s.resolve(t.DestPath)))[1:]
		if err := s.writeText(dir+"/"+own, text); err != nil {
			return err
		}
		mode, _ := strconv.ParseUint(t.Perms, 8, 9)
		if err := s.root.Chmod(dir+"/"+own, fs.FileMode(mode)&0o111|0o644); err != nil { // the container's user is not the file's owner
			return err
		}
		covers := func(bind string) bool { return strings.HasPrefix(own+"/", path.Clean(strings.Split(bind, ":")[0])+"/") }
		if !slices.ContainsFunc(binds, covers) {
			binds = append(binds, own+":/"+own+":ro")
		}
	}
	for _, bind := range binds {
		from, _, _ := strings.Cut(bind, ":")
		if _, err := s.root.Stat(dir + "/" + from); err == nil && filepath.IsLocal(from) {
			s.mounts = append(s.mounts, "./"+dir+"/"+bind)
		} else {
			s.leave("the mount %s of %s, whose files are on its node", bind, s.name)
		}
	}
	return nil
}
