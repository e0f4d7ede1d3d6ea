package kubernetes

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const defaultMode = 0o644

// mount is a volumeMount with its volume.
type mount struct {
	volumeMount
	volume volume
	claim  string // the label of the group's volume block
	// subPathEnv, if set, is the environment variable that has the subPath.
	subPathEnv string
	device     bool // it is one of volumeDevices
}

func (m mount) shares() bool { return m.MountPropagation == "Bidirectional" }

// within reports whether a path is dir or lies below it. If dir is "", every path is within it.
func within(name, dir string) bool { return dir == "" || subpath.Within(name, dir) }

// relative cleans a path inside a volume; the volume itself is "".
func (d *document) relative(line int, key, name string) string {
	if name != "" && !filepath.IsLocal(name) {
		d.fail(line, "%s %q must be relative, and stay inside the volume", key, name)
	}
	return path.Clean("/" + name)[1:]
}

// volumes writes the group's volume blocks, and returns the mounts of each container.
func (w *workload) volumes(g *convert.Block) map[string][]mount {
	named := map[string]volume{}
	own := map[string]*claim{}
	written := map[string]bool{}
	for _, v := range w.pod.Volumes {
		w.checkName(v.line("name"), "the volume's name", v.Name)
		if first, twice := named[v.Name]; twice {
			w.fail(v.line("name"), "line %d has a volume %q already: rename one", first.line("name"), v.Name)
		}
		named[v.Name] = v
		if w.uses(v.Name) == 0 {
			w.note(v.line("name"), dropped, "no container mounts the volume %q", v.Name)
		} else if v.Ephemeral != nil {
			w.checkEphemeral(v)
		}
	}
	for _, c := range w.spec.VolumeClaimTemplates {
		w.checkName(c.line("metadata"), "the claim's name", c.Metadata.Name)
		w.dropMetadata(c.Metadata, true)
		named[c.Metadata.Name] = volume{}
		own[c.Metadata.Name] = w.readClaim(c.Spec, c.Metadata.Name+"-"+w.name, true)
		if own[c.Metadata.Name].backing != nil {
			w.noteKeptVolumes("the trash cannot keep CSI volumes, so they")
		}
	}
	mounts := map[string][]mount{}
	disk := 0
	for _, c := range w.containers() {
		request, limit := w.amounts(c.Resources, "ephemeral-storage", mebibyte)
		disk += request
		if limit > 0 {
			w.note(c.Resources.lineOf("limits", "ephemeral-storage"), differs, "limits.ephemeral-storage: "+softLimit)
		}
		for i, given := range c.mountsAndDevices() {
			v, found := named[given.Name]
			if !found {
				w.fail(given.line("name"), "the pod has no volume %q: %s", given.Name, suggest(given.Name, keys(named), "add it to volumes"))
			}
			m := mount{volumeMount: given, volume: v, device: i >= len(c.VolumeMounts)}
			m.MountPath, m.SubPath = path.Clean("/"+m.MountPath), w.relative(m.line("subPath"), "subPath", m.SubPath)
			if m.MountPath == "/" || strings.Contains(m.MountPath+m.SubPath, ":") {
				w.giveUp(m.line("mountPath"), "mountPath must be a path such as /data, without a colon")
			}
			if m.MountPath == "/var/run/secrets/kubernetes.io/serviceaccount" && !w.late() { // Kubernetes adds this mount to every pod
				w.note(m.line("mountPath"), dropped, "the service account's files are there if automountServiceAccountToken is true")
				continue
			}
			if own[m.Name] != nil || v.PersistentVolumeClaim != nil || v.NFS != nil {
				w.declare(g, &m, own[m.Name], written)
			}
			w.checkMount(m, own[m.Name])
			mounts[c.Name] = append(mounts[c.Name], m)
		}
	}
	if disk > model.DefaultDiskMB {
		g.Add("ephemeral_disk").Set("size", disk)
	}
	return mounts
}

func (c container) mountsAndDevices() []volumeMount {
	all := slices.Clip(c.VolumeMounts)
	for _, d := range c.VolumeDevices {
		all = append(all, volumeMount{origin: d.origin, Name: d.Name, MountPath: d.DevicePath})
	}
	return all
}

// checkMount compares a mount with the kind of its volume. template is as for declare.
func (w *workload) checkMount(m mount, template *claim) {
	c := template
	if v := m.volume.PersistentVolumeClaim; v != nil {
		c = valueOr(w.all.named[w.sibling(kube.ClaimKind, v.ClaimName)], document{}).claim
	}
	if isBlock := c != nil && c.isBlock(); isBlock != m.device && !(c == nil && m.volume.PersistentVolumeClaim != nil && w.awaitsClaim(m)) {
		w.note(m.line("name"), refused, "volumeDevices are for claims with volumeMode: Block, and volumeMounts for all other volumes: change one")
	}
	w.oneOf(m.origin, "mountPropagation", m.MountPropagation, "None", "HostToContainer", "Bidirectional")
	if m.shares() && m.volume.HostPath == nil {
		w.note(m.line("mountPropagation"), refused, "Bidirectional: only a hostPath shares its mounts with the node: delete the line")
	}
}

func (w *workload) awaitsClaim(m mount) bool {
	return w.awaits(m.line("name"), "the claim %q", m.volume.PersistentVolumeClaim.ClaimName)
}

// checkEphemeral judges the claim template of an ephemeral volume. Like an emptyDir, that is a directory which ends with its pod.
func (w *workload) checkEphemeral(v volume) {
	c, line := &claim{claimSpec: v.Ephemeral.VolumeClaimTemplate.Spec}, v.line("ephemeral")
	if c.isBlock() || c.original() != nil || c.VolumeName != "" || c.Selector != nil {
		w.note(line, refused, "ephemeral: it is an empty directory, without volumeMode: Block, dataSource, volumeName or selector: write a claim of its own")
		return
	}
	w.note(line, differs, "ephemeral: it is a directory on the pod's node, whatever its class and size, and no claim is shown for it")
}

func (w *workload) uses(volume string) (n int) {
	for _, c := range w.containers() {
		for _, m := range c.mountsAndDevices() {
			if m.Name == volume {
				n++
			}
		}
	}
	return n
}

// declare writes the volume block for a mount of a PersistentVolumeClaim or an NFS export. template is the StatefulSet's volume
// claim template that has the mount's name, or nil.
func (w *workload) declare(g *convert.Block, m *mount, template *claim, written map[string]bool) {
	v := m.volume
	m.claim = m.Name
	m.ReadOnly = m.ReadOnly || v.NFS != nil && v.NFS.ReadOnly || v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ReadOnly
	switch {
	case written[m.claim]:
	case template != nil:
		w.declareClaim(g, m.claim, template)
	case v.NFS != nil:
		w.declareNFS(g, v)
	default:
		w.declareClaim(g, m.claim, w.claimOf(v))
	}
	written[m.claim] = true
}

func (t *task) mount(mounts []mount) {
	var binds []string
	written := map[string]bool{}
	for _, m := range mounts {
		source := ""
		switch v := m.volume; {
		case m.claim != "" && m.below("") != "":
			b := t.config.Add("volume_path").Set("volume", m.claim).Set("path", m.below("")).Set("destination", convert.Setting(m.MountPath))
			if m.ReadOnly {
				b.Set("read_only", true)
			}
		case m.claim != "":
			b := t.block.Add("volume_mount").Set("volume", m.claim).Set("destination", convert.Literal(m.MountPath))
			if m.ReadOnly {
				b.Set("read_only", true)
			}
		case v.HostPath != nil:
			source = t.hostPath(m)
		case v.Projected != nil || cmp.Or(v.ConfigMap, v.Secret, v.DownwardAPI) != nil:
			source = t.project(m, written)
			// A nested mount needs a writable parent, so that its mount point can be created.
			m.ReadOnly = !slices.ContainsFunc(mounts, func(o mount) bool { return subpath.Below(o.MountPath, m.MountPath) })
		case t.late():
			t.scratch(m)
		default:
			source = t.emptyDir(m)
		}
		if source == "" {
			continue
		}
		source = m.below(source) + ":" + convert.Setting(m.MountPath)
		switch {
		case m.ReadOnly && m.shares():
			source += ":ro,rshared"
		case m.ReadOnly:
			source += ":ro"
		case m.shares():
			source += ":rshared"
		}
		binds = append(binds, source)
	}
	t.config.Set("volumes", binds)
}

// hostPath converts a hostPath mount. It returns the source path for the "volumes" list of the task's config block, or "" if
// the mount needs no entry there.
func (t *task) hostPath(m mount) string {
	h, line := m.volume.HostPath, m.volume.line("hostPath")
	if !path.IsAbs(h.Path) {
		t.giveUp(line, "hostPath needs an absolute path")
	}
	if socket := path.Base(h.Path); socket == "containerd.sock" || socket == "crio.sock" {
		t.note(line, differs, "hostPath: the node must have this runtime, which shows only the pods that have a runtimeClassName")
	} else if socket == "docker.sock" {
		t.note(line, refused, "hostPath: Steppe has no container runtime's socket: delete the volume if the application works without it")
		return ""
	}
	t.needs.ask(line, "hostPath").volumes = true
	t.needs.podLogs = t.needs.podLogs || slices.Contains([]string{"/var/log", "/var/log/pods", "/var/log/containers"}, path.Clean(h.Path))
	if path.Clean(h.Path) == "/var/lib/kubelet/device-plugins" {
		t.note(line, differs, `hostPath: a device plugin can register only with agents that have the block plugin "kubelet" {}`)
	}
	switch t.oneOf(origin{child(m.volume.node, "hostPath")}, "type", h.Type, "DirectoryOrCreate", "Directory",
		"FileOrCreate", "File", "Socket", "CharDevice", "BlockDevice") {
	case "DirectoryOrCreate":
		return h.Path
	case "FileOrCreate":
		t.note(line, differs, "FileOrCreate: the file must exist on the node")
	}
	b := t.config.Add("mount").Set("type", "bind").Set("source", m.below(h.Path)).Set("target", convert.Setting(m.MountPath)).Set("readonly", m.ReadOnly)
	if m.shares() {
		b.Add("bind_options").Set("propagation", "rshared")
	}
	return ""
}

// unlimitedShm is the size of a /dev/shm without sizeLimit. Only what is written there takes memory.
const unlimitedShm = 64 << 30

// isSharedMemory reports whether a volume is nothing but the pod's /dev/shm.
func (w *workload) isSharedMemory(volume string) bool {
	for _, c := range w.containers() {
		for _, m := range c.VolumeMounts {
			if m.Name == volume && (path.Clean(m.MountPath) != "/dev/shm" || m.SubPath != "" || m.ReadOnly) {
				return false
			}
		}
	}
	return !w.pod.HostIPC
}

// emptyDir converts an emptyDir mount. It returns the source path for the "volumes" list of the task's config block, or "" if
// the mount needs no entry there.
func (t *task) emptyDir(m mount) string {
	e, line := m.volume.EmptyDir, m.volume.line("emptyDir")
	size := units(t.quantity(line, "sizeLimit", e.SizeLimit), 1)
	switch {
	case e.Medium == "Memory" && t.uses(m.Name) == 1:
		b := t.config.Add("mount").Set("type", "tmpfs").Set("target", convert.Setting(m.MountPath)).Set("readonly", m.ReadOnly)
		if size > 0 {
			b.Add("tmpfs_options").Set("size", size)
		}
		t.note(line, differs, "medium: the directory is empty again after a restart of the container, and no program runs from it")
		return ""
	case e.Medium == "Memory" && t.isSharedMemory(m.Name):
		t.config.Set("shm_size", cmp.Or(size, unlimitedShm))
		t.note(line, differs, "medium: this sizes /dev/shm, which all containers of the pod share")
		return ""
	case e.Medium != "":
		t.note(line, refused, "medium: this directory would be on the node's disk: delete medium if that is acceptable")
	case size > 0:
		t.note(line, differs, "sizeLimit: "+softLimit)
	}
	return "../alloc/data/" + m.Name
}

type file struct {
	content value
	mode    int
}

// sources returns what a volume of files is made of, and their usual mode.
func (v volume) sources() ([]projection, int) {
	if p := v.Projected; p != nil {
		return p.Sources, valueOr(p.DefaultMode, defaultMode)
	}
	return []projection{v.projection}, defaultMode
}

// project writes the templates of the files that a mount shows, and returns their directory. The early form has one for each file.
func (t *task) project(m mount, written map[string]bool) string {
	if t.late() {
		return t.writeDirectory(m.volume)
	}
	sources, mode := m.volume.sources()
	files := map[string]file{}
	dir := "local/" + m.Name
	for _, s := range sources {
		t.files(files, "ConfigMap", s.ConfigMap, m.SubPath, mode)
		t.files(files, "Secret", s.Secret, m.SubPath, mode)
		t.files(files, "", s.DownwardAPI, m.SubPath, mode)
		if s.ServiceAccountToken != nil {
			t.note(s.line("serviceAccountToken"), differs, "serviceAccountToken: the file is missing: automountServiceAccountToken: "+
				"true gives a token for the Kubernetes API, and an identity block in a job file one for others")
		}
	}
	secret := slices.ContainsFunc(sources, func(s projection) bool { return s.Secret != nil })
	for _, f := range files {
		if secret || f.mode&0o004 == 0 { // private files go in secrets/, the only place where the image's user owns them
			dir = "secrets/" + m.Name
		}
	}
	for _, name := range keys(files) {
		if to := dir + "/" + name; within(name, m.SubPath) && !written[to] {
			written[to] = true
			b := t.template(to).Set("data", "{{ "+files[name].content.pipeline()+" }}")
			if files[name].mode != defaultMode {
				b.Set("perms", fmt.Sprintf("%04o", files[name].mode&0o777))
			}
		}
	}
	return dir
}

// files adds the files of one projected volume source to the given map. kind is "" for the downward API.
func (t *task) files(into map[string]file, kind string, from *fileSource, subPath string, mode int) {
	if from == nil {
		return
	}
	items, ref := from.Items, from.reference
	content := func(i fileItem) value { return t.downward(i.downward) }
	ref.Name = cmp.Or(from.SecretName, ref.Name)
	if kind != "" {
		s := t.store(kind, ref)
		if s.items == nil {
			s.items = t.variable(s)
		}
		content = func(i fileItem) value { return t.item(s, ref, i.Key) }
		switch {
		case s.items == nil && ref.Optional:
			t.note(ref.line(""), differs, "the optional %s %q is not in these files, so it adds no file", kind, s.name)
			return
		case items != nil:
		case s.items != nil:
			for _, key := range keys(s.items) {
				items = append(items, fileItem{Key: key, Path: key})
			}
		case subPath != "":
			items = []fileItem{{Key: subPath, Path: subPath}}
		case t.awaits(ref.line(""), "the %s %q", kind, s.name):
		default:
			t.note(ref.line(""), refused, "%s %q is not in these files, so its keys are unknown: first run its file, or %s; then steppe job run %s",
				kind, s.name, t.putLine(s, "KEY"), t.place.File)
		}
	}
	for _, i := range items {
		name := t.relative(from.line("items"), "path", i.Path)
		if name == "" {
			t.fail(from.line("items"), "each of items needs a path")
		}
		if v := content(i); v != nil {
			into[name] = file{v, valueOr(cmp.Or(i.Mode, from.DefaultMode), mode)}
		}
	}
}
