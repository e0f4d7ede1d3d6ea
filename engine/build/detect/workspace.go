package detect

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// This file has what recipes need to know of JavaScript's packages.

var lockFiles = []string{"pnpm-lock.yaml", "yarn.lock", "package-lock.json", "npm-shrinkwrap.json", "bun.lock", "bun.lockb"}

// InWorkspace reports whether a directory is a package of the workspace at the top of files, and cannot be installed without that.
func InWorkspace(files fs.FS, dir string) bool {
	p := newProject(files, Options{Package: dir})
	return slices.Contains(p.Packages(), dir) && (p.Has(lockFiles...) == "" || strings.Contains(p.Read("package.json"), `"workspace:`))
}

// Packages returns the directories of the workspace's packages, without its top.
func (p *project) Packages() (dirs []string) {
	listed := cmp.Or(p.Value("/pnpm-workspace.yaml", "packages"), p.Value("/package.json", "workspaces", "packages"), p.Value("/package.json", "workspaces"))
	for _, pattern := range nonEmptyLines(listed) {
		pattern, excluded := strings.CutPrefix(pattern, "!")
		for _, depth := range []string{"*", "*/*", "*/*/*"} {
			for _, file := range p.Files(path.Join("/", strings.Replace(pattern, "**", depth, 1), "package.json")) {
				dir := path.Dir(file)[1:]
				if excluded {
					dirs = slices.DeleteFunc(dirs, func(other string) bool { return other == dir })
				} else if plainPath().MatchString(dir) {
					seq.AddOnce(&dirs, dir)
				}
			}
		}
	}
	return dirs
}

// Directories is Packages with the top.
func (p *project) Directories() []string { return append([]string{"."}, p.Packages()...) }

// Requirements returns the workspace's packages that the app needs built, each after those that it needs itself.
func (p *project) Requirements() (dirs []string) {
	unvisited := map[string]string{} // directories by name
	for _, dir := range p.Packages() {
		if p.Package != "" && dir != p.Package {
			unvisited[p.Value("/"+dir+"/package.json", "name")] = dir
		}
	}
	var visit func(manifest string)
	visit = func(manifest string) {
		for name := range strings.FieldsSeq(p.Value(manifest, "dependencies") + " " + p.Value(manifest, "devDependencies")) {
			dir, found := unvisited[name]
			if !found {
				continue
			}
			delete(unvisited, name)
			visit("/" + dir + "/package.json")
			if p.Value("/"+dir+"/package.json", "scripts", "build") != "" {
				dirs = append(dirs, dir)
			}
		}
	}
	visit("package.json")
	return dirs
}

// OnlyApp returns the one package of a workspace that can be deployed, or "" if there is none. It refuses to choose among several.
func (p *project) OnlyApp() string {
	found := seq.Select(p.Packages(), func(dir string) bool {
		member := newProject(p.files, Options{Package: dir})
		return member.chooseRecipe() && member.Part("is-app") != ""
	})
	if len(found) > 1 {
		p.fail("this workspace has several apps: %s. Deploy each from its directory, as in steppe deploy %s, or from git with -dir",
			strings.Join(seq.Abridge(found, 10), ", "), found[0])
	}
	return cmp.Or(found...)
}

// Script returns a script of the app's package.json, or "".
func (p *project) Script(name string) string { return p.Value("package.json", "scripts", name) }

// IsDevelopment reports whether a command starts a server for development.
func (p *project) IsDevelopment(command string) bool {
	return DevelopmentServer(p.sub(), command) != ""
}

// Lock returns the name of the lock file, or "". Of several, the one of the declared package manager counts.
func (p *project) Lock() string {
	locks := seq.Select(lockFiles, func(name string) bool { return p.Has("/"+name) != "" })
	return cmp.Or(append(seq.Select(locks, func(name string) bool { return managerOf(name) == p.declaredManager() }), locks...)...)
}

// Manager returns npm, pnpm, yarn or bun.
func (p *project) Manager() string {
	if p.Lock() == "" && p.declaredManager() != "" {
		return p.declaredManager()
	}
	return managerOf(cmp.Or(p.Lock(), p.Has("/pnpm-workspace.yaml", "bunfig.toml")))
}

func (p *project) declaredManager() string {
	engine := firstMatch(`^(pnpm|yarn|bun)$`, p.Value("/package.json", "engines"))
	return cmp.Or(firstMatch(`^(npm|pnpm|yarn|bun)@`, p.Value("/package.json", "packageManager")), engine)
}

func managerOf(file string) string { return cmp.Or(firstMatch(`pnpm|yarn|bun`, file), "npm") }
