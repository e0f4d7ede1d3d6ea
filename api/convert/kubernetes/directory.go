package kubernetes

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
)

// directory is a volume of files that the node keeps current. Its template names no keys but those that the manifest does.
type directory struct {
	task  *task
	lines []string
	// private is set if the files belong in secrets/, which is in memory and the only place where the image's user owns them.
	private bool
}

// writeDirectory writes the template of a ConfigMap, Secret, downward API or projected volume, and returns its destination.
func (t *task) writeDirectory(v volume) string {
	if to := t.directories[v.Name]; to != "" {
		return to
	}
	sources, mode := v.sources()
	d := &directory{task: t}
	for _, s := range sources {
		d.addStore("ConfigMap", s.ConfigMap, mode)
		d.addStore("Secret", s.Secret, mode)
		for _, i := range valueOr(s.DownwardAPI, fileSource{}).Items {
			name := d.fileName(s.DownwardAPI.line("items"), i.Path)
			d.lines = append(d.lines, d.file(name, valueOr(cmp.Or(i.Mode, s.DownwardAPI.DefaultMode), mode), "("+t.downward(i.downward).pipeline()+")"))
		}
		if a := s.ServiceAccountToken; a != nil {
			token := fmt.Sprintf("(identityToken %q)", t.projectedToken(a.Audience, a.ExpirationSeconds))
			d.lines = append(d.lines, d.file(d.fileName(s.line("serviceAccountToken"), a.Path), mode, token))
		}
		d.private = d.private || s.Secret != nil || s.ServiceAccountToken != nil
	}
	to := "local/" + v.Name
	if d.private {
		to = "secrets/" + v.Name
	}
	b := t.template(to).Set("directory", true).Set("data", strings.Join(d.lines, "\n")+"\n")
	if group := t.pod.SecurityContext.FsGroup; group != nil {
		b.Set("uid", 0).Set("gid", *group)
	}
	t.directories[v.Name] = to
	return to
}

func (d *directory) addStore(kind string, from *fileSource, mode int) {
	if from == nil {
		return
	}
	ref := from.reference
	ref.Name = cmp.Or(from.SecretName, ref.Name)
	s, read := d.task.store(kind, ref), "filesOf"
	if ref.Optional {
		read = "optionalFilesOf"
	}
	mode = valueOr(from.DefaultMode, mode)
	if from.Items == nil {
		if s.items == nil {
			d.task.lacks(s, ref, anyKey)
		}
		d.lines = append(d.lines, fmt.Sprintf("{{ range $name, $data := %s %q }}%s{{ end }}", read, s.path()+"/", d.file("$name", mode, "$data")))
	}
	for _, i := range from.Items {
		d.task.item(s, ref, i.Key) // for its notes
		file := d.file(d.fileName(from.line("items"), i.Path), valueOr(i.Mode, mode), ".")
		d.lines = append(d.lines, fmt.Sprintf("{{ range %s %q }}%s{{ end }}", read, s.path()+"/"+i.Key, file))
	}
}

// fileName checks the path of a file, and quotes it.
func (d *directory) fileName(line int, name string) string {
	if name = d.task.relative(line, "path", name); name == "" || strings.HasPrefix(name, "..") {
		d.task.fail(line, "each file needs a path, which does not begin with two dots")
	}
	return strconv.Quote(name)
}

// file returns the action that prints a file. name and content are expressions.
func (d *directory) file(name string, mode int, content string) string {
	d.task.spend(itemCost + len(name) + len(content))
	if d.task.pod.SecurityContext.FsGroup != nil {
		mode |= 0o440
	}
	d.private = d.private || mode&0o004 == 0
	return fmt.Sprintf(`{{ toFile %s "%04o" %s }}`, name, mode&0o777, content)
}

// scratch converts an emptyDir mount to a directory that outlasts restarts of the containers.
func (t *task) scratch(m mount) {
	e, line := m.volume.EmptyDir, m.volume.line("emptyDir")
	size := units(t.quantity(line, "sizeLimit", e.SizeLimit), 1)
	b := t.config.Add("scratch").Set("name", m.Name).Set("path", m.below("")).Set("destination", convert.Setting(m.MountPath))
	if m.ReadOnly {
		b.Set("read_only", true)
	}
	switch {
	case e.Medium == "Memory":
		// As in Kubernetes, the pod's limit bounds it: after a restart, the files no longer count for the container that wrote them.
		if limit := t.memoryLimit(); limit > 0 {
			size = min(cmp.Or(size, limit), limit)
		}
		b.Set("memory", cmp.Or(size, unlimitedShm))
	case e.Medium != "":
		t.note(line, refused, "medium: nodes offer no huge pages: write Memory, or delete it")
	case size > 0:
		t.note(line, differs, "sizeLimit: "+softLimit)
	}
}

// memoryLimit returns the bytes that the pod's containers may use together, or 0 if one has no limit.
func (w *workload) memoryLimit() (total int) {
	for _, c := range w.containers() {
		_, limit := w.amounts(c.Resources, "memory", 1)
		if limit == 0 {
			return 0
		}
		total += limit
	}
	return total
}

// expandSubPaths resolves each subPathExpr. One that only the node can resolve goes through the task's environment, whose
// template waits while the path would lead out of its volume.
func (t *task) expandSubPaths(mounts []mount) {
	for i := range mounts {
		m := &mounts[i]
		if m.SubPathExpr == "" {
			continue
		}
		line := m.line("subPathExpr")
		t.relative(line, "subPathExpr", m.SubPathExpr)
		v := expand(m.SubPathExpr, t.lookup(line))
		switch text := v.text(func(s string) string { return s }); {
		case m.SubPath != "":
			t.fail(line, "the mount has subPath and subPathExpr: delete one")
		case strings.Contains(text, "$("):
			t.note(line, refused, "subPathExpr: %q names a variable that the container does not have: add it to env", m.SubPathExpr)
		case !v.rendered() && filepath.IsLocal(text) && !strings.ContainsAny(text, "$:"):
			m.SubPath = path.Clean(text)
		case !t.late():
			t.note(line, refused, "subPathExpr: write a fixed subPath, or apply the manifest with steppe apply")
		default:
			m.subPathEnv = fmt.Sprint("STEPPE_SUBPATH_", i)
			t.env[m.subPathEnv] = value{{call: "localPath (" + v.pipeline() + ")"}}
		}
	}
}

// below returns the mount's path below a directory, as a setting of the driver.
func (m mount) below(dir string) string {
	if m.subPathEnv != "" {
		return path.Join(convert.Setting(dir), "${"+m.subPathEnv+"}")
	}
	return convert.Setting(path.Join(dir, m.SubPath))
}
