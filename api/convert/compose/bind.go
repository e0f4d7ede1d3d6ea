package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

const (
	// projectVolume is the label of the volume that replaces the project's directory. Using one volume for all
	// paths lets mounts overlap, and preserves a path's data when other mounts are added or removed.
	projectVolume = "project.dir"
	// emptyMark is a placeholder file that makes an empty directory exist. The driver does not copy it.
	emptyMark   = model.DirectoryMark
	allowsPaths = `plugin "docker" { config { volumes { enabled = true } } }`
)

var (
	// configPath matches mount targets that containers only read, even without :ro.
	configPath = lazy.Regexp(`(\.d|/provisioning|/etc/(nginx|prometheus|caddy|haproxy|mysql|postgresql))(/|$)|^/usr/share/nginx/|` +
		`(\.(cnf|sh|sql|py|js|ts|rb|html|template|pem|crt)|/(nginx|redis|httpd)\.conf|/php\.ini)$`)
	// fileName matches paths that look like files rather than directories. It is used for sources that do not
	// exist.
	fileName = lazy.Regexp(
		`[^/]\.(conf|cnf|cfg|config|ini|ya?ml|toml|json|xml|properties|hcl|txt|sh|sql|py|js|` +
			`ts|rb|php|html|template|pem|crt|key|db|sqlite3?|log|gz|jar|lock)$|` +
			`/[A-Z]\w*file$|\.env(\.\w+)?$|htpasswd$|/\.\w+rc$`)
	placeholders = []string{".gitkeep", ".keep", ".gitignore", ".DS_Store"}
)

// bindMount is a bind mount with the contents of its source.
type bindMount struct {
	types.ServiceVolumeConfig
	at      convert.Place
	ofNode  bool
	files   map[string]string // contents by relative path; "." if the source is one file
	err     error             // why the files cannot be copied to the node
	missing bool
	inline  bool // its content is in the template
	built   bool // the built image already contains the files
	tied    bool // an empty volume pins the service to the node that has this path
}

func within(name, dir string) bool {
	return subpath.Within(filepath.ToSlash(name), strings.TrimSuffix(filepath.ToSlash(dir), "/"))
}

// cleanSource normalizes a mount's source path. A path on the node keeps its forward slashes, even when the conversion runs on Windows.
func cleanSource(source string) string {
	if path.IsAbs(source) {
		return path.Clean(source)
	}
	return filepath.Clean(source)
}

func isTimeZone(name string) bool { return name == "/etc/localtime" || name == "/etc/timezone" }

// readBind reads the source of a bind mount. A path written as absolute in the file refers to the node instead,
// and is not read.
func (s *service) readBind(v types.ServiceVolumeConfig) *bindMount {
	at, entry := s.entry("volumes", v.Target)
	written := func(prefix string) bool {
		return slices.ContainsFunc(scalars(entry), func(n *yaml.Node) bool {
			return n.Value != v.Target && strings.HasPrefix(n.Value, prefix)
		})
	}
	v.Source, v.ReadOnly = cleanSource(v.Source), v.ReadOnly || isTimeZone(v.Source)
	b := &bindMount{ServiceVolumeConfig: v, at: at}
	ofProject := written(".") || s.p.above[v.Source] || within(v.Source, s.p.WorkingDir)
	if b.ofNode = !isTimeZone(v.Source) && (written(v.Source) || !ofProject); b.ofNode {
		return b
	}
	if s.p.options.Standalone && !isTimeZone(v.Source) {
		b.missing = true
	} else if b.files, b.err = readTree(v.Source); errors.Is(b.err, fs.ErrNotExist) {
		b.missing, b.err = true, nil
	} else if b.err == nil && !isTimeZone(v.Source) {
		s.p.openTree(b)
	}
	if content, given := cmp.Or(s.p.coolify, &coolify{}).contents[v.Source]; given && b.missing {
		b.files = map[string]string{".": content}
		b.missing, b.inline = false, true
	}
	if info, err := confine.Stat(v.Source); err == nil {
		b.built = b.err != nil && info.IsDir() && s.imageHas(v)
	} else {
		b.built = s.Build != nil && filepath.Clean(s.Build.Context) == v.Source
	}
	s.p.binds = append(s.p.binds, b)
	return b
}

// persistent reports whether the mount's data must be kept in the project's volume.
func (b *bindMount) persistent() bool {
	return b.built || b.err == nil && !b.ReadOnly && (len(b.files) == 0 || !configPath().MatchString(path.Clean(b.Target)))
}

// inVolume reports whether a mount overlaps one that needs the project's volume.
func (p *project) inVolume(b *bindMount) bool {
	return slices.ContainsFunc(p.binds, func(o *bindMount) bool {
		return o.persistent() && (within(b.Source, o.Source) || within(o.Source, b.Source))
	})
}

func (s *service) bind(b *bindMount) {
	note := func(v convert.Verdict, format string, args ...any) {
		s.p.note(b.at, v, "volumes: %s", fmt.Sprintf(format, args...))
	}
	shown := s.p.shown(b.Source)
	lasts := s.p.inVolume(b)
	built := slices.ContainsFunc(s.p.binds, func(o *bindMount) bool { return o.built && o.Source == b.Source })
	switch {
	case isDockerSocket(b.Source):
		note(refused, "%s: %s", b.Source, noDockerAPI)
	case !path.IsAbs(b.Source) && (b.ofNode || !filepath.IsAbs(b.Source)):
		note(refused, "%s is not a valid path on a Linux node: write %q", b.Source, "./"+path.Base(b.Target)+":"+b.Target)
	case b.ofNode:
		options := access(b.ReadOnly) + "," + cmp.Or(b.Bind, &types.ServiceVolumeBind{}).Propagation
		s.mounts = append(s.mounts, b.Source+":"+b.Target+":"+strings.TrimSuffix(options, ","))
		note(differs, "%s %s needs %s; a path that begins with ./ needs nothing", b.Source, s.whereabouts(b), allowsPaths)
	case b.missing && isTimeZone(b.Source):
		note(dropped, "%s does not exist on this machine", b.Source)
	case len(s.instanceTemplates(b.Source)) > 0:
		note(refused, "a template works only in an absolute path, or in the name of a volume")
	case built:
		setNonZero(s.mountPart(b), "from_image", b.built)
		note(differs, "%s is in the volume %s, and gets its files from the built image: build again after a change; nothing is written back",
			shown, s.p.volumeName())
	case b.err != nil:
		note(refused, "%s cannot be copied to the nodes: %v. To use it in place, write %q and give this machine's agent %s; or put it into the image",
			shown, b.err, strings.TrimSuffix(b.Source+":"+b.Target+":"+access(b.ReadOnly), ":rw"), allowsPaths)
	case b.missing && (!lasts || fileName().MatchString(b.Source) || b.Bind != nil && !bool(b.Bind.CreateHostPath)):
		note(refused, "%s does not exist: put it there, or delete this entry", shown)
	case !lasts:
		s.carry(b, s.mountCopy(b.Target, access(b.ReadOnly)), false)
		note(differs, "%s travels as a copy: apply again after a change; what the container writes there is not kept", shown)
	case len(b.files) == 0:
		s.mountWritten(b)
		note(differs, "%s is kept in the volume %s, and not in this directory", shown, s.p.volumeName())
	default:
		s.mountWritten(b)
		note(differs, "%s is kept in the volume %s: apply copies changed files there; nothing is written back", shown, s.p.volumeName())
	}
}

// mountWritten mounts a part of the project's volume, and has the mount's files and directories copied there.
func (s *service) mountWritten(b *bindMount) {
	part := s.mountPart(b)
	if len(b.files)+len(s.markedDirectories(b, true)) > 0 {
		source := s.copyPath(b.Target)
		part.Set("files", source)
		s.carry(b, source, true)
	}
}

func (p *project) volumeName() string { return p.Name + "_" + projectVolume }

// mountPart mounts the subdirectory of the project's volume that corresponds to the mount's source.
func (s *service) mountPart(b *bindMount) *convert.Block {
	if !s.host.declared[projectVolume] {
		s.host.declared[projectVolume] = true
		s.group.AddBefore(s.host.task, "volume", projectVolume).Set("type", "host").Set("source", s.p.volumeName()).Set("create", true)
		s.p.note(s.p.at("services"), differs,
			"written bind mounts live on one node: steppe volume status %s shows where. A dev agent deletes them when it ends", s.p.volumeName())
	}
	rel, _ := filepath.Rel(s.p.WorkingDir, b.Source) // both are absolute
	names := seq.Map(strings.Split(filepath.ToSlash(rel), "/"), func(name string) string {
		if name == ".." {
			return "_parent"
		}
		return name
	})
	return s.volumePath(projectVolume, path.Join(names...), b.ServiceVolumeConfig)
}

func (s *service) volumePath(volume, inside string, v types.ServiceVolumeConfig) *convert.Block {
	b := s.config.Add("volume_path").Set("volume", volume).Set("path", convert.Setting(inside)).Set("destination", convert.Setting(v.Target))
	setNonZero(b, "read_only", v.ReadOnly)
	return b
}

// carry stores a mount's files in a Steppe variable, from which they are copied into the task's directory.
func (s *service) carry(b *bindMount, source string, written bool) {
	variable := path.Join("compose", s.p.Name, "files", s.Name, path.Base(source))
	items := map[string]string{}
	marked := s.markedDirectories(b, written)
	for _, dir := range marked {
		s.markDirectory(b, source, dir, written)
	}
	for _, name := range keys(b.files) {
		key := name
		decode := ""
		if name == "." {
			key = "value"
		} else if path.Base(name) == emptyMark && slices.Contains(marked, path.Dir(name)) {
			continue
		}
		items[key], decode = s.p.encode(b.files[name])
		t := s.task.Add("template").Set("destination", convert.Literal(path.Join(source, name)))
		if b.inline {
			setMode(t, usualProgramMode) // it may be a script
		} else {
			s.p.copyMode(t, filepath.Join(b.Source, name), written)
		}
		t.Set("data", fmt.Sprintf("{{ with nomadVar %q }}{{ index . %q%s }}{{ end }}", variable, key, decode))
	}
	if len(items) > 0 {
		s.p.store(variable, items)
	}
}

// readTree reads a file, or the files of a directory without those of Git.
func readTree(source string) (map[string]string, error) {
	if info, err := confine.Stat(source); err != nil || !info.IsDir() {
		data, err := readFile(source, maxCarried)
		if err != nil {
			return nil, err
		}
		return map[string]string{".": string(data)}, nil
	}
	files := map[string]string{}
	size := 0
	err := fs.WalkDir(confine.DirFS(source), ".", func(name string, d fs.DirEntry, err error) error {
		var data []byte
		switch {
		case err != nil || name == "." || slices.Contains(placeholders, d.Name()):
			return err
		case name == ".git" && d.IsDir():
			return fs.SkipDir
		case !d.IsDir() && !d.Type().IsRegular(): // a symlink could pull in a file from outside the mount
			return fmt.Errorf("%s is a link or a special file", name)
		}
		delete(files, path.Join(path.Dir(name), emptyMark))
		if d.IsDir() {
			name = path.Join(name, emptyMark)
		} else {
			data, err = readFile(filepath.Join(source, name), maxCarried)
		}
		if files[name], size = string(data), size+len(data); size > maxCarried || len(files) > maxCarriedFiles {
			return fmt.Errorf("it has more than %d files or %d KiB", maxCarriedFiles, maxCarried>>10)
		}
		return err
	})
	return files, err
}
