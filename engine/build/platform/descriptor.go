package platform

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/builds"
)

// DescriptorFile is the project descriptor of Cloud Native Buildpacks.
const DescriptorFile = "project.toml"

var (
	// descriptorKey tells such a file from those of other tools that have its name, such as Julia's.
	descriptorKey = lazy.Regexp(`buildpacks|schema-version|(?m)^\s*\[+\s*build\s*[].]`)
	// imageName matches what cannot be a buildpack's ID, because it has a tag, a digest or a registry.
	imageName = lazy.Regexp(`:|^[\w-]+\.[\w.-]+/.+/`)

	// usualBuilders are for a descriptor that names buildpacks of these makers, and no builder.
	usualBuilders = map[string]string{"heroku": "heroku/builder:24", "paketobuildpacks": "paketobuildpacks/builder-jammy-base"}
)

// Descriptor is what a project.toml says.
type Descriptor struct {
	// Buildpacks has no Builder if the file neither names nor implies one.
	builds.Buildpacks
	// Include and Exclude have patterns as in .gitignore.
	Include, Exclude []string
	// LeftOut is as in Settings.
	LeftOut []string
}

// AsksForBuildpacks reports whether the project would lack something if it were built in another way.
func (d *Descriptor) AsksForBuildpacks() bool {
	return d.Builder != "" || len(d.Pre)+len(d.Group)+len(d.Post) > 0
}

// ReadDescriptor reads the schemas 0.1 to 0.3. Without a descriptor the result is empty, never nil.
func ReadDescriptor(files fs.FS) (*Descriptor, error) {
	d := new(Descriptor)
	text, err := load(files, DescriptorFile)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !descriptorKey().Match(textfile.Unchecked(text)) {
		return d, nil
	} else if err != nil {
		return nil, err
	}
	r := &reader{Settings: Settings{File: DescriptorFile}, files: files}
	root := r.parse(text, (*reader).parseTOML)
	if r.err == nil {
		r.descriptor(root, d)
	}
	d.LeftOut = r.leftOut()
	return d, r.err
}

func (r *reader) descriptor(root *node, d *Descriptor) {
	if version := root.get("_").get("schema-version"); !slices.Contains([]string{"", "0.1", "0.2", "0.3"}, version.text()) {
		r.fail(version.line, `schema-version must be "0.2" or "0.3"`)
	}
	table, prefix := root.get("io").get("buildpacks"), "io.buildpacks."
	if table.kind == absent {
		table, prefix = root.get("build"), "build."
	}
	if older := root.get("build"); table != older {
		r.leave(older, "build, which schema 0.2 calls io.buildpacks")
	}
	table.ignore("schema-version")
	d.Include, d.Exclude = table.get("include").texts(), table.get("exclude").texts()
	if len(d.Include) > 0 && len(d.Exclude) > 0 {
		r.fail(table.get("exclude").line, "include and exclude cannot both be set: remove one")
	}
	d.Pre = r.group(table.get("pre").get("group"))
	d.Group = r.group(table.get("group").or(table.get("buildpacks")))
	d.Post = r.group(table.get("post").get("group"))
	if i := slices.IndexFunc(d.Group, func(b builds.Buildpack) bool { return b.ID == "from=builder" }); i >= 0 { // stands for its groups
		d.Pre, d.Group, d.Post = slices.Concat(d.Pre, d.Group[:i]), nil, slices.Concat(d.Group[i+1:], d.Post)
	}
	variables := table.get("env")
	if prefix != "build." {
		variables = table.get("build").get("env").or(variables.get("build")) // the second is an earlier spelling
	}
	for _, v := range seq.Select(variables.items(), isForProduction) {
		value := v.get("value")
		if value.is(scalar) && value.isFloat {
			r.fail(value.line, "put the value in quotes")
		}
		if name := v.get("name").text(); r.isNew(v, name) {
			seq.Put(&d.Env, name, value.value)
		}
	}
	d.Builder = table.get("builder").text()
	for _, b := range slices.Concat(d.Group, d.Pre, d.Post) {
		maker := path.Base(path.Dir(b.ID + b.Image))
		d.Builder = cmp.Or(d.Builder, usualBuilders[strings.ReplaceAll(maker, "-", "")])
	}
	if !root.get("com").get("heroku").get("buildpacks").empty() { // such as the Debian packages that the app needs
		d.Builder = cmp.Or(d.Builder, usualBuilders["heroku"])
	}
	r.leaveUnread(table, prefix) // the other tables are for buildpacks and people
}

func isForProduction(n *node) bool {
	only := n.get("exec-env").texts()
	n.settled = len(only) > 0 && !slices.Contains(only, "production") && !slices.Contains(only, "*")
	return !n.settled
}

func (r *reader) group(list *node) (all []builds.Buildpack) {
	for _, n := range seq.Select(list.items(), isForProduction) {
		b := builds.Buildpack{ID: n.get("id").text(), Version: n.get("version").text()}
		switch script, uri := n.get("script"), n.get("uri"); {
		case !script.empty():
			b.Script = &builds.Script{API: script.get("api").text(), Shell: script.get("shell").text(), Inline: script.get("inline").value}
			b.Script.Inline = strings.ReplaceAll(b.Script.Inline, "\r\n", "\n")
			if b.ID == "" || b.Script.API == "" || b.Script.Inline == "" || !uri.empty() {
				r.fail(n.line, "an inline buildpack needs id, script.api and script.inline, and has no uri")
			}
		case !uri.empty():
			b = r.locate(uri, b.Version)
		case b.ID != "":
			b = r.locate(n.get("id"), b.Version)
		default:
			r.fail(n.line, "a buildpack needs an id or a uri")
		}
		if b.Version == "latest" {
			b.Version = ""
		}
		all = append(all, b)
	}
	return all
}

// locate reads the forms that pack takes for a buildpack: a directory, an image, or the ID of one in the builder.
func (r *reader) locate(n *node, version string) builds.Buildpack {
	text := n.text()
	if image, found := strings.CutPrefix(text, "docker://"); found {
		return builds.Buildpack{Image: image}
	}
	dir := path.Clean(strings.TrimPrefix(text, "file://"))
	if description, err := load(r.files, path.Join(dir, "buildpack.toml")); err == nil {
		own := &reader{Settings: Settings{File: path.Join(dir, "buildpack.toml")}}
		b := builds.Buildpack{Dir: dir}
		root := own.parse(description, (*reader).parseTOML)
		if own.err == nil {
			b.ID, b.Version = root.get("buildpack").get("id").text(), root.get("buildpack").get("version").text()
		}
		r.err = cmp.Or(r.err, own.err)
		return b
	}
	id := strings.NewReplacer("urn:cnb:builder:", "", "urn:cnb:registry:", "", "from=builder:", "").Replace(text)
	switch {
	case strings.Contains(text, "://"), strings.HasPrefix(text, "."), path.IsAbs(text), slices.Contains([]string{".tgz", ".cnb", ".gz"}, path.Ext(text)):
		r.fail(n.line, "%s must name a buildpack of the builder, an image as in docker://IMAGE, or a directory of the project with a buildpack.toml", n.key)
	case imageName().MatchString(id):
		return builds.Buildpack{Image: id}
	}
	id, pinned, _ := strings.Cut(id, "@")
	return builds.Buildpack{ID: id, Version: cmp.Or(pinned, version)}
}

// leftOut returns the notes in the order of their lines.
func (r *reader) leftOut() (lines []string) {
	slices.SortFunc(r.notes, func(a, b note) int { return cmp.Or(a.line-b.line, cmp.Compare(a.text, b.text)) })
	for _, n := range slices.Compact(r.notes) {
		lines = append(lines, fmt.Sprintf("%s:%d: %s", r.File, n.line, n.text))
	}
	return lines
}
