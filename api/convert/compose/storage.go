package compose

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
)

const (
	// maxCarried fits a variable as base64.
	maxCarried      = 700 << 10
	maxCarriedFiles = 64
)

var (
	// configDir matches directories that containers only read, even without :ro.
	configDir   = regexp.MustCompile(`\.d$|/provisioning(/|$)|^/usr/share/nginx/|/htdocs$|/etc/(nginx|prometheus|caddy|haproxy|mysql|redis|postgresql)(/|$)`)
	notInPath   = regexp.MustCompile(`[^\w.-]+`)
	tmpfsOption = regexp.MustCompile(`^(size=\d+\w*|mode=\d+|r[ow]|(no)?exec|nosuid|nodev)$`)
)

func (s *service) declareVolumes() {
	seen := map[string]bool{"": true}
	for _, mount := range s.Volumes {
		if mount.Type != types.VolumeTypeVolume || seen[mount.Source] {
			continue
		}
		seen[mount.Source] = true
		v, at := s.p.Volumes[mount.Source], s.p.at("volumes", mount.Source)
		b := s.group.Add("volume", mount.Source).Set("type", "host").Set("source", v.Name)
		given(b, "create", !bool(v.External))
		switch u := s.Deploy.UpdateConfig; {
		case bool(v.External):
			s.p.note(at, differs, "Docker's volumes are not seen, and jobs wait for this one: steppe volume create %s", v.Name)
		case v.Driver != "" && v.Driver != "local":
			s.p.note(s.p.at("volumes", mount.Source, "driver"), refused, "driver: %s", noVolumeDrivers)
		default:
			s.p.note(at, mapped, "volume %s, made on first use; its services run on its node", v.Name)
			private := v.Name == s.p.Name+"_"+mount.Source && s.p.writers[v.Name] == 1
			if private && (u == nil || u.Order != "start-first") { // a database must end before its successor starts
				b.Set("access_mode", "single-node-single-writer")
			}
		}
	}
}

func (s *service) storage() {
	tmpfs := each(s.Tmpfs, s.tmpfs)
	for _, v := range s.Volumes {
		switch kind := s.oneOf("volumes", v.Type, types.VolumeTypeVolume, types.VolumeTypeBind, types.VolumeTypeTmpfs); {
		case kind == types.VolumeTypeBind:
			s.bind(v)
		case kind == types.VolumeTypeTmpfs:
			o := cmp.Or(v.Tmpfs, &types.ServiceVolumeTmpfs{})
			tmpfs = append(tmpfs, fmt.Sprintf("%s:%s,size=%d,mode=%o", v.Target, access(v.ReadOnly), o.Size, cmp.Or(o.Mode, 0o1777)))
		case kind == "":
		case !path.IsAbs(v.Target):
			s.note("volumes", refused, "%q is no absolute path: write NAME:/PATH, with a name of two letters or more", v.Target)
		case v.Source == "":
			at, _ := s.entry("volumes", v.Target)
			s.p.note(at, differs, "volumes: %s starts afresh with each container: give it a name to keep its data", v.Target)
			s.mounts = append(s.mounts, v.Target)
		default:
			given(s.task.Add("volume_mount").Set("volume", v.Source).Set("destination", v.Target), "read_only", v.ReadOnly)
		}
	}
	for _, ref := range s.Secrets {
		s.object("secrets", "/run/secrets", types.FileReferenceConfig(ref), types.FileObjectConfig(s.p.Secrets[ref.Source]))
	}
	for _, ref := range s.Configs {
		s.object("configs", "/", types.FileReferenceConfig(ref), types.FileObjectConfig(s.p.Configs[ref.Source]))
	}
	s.config.Set("volumes", each(s.mounts, convert.Setting)).Set("tmpfs", each(tmpfs, convert.Setting))
}

func (s *service) tmpfs(text string) string {
	target, options, ok := strings.Cut(text, ":")
	for option := range strings.SplitSeq(options, ",") {
		if ok && !tmpfsOption.MatchString(option) {
			s.oneOf("tmpfs", option, "size=BYTES", "mode=1777", "noexec", "ro")
			return target
		}
	}
	return text
}

func access(readOnly bool) string {
	if readOnly {
		return "ro"
	}
	return "rw"
}

func isText(content string) bool {
	return utf8.ValidString(content) && !strings.Contains(content, "\x00")
}

// encode gives a file as a variable's item, and the end of the pipeline that restores it.
func (p *project) encode(content string) (item, decode string) {
	if isText(content) {
		p.listen(content)
		return content, ""
	}
	return base64.StdEncoding.EncodeToString([]byte(content)), " | print | base64Decode"
}

// mountCopy mounts a path of the task's secrets directory, since any file may hold a password.
func (s *service) mountCopy(target, mode string) (source string) {
	source = "secrets/files/" + notInPath.ReplaceAllString(path.Base(target), "_")
	for slices.ContainsFunc(s.mounts, func(m string) bool { return strings.HasPrefix(m, source+":") }) {
		source += "_"
	}
	s.mounts = append(s.mounts, source+":"+target+":"+mode)
	return source
}

// object mounts a secret or a config.
func (s *service) object(kind, dir string, ref types.FileReferenceConfig, o types.FileObjectConfig) {
	at, variable, decode := s.p.at(kind, ref.Source), path.Join("compose", s.p.Name, kind, ref.Source), ""
	if o.File != "" {
		data, err := readFile(o.File, maxCarried)
		if o.Content = string(data); err != nil {
			s.p.note(s.p.at(kind, ref.Source, "file"), refused, "file: %s: %v: put the file there, or write external: true", s.p.shown(o.File), err)
			return
		}
	} else if value, set := s.p.env[o.Environment]; o.Environment != "" && o.Content == "" {
		if o.Content = value; !set {
			s.p.note(at, refused, "environment: %s is not set: export it, or set it in .env", o.Environment)
			return
		}
	}
	if o.External {
		variable = path.Join("compose", kind, o.Name)
		s.p.note(at, differs, "tasks wait until it exists: steppe var put %s value=@FILE", variable)
	} else {
		o.Content, decode = s.p.encode(o.Content)
		s.p.store(variable, map[string]string{"value": o.Content})
		s.p.note(at, mapped, "variable %s", variable)
	}
	target := cmp.Or(ref.Target, ref.Source)
	if !path.IsAbs(target) {
		target = path.Join(dir, target)
	}
	b := s.task.Add("template").Set("destination", s.mountCopy(target, "ro")).Set("data", fmt.Sprintf("{{ with nomadVar %q }}{{ .value%s }}{{ end }}", variable, decode))
	if ref.Mode != nil {
		b.Set("perms", fmt.Sprintf("%04o", int64(*ref.Mode)))
	} else {
		b.Set("perms", permsOf(o.File))
	}
	for _, owner := range [][2]string{{"uid", ref.UID}, {"gid", ref.GID}} {
		if id, err := strconv.Atoi(owner[1]); err == nil {
			b.Set(owner[0], id)
		} else {
			s.oneOf(kind, owner[1], "a number as "+owner[0])
		}
	}
}

// permsOf keeps a program executable. Other files get the default, which every user of the image reads.
func permsOf(file string) string {
	if info, err := os.Stat(file); err == nil && info.Mode()&0o100 != 0 {
		return "0755"
	}
	return ""
}

// bind carries configuration of the project to the node, and leaves other paths to the node.
func (s *service) bind(v types.ServiceVolumeConfig) {
	at, entry := s.entry("volumes", v.Target)
	ofProject := strings.HasPrefix(v.Source+"/", s.p.WorkingDir+"/") ||
		slices.ContainsFunc(scalars(entry), func(n *yaml.Node) bool { return strings.HasPrefix(n.Value, ".") })
	named := fmt.Sprintf("for data write %q and list that name under the file's volumes", s.Name+"-"+path.Base(v.Target)+":"+v.Target)
	switch {
	case strings.HasSuffix(v.Source, "docker.sock") || strings.HasSuffix(v.Source, "podman.sock"):
		s.p.note(at, refused, "volumes: %s: %s", v.Source, noDockerAPI)
	case !path.IsAbs(v.Source):
		s.p.note(at, refused, "volumes: %s is no path of a Linux node: %s", v.Source, named)
	case !ofProject && v.Source != "/etc/localtime" && v.Source != "/etc/timezone":
		options := access(v.ReadOnly) + "," + cmp.Or(v.Bind, &types.ServiceVolumeBind{}).Propagation
		s.mounts = append(s.mounts, v.Source+":"+v.Target+":"+strings.TrimSuffix(options, ","))
		s.p.note(at, differs, `volumes: %s is a path of whichever node runs it, whose agent needs plugin "docker" { config { volumes { enabled = true } } }; %s`, v.Source, named)
	default:
		v.ReadOnly = v.ReadOnly || !ofProject
		if files, err := readConfiguration(v); errors.Is(err, fs.ErrNotExist) && path.Ext(v.Source) != "" {
			s.p.note(at, refused, "volumes: %s does not exist: put it there, or delete this entry", s.p.shown(v.Source))
		} else if err != nil {
			s.p.note(at, refused, "volumes: %s cannot travel to the nodes: %v; %s; for code that the image has, delete this entry", s.p.shown(v.Source), err, named)
		} else {
			s.p.note(at, differs, "volumes: %s travels as a copy in the variable %s: apply again after a change; nothing is written back", s.p.shown(v.Source), s.carry(v, files))
		}
	}
}

func (s *service) carry(v types.ServiceVolumeConfig, files map[string]string) (variable string) {
	source, items := s.mountCopy(v.Target, access(v.ReadOnly)), map[string]string{}
	variable = path.Join("compose", s.p.Name, "files", s.Name, path.Base(source))
	for _, name := range keys(files) {
		key, decode := name, ""
		if name == "." {
			key = "value"
		}
		items[key], decode = s.p.encode(files[name])
		s.task.Add("template").Set("destination", convert.Literal(path.Join(source, name))).Set("perms", permsOf(filepath.Join(v.Source, name))).
			Set("data", fmt.Sprintf("{{ with nomadVar %q }}{{ index . %q%s }}{{ end }}", variable, key, decode))
	}
	s.p.store(variable, items)
	return variable
}

// readConfiguration reads the files of a bind mount, unless they may be data. A single file is ".".
func readConfiguration(v types.ServiceVolumeConfig) (map[string]string, error) {
	errWritable := errors.New("what the container writes would be lost (add :ro if it only reads)")
	if info, err := os.Stat(v.Source); err != nil || !info.IsDir() {
		data, err := readFile(v.Source, maxCarried)
		if err == nil && !v.ReadOnly && (len(data) == 0 || !isText(string(data))) {
			err = errWritable
		}
		return map[string]string{".": string(data)}, err
	}
	files, size := map[string]string{}, 0
	err := fs.WalkDir(os.DirFS(v.Source), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if !d.Type().IsRegular() { // a link would carry a file from outside the mount
			return fmt.Errorf("%s is a link or a special file", name)
		}
		data, err := readFile(filepath.Join(v.Source, name), maxCarried)
		if files[name], size = string(data), size+len(data); size > maxCarried || len(files) > maxCarriedFiles {
			return fmt.Errorf("it has more than %d files or %d KiB", maxCarriedFiles, maxCarried>>10)
		}
		return err
	})
	if err == nil && len(files) == 0 {
		err = errors.New("it is empty")
	} else if err == nil && !v.ReadOnly && !configDir.MatchString(path.Clean(v.Target)) {
		err = errWritable
	}
	return files, err
}
