package compose

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxCarried is the most bytes of mounted files that fit in a variable as base64.
	maxCarried      = 700 << 10
	maxCarriedFiles = 64
)

var (
	notInPath   = lazy.Regexp(`[^\w.-]+`)
	tmpfsOption = lazy.Regexp(`^(size=\d+[\w%]*|nr_inodes=\d+\w*|(mode|uid|gid)=\d+|r[ow]|(no)?(exec|suid|dev)|(no|nodir|rel|strict)atime|sync)$`)
)

// gatherMounts reads the service's bind mounts, and adds the mounts from volumes_from. It need not check for cycles, because
// compose-go has already rejected them.
func (s *service) gatherMounts() {
	if s.binds != nil {
		return
	}
	s.binds = map[string]*bindMount{}
	for i, v := range s.Volumes {
		if o := s.p.Volumes[v.Source].DriverOpts; v.Type == types.VolumeTypeVolume && o["o"] == "bind" && o["device"] != "" {
			v.Type, v.Source = types.VolumeTypeBind, o["device"]
			if !path.IsAbs(v.Source) {
				v.Source = path.Join(s.p.WorkingDir, v.Source)
			}
		}
		s.Volumes[i] = v
		if v.Type == types.VolumeTypeBind {
			s.binds[v.Target] = s.readBind(v)
		}
	}
	for _, text := range slices.Backward(s.VolumesFrom) {
		if name, mode, _ := strings.Cut(text, ":"); s.p.services[name] != nil {
			s.takeMounts(s.p.services[name], mode == "ro")
		} else {
			s.note("volumes_from", refused, "%s is no service of the project: list the same named volumes in both", text)
		}
	}
}

func (s *service) takeMounts(from *service, readOnly bool) {
	from.gatherMounts()
	from.listImageVolumes(s)
	if len(from.Volumes) == 0 && slices.Contains(s.p.uninspected, from.Name) {
		s.note("volumes_from", refused, "no node could be asked for the VOLUMEs of %s: try again, or list their paths under its volumes", from.Name)
	}
	for i, v := range from.Volumes {
		if v.Type == types.VolumeTypeTmpfs || slices.ContainsFunc(s.Volumes, func(o types.ServiceVolumeConfig) bool { return o.Target == v.Target }) {
			continue
		}
		if v.Type == types.VolumeTypeVolume && v.Source == "" {
			if s.p.Volumes == nil {
				s.p.Volumes = types.Volumes{}
			}
			v.Source = from.Name + notInPath().ReplaceAllString(v.Target, "_")
			from.Volumes[i], s.p.Volumes[v.Source] = v, types.VolumeConfig{Name: s.p.Name + "_" + v.Source}
		}
		v.ReadOnly = v.ReadOnly || readOnly
		s.Volumes = append(s.Volumes, v)
		if v.Type == types.VolumeTypeBind {
			b := *from.binds[v.Target]
			b.ReadOnly, b.built = b.ReadOnly || readOnly, false
			s.binds[v.Target] = &b
		}
	}
}

func (s *service) declareVolumes() {
	seen := s.host.declared
	for _, mount := range s.Volumes {
		if mount.Type != types.VolumeTypeVolume || mount.Source == "" || seen[mount.Source] {
			continue
		}
		seen[mount.Source] = true
		at := s.p.at("volumes", mount.Source)
		v, perInstance := s.volumeOf(mount.Source)
		s.checkVolumeTemplates(mount.Source)
		b := s.host.group.Add("volume", mount.Source).Set("type", "host").Set("source", v.Name)
		setNonZero(b, "per_alloc", perInstance && !s.host.everywhere())
		if s.p.isShared(v) {
			s.p.declareShared(b, mount.Source, v)
			s.extendVolume(b, mount.Source)
			continue
		}
		setNonZero(b, "create", !bool(v.External))
		switch u := s.host.Deploy.UpdateConfig; {
		case bool(v.External):
			s.p.note(at, differs, "Docker's volumes are not seen, and jobs wait for this one: steppe volume create %s", v.Name)
		case isNFS(v):
			s.p.note(s.p.at("volumes", mount.Source, "driver_opts"), refused,
				"driver_opts: %s is a host volume, which may hold data: give the NFS volume another name, "+
					"or remove its jobs with steppe job delete and the volume with steppe volume delete", v.Name)
		case len(v.DriverOpts) > 0:
			s.p.note(s.p.at("volumes", mount.Source, "driver_opts"), refused, "driver_opts: %s", noVolumeDrivers)
		case v.Driver != "" && v.Driver != "local":
			s.p.note(s.p.at("volumes", mount.Source, "driver"), refused, "driver: %s", noVolumeDrivers)
		case perInstance:
			s.p.note(at, mapped, "volume %s, one for each replica, which stays on its node", v.Name)
			if s.p.writers[s.p.Volumes[mount.Source].Name] == s.GetScale() { // no other service mounts it
				b.Set("access_mode", model.AccessSingleWriter)
			}
		default:
			s.p.note(at, mapped, "volume %s, made on first use; its services run on its node", v.Name)
			private := v.Name == s.p.Name+"_"+mount.Source && s.p.writers[v.Name] == 1
			if private && (u == nil || u.Order != "start-first") { // a database must end before its successor starts
				b.Set("access_mode", "single-node-single-writer")
			}
		}
		s.extendVolume(b, mount.Source)
	}
}

func (s *service) storage() {
	tmpfs := seq.Map(s.Tmpfs, s.tmpfs)
	for _, v := range s.Volumes {
		switch kind := s.oneOf("volumes", v.Type, types.VolumeTypeVolume, types.VolumeTypeBind, types.VolumeTypeTmpfs); {
		case kind == types.VolumeTypeBind:
			s.bind(s.binds[v.Target])
		case kind == types.VolumeTypeTmpfs:
			o := cmp.Or(v.Tmpfs, &types.ServiceVolumeTmpfs{})
			tmpfs = append(tmpfs, fmt.Sprintf("%s:%s,size=%d,mode=%o", v.Target, access(v.ReadOnly), o.Size, cmp.Or(o.Mode, 0o1777)))
		case kind == "":
		case !path.IsAbs(v.Target):
			s.note("volumes", refused, "%q is not an absolute path: write NAME:/PATH, with a name of two letters or more", v.Target)
		case v.Source == "":
			s.mounts = append(s.mounts, v.Target)
		case v.Volume != nil && v.Volume.Subpath != "":
			s.volumePath(v.Source, v.Volume.Subpath, v)
		case v.Volume != nil && v.Volume.NoCopy: // mounting a subpath keeps the image's files from being copied in
			s.volumePath(v.Source, ".", v)
		default:
			setNonZero(s.task.Add("volume_mount").Set("volume", v.Source).Set("destination", v.Target), "read_only", v.ReadOnly)
		}
	}
	for _, ref := range s.Secrets {
		s.object("secrets", "/run/secrets", types.FileReferenceConfig(ref), types.FileObjectConfig(s.p.Secrets[ref.Source]))
	}
	for _, ref := range s.Configs {
		s.object("configs", "/", types.FileReferenceConfig(ref), types.FileObjectConfig(s.p.Configs[ref.Source]))
	}
	for _, dir := range s.anonymous {
		s.task.Add("volume_mount").Set("volume", s.anonymousLabel(dir)).Set("destination", dir)
	}
	mounts := seq.Select(s.mounts, func(text string) bool { return !slices.Contains(s.anonymous, path.Clean(text)) })
	s.config.Set("volumes", seq.Map(mounts, s.instanceSetting)).Set("tmpfs", seq.Map(tmpfs, convert.Setting))
}

func (s *service) tmpfs(text string) string {
	target, options, ok := strings.Cut(text, ":")
	for option := range strings.SplitSeq(options, ",") {
		if ok && !tmpfsOption().MatchString(option) {
			s.oneOf("tmpfs", option, "size=BYTES", "mode=1777", "uid=NUMBER", "gid=NUMBER", "noexec", "ro")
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

// encode returns a file's content as a variable item, and the template pipeline suffix that decodes it.
func (p *project) encode(content string) (item, decode string) {
	if isText(content) {
		p.scanAddresses(content)
		return content, ""
	}
	return base64.StdEncoding.EncodeToString([]byte(content)), " | print | base64Decode"
}

// copyPath chooses where to put the copy of a mounted file. It is always in the task's secrets directory, since any file may hold a password.
func (s *service) copyPath(target string) string { return s.copyPathIn("files", target) }

func (s *service) copyPathIn(dir, target string) string {
	source := "secrets/" + dir + "/" + notInPath().ReplaceAllString(path.Base(target), "_")
	for slices.Contains(s.copies, source) {
		source += "_"
	}
	s.copies = append(s.copies, source)
	return source
}

func (s *service) mountCopy(target, mode string) string {
	source := s.copyPath(target)
	s.mounts = append(s.mounts, source+":"+target+":"+mode)
	return source
}

// object mounts a secret or a config.
func (s *service) object(kind, dir string, ref types.FileReferenceConfig, o types.FileObjectConfig) {
	at := s.p.at(kind, ref.Source)
	variable := path.Join("compose", s.p.Name, kind, ref.Source)
	decode := ""
	if o.File != "" {
		data, err := readFile(o.File, maxCarried)
		if err == nil {
			o.Content, err = s.p.content(o.File, string(data), kind == "secrets")
		}
		if err != nil {
			s.p.note(s.p.at(kind, ref.Source, "file"), refused, "file: %s: %v: put the file there, or write external: true", s.p.shown(o.File), err)
			return
		}
	} else if o.Environment != "" && o.Content == "" {
		value, set := s.p.env[o.Environment]
		o.Content = value
		if !set {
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
	var source string
	if s.p.stack && ref.UID == "0" && ref.Mode != nil && *ref.Mode&0o004 == 0 {
		source = s.copyPathIn(model.RootsFiles, target)
		s.mounts = append(s.mounts, source+":"+target+":ro")
	} else {
		source = s.mountCopy(target, "ro")
	}
	b := s.task.Add("template").Set("destination", source).Set("data", fmt.Sprintf("{{ with nomadVar %q }}{{ .value%s }}{{ end }}", variable, decode))
	switch {
	case ref.Mode != nil:
		setMode(b, os.FileMode(*ref.Mode))
	case s.p.stack: // Swarm stores only the content, which every user can read
		if info, err := confine.Stat(o.File); err == nil && usualMode(info) == usualProgramMode {
			setMode(b, usualProgramMode)
		}
	default:
		s.p.copyMode(b, o.File, false)
	}
	for _, owner := range [][2]string{{"uid", ref.UID}, {"gid", ref.GID}} {
		if id, err := strconv.Atoi(owner[1]); err == nil {
			b.Set(owner[0], id)
		} else {
			s.oneOf(kind, owner[1], "a number as "+owner[0])
		}
	}
}
