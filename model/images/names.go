package images

import (
	"cmp"
	"iter"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const digestPrefix = "sha256:"

// IsDigest reports whether a string is a complete, unabbreviated image digest.
func IsDigest(text string) bool {
	hex, ok := strings.CutPrefix(text, digestPrefix)
	return ok && len(hex) == 64 && strings.Trim(hex, "0123456789abcdef") == ""
}

// Trim removes what may surround a reference: space, the byte order mark of a file that it was read from, and a scheme.
func Trim(ref string) string {
	ref = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(ref), "\ufeff"))
	for _, scheme := range []string{"docker://", "https://", "http://"} {
		ref = strings.TrimPrefix(ref, scheme)
	}
	return ref
}

// Canonical returns the digest of a reference that has one, and otherwise its fully qualified form, by the rules of
// the container driver. It does not validate the reference.
func Canonical(ref string) string {
	ref = Trim(ref)
	if digest := ref[strings.LastIndexByte(ref, '@')+1:]; ref == "" || IsDigest(digest) {
		return digest
	}
	if !strings.Contains(path.Base(ref), ":") {
		ref += ":latest"
	}
	host, rest, ok := strings.Cut(ref, "/")
	switch {
	case !ok || !strings.ContainsAny(host, ".:") && host != "localhost" && host == strings.ToLower(host):
		rest = ref
	case host != "docker.io" && host != "index.docker.io":
		return ref
	}
	if !strings.Contains(rest, "/") {
		rest = "library/" + rest
	}
	return "docker.io/" + rest
}

// Repository returns the registry and path of a reference, without its tag and digest.
func Repository(ref string) string {
	ref, _, _ = strings.Cut(ref, "@")
	ref = Canonical(ref)
	return ref[:max(0, strings.LastIndexByte(ref, ':'))]
}

// AppTag is the tag of the images that steppe deploy and steppe apply build. It tells them from those that users load or build by name.
const AppTag = ":built"

// IsOfApp reports whether a name has AppTag.
func IsOfApp(name string) bool { return strings.HasSuffix(name, AppTag) }

// AppNames yields the name with AppTag for the repository of each of a job's images. A job names its app's image by a digest.
func AppNames(job *model.Job) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, g := range job.TaskGroups {
			for _, t := range g.Tasks {
				if Ref(job, g, t) != "" && !yield(Repository(Written(job, g, t))+AppTag) {
					return
				}
			}
		}
	}
}

// Written returns a task's image setting, with the job's env and meta filled in. Only a node knows the values of the
// ${...} references that remain.
func Written(job *model.Job, g *model.TaskGroup, t *model.Task) string {
	image, _ := t.Config["image"].(string)
	overridden := slices.ContainsFunc(t.Templates, func(t *model.Template) bool { return t.Envvars })
	if overridden || !isOpen(image) {
		return image
	}
	var pairs []string
	for k, v := range t.Env {
		pairs = append(pairs, "${"+k+"}", v)
	}
	image = strings.NewReplacer(pairs...).Replace(image)
	pairs = nil
	for _, meta := range []map[string]string{t.Meta, g.Meta, job.Meta} {
		for k, v := range meta {
			pairs = append(pairs, "${NOMAD_META_"+k+"}", v)
		}
	}
	return strings.NewReplacer(pairs...).Replace(image)
}

func isOpen(ref string) bool { return strings.Contains(ref, "${") }

// Ref returns the image reference under which a task may use a loaded image. It is "" if the task has no image, must pull from
// its registry, or loads its own archive.
func Ref(job *model.Job, g *model.TaskGroup, t *model.Task) string {
	archive, _ := t.Config["load"].(string)
	if footprint.Driver(t.Driver) != footprint.Container || archive != "" || t.Config["force_pull"] == true ||
		t.Config["builder"] == true || t.Config["deployer"] == true || t.Config["pause"] == true {
		return ""
	}
	ref := Written(job, g, t)
	if isOpen(ref) {
		return ref
	}
	return Canonical(ref)
}

// Refs yields the image reference (see Ref) of each task in a job, skipping tasks without an image.
func Refs(job *model.Job) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, g := range job.TaskGroups {
			for _, t := range g.Tasks {
				if ref := Ref(job, g, t); ref != "" && !yield(ref) {
					return
				}
			}
		}
	}
}

// Matches reports whether a task's image reference (see Ref) can resolve to a canonical image name. A ${...} in the reference
// matches any text.
func Matches(ref, name string) bool {
	if !isOpen(ref) {
		return ref == name
	}
	ref = ref[strings.LastIndexByte(ref, '@')+1:]
	for found := true; ref != ""; {
		fixed, rest, _ := strings.Cut(ref, "${")
		if _, name, found = strings.Cut(name, fixed); !found {
			return false
		}
		_, ref, _ = strings.Cut(rest, "}")
	}
	return true
}

// JobKey returns a job's identifier in the format of Name.Job.
func JobKey(job *model.Job) string { return job.Namespace + "/" + job.ID }

// holdsFor reports whether the name applies to a job version, which must have been written before the name passed to another
// image. For a nil job it reports whether the name is current.
func (n Name) holdsFor(job *model.Job) bool {
	switch {
	case job == nil:
		return n.Until == 0
	case n.Job != "":
		return n.Since == job.JobModifyIndex && n.Job == JobKey(job)
	}
	return n.Until == 0 || n.Until > job.JobModifyIndex
}

// rank orders the names that apply to a job; the lowest rank wins. Once a namespace has built an image, that hides a loaded
// one of the same name.
func (n Name) rank(img *Image, job *model.Job, arch string) (rank int) {
	otherArch := n.Arch != arch
	if img.Pushed != nil { // it ranks like an image that was built for the architecture
		otherArch = arch == ""
	}
	for _, flaw := range []bool{otherArch, n.Job == "", img.Namespace == "" || n.Since > job.JobModifyIndex} {
		rank <<= 1
		if flaw {
			rank++
		}
	}
	return rank
}

// NextJob stands for a job that a namespace has yet to write. With it, Resolve returns what a name means there now.
func NextJob(namespace string) *model.Job {
	return &model.Job{Namespace: namespace, JobModifyIndex: math.MaxUint64}
}

// Resolve returns the image that a canonical name refers to for a job version and a node architecture, or nil. With a nil job
// it returns the image that currently has the name, leaving out those of namespaces.
func Resolve(all iter.Seq[*Image], name string, job *model.Job, arch string) (found *Image) {
	var best Name
	for img := range all {
		if img.Namespace != "" && (job == nil || job.Namespace != img.Namespace || img.OrphanedAt != 0 && job.JobModifyIndex > img.OrphanedAt) {
			continue
		}
		if img.Digest == name && !img.Removed {
			return img
		}
		for _, n := range img.Names {
			if n.Ref != name || !n.holdsFor(job) {
				continue
			}
			if found == nil || cmp.Or(n.rank(img, job, arch)-best.rank(found, job, arch), cmp.Compare(n.Since, best.Since)) < 0 {
				found, best = img, n
			}
		}
	}
	return found
}

// NamedBy yields the loaded images that a job version's image references may resolve to on some node, each with the name that matched.
func NamedBy(all iter.Seq[*Image], job *model.Job) iter.Seq2[*Image, Name] {
	return func(yield func(*Image, Name) bool) {
		var names []Name
		for ref := range Refs(job) {
			add := func(n Name) {
				if Matches(ref, n.Ref) && !slices.Contains(names, n) {
					names = append(names, n)
				}
			}
			for img := range all {
				if ref == img.Digest {
					add(Name{Ref: ref})
				}
				for _, n := range img.Names {
					add(Name{Ref: n.Ref, Arch: n.Arch})
				}
			}
		}
		for _, n := range names {
			if img := Resolve(all, n.Ref, job, n.Arch); img != nil && !yield(img, n) {
				return
			}
		}
	}
}

// PresentNames returns the sorted names that the image has now.
func (i *Image) PresentNames() (names []string) {
	for _, n := range i.Names {
		if n.Until == 0 {
			names = append(names, n.Ref)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// String names the image in messages.
func (i *Image) String() string {
	if names := i.PresentNames(); len(names) > 0 {
		return names[0]
	}
	if len(i.Names) > 0 {
		return i.Names[0].Ref + " (" + i.Digest[:len(digestPrefix)+12] + ")"
	}
	if len(i.Repositories) > 0 {
		return i.Namespace + "/" + i.Repositories[0] + "@" + i.Digest
	}
	return i.Digest
}

// Size returns the bytes of all blobs.
func (i *Image) Size() (bytes int64) {
	for _, b := range i.Blobs {
		bytes += b.Size
	}
	return bytes
}
