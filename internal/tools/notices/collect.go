package main

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

//go:embed libraries.txt
var libraryNotices string

// bundles are the files in which the builds of the console and the manual list their npm packages.
var bundles = []string{"website/console/dist/licenses.txt", "website/site/lib/LICENSES.txt"}

// collect returns the components of the binaries for all systems.
func collect(root string) ([]component, error) {
	goRoot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	own, ownErr := read(goModule, "github.com/steppe-project/steppe", "-", []string{root})
	std, stdErr := read(goModule, "stdlib", "-", []string{string(bytes.TrimSpace(goRoot))})
	modules, err := linkedModules(root)
	if err := errors.Join(ownErr, stdErr, err); err != nil {
		return nil, err
	}
	all := slices.Concat([]component{own, std}, sections(library, libraryNotices), modules)
	for _, name := range bundles {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		for _, c := range sections(npmPackage, string(text)) {
			if identify(c.text) == "" {
				return nil, fmt.Errorf("%s: %s has no text of a known licence", name, c.name)
			}
			all = append(all, c)
		}
	}
	return all, nil
}

var section = regexp.MustCompile(`(?m)^## (\S+) - (\S+)(?: \((.+)\))?$`)

// sections reads a list of notices in the form that Vite writes.
func sections(kind, text string) (all []component) {
	texts := section.Split(text, -1)[1:]
	for i, m := range section.FindAllStringSubmatch(text, -1) {
		all = append(all, component{kind: kind, name: m[1], version: m[2], licenses: cmp.Or(m[3], identify(texts[i])), text: tidy(texts[i])})
	}
	return all
}

// linkedModules asks the go command for the packages of every binary. A package may have a licence of its own, so the folders
// between it and its module's root count too.
func linkedModules(root string) (all []component, err error) {
	folders := map[string][]string{} // by "module version"
	for _, target := range []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64", "windows/amd64"} {
		system, arch, _ := strings.Cut(target, "/")
		list := exec.Command("go", "list", "-deps", "-tags=seccomp,netgo,osusergo,runc_nocriu",
			"-f", "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}\t{{$.Dir}}{{end}}{{end}}", ".")
		list.Dir, list.Stderr = root, os.Stderr
		list.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
		if system == "linux" {
			list.Env = append(list.Env, "CGO_ENABLED=1")
			list.Args = append(list.Args, "./drivers/entry/launcher")
		}
		out, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("go list for %s: %w", target, err)
		}
		for line := range strings.Lines(string(out)) {
			fields := strings.Split(strings.TrimSpace(line), "\t")
			for dir := fields[2]; len(dir) >= len(fields[1]); dir = filepath.Dir(dir) {
				folders[fields[0]] = append(folders[fields[0]], dir)
			}
		}
	}
	for _, module := range slices.Sorted(maps.Keys(folders)) {
		name, version, _ := strings.Cut(module, " ")
		c, unknown := read(goModule, name, version, slices.Compact(slices.Sorted(slices.Values(folders[module]))))
		all, err = append(all, c), errors.Join(err, unknown)
	}
	return all, err
}

var noticeFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|copyright|notice|patents)([-._].*)?$`)

// read makes a component of the licence and notice files in some folders.
func read(kind, name, version string, folders []string) (component, error) {
	var texts []string
	for _, dir := range folders {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return component{}, err
		}
		for _, e := range entries {
			if e.IsDir() || !noticeFile.MatchString(e.Name()) || filepath.Ext(e.Name()) == ".go" {
				continue
			}
			text, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return component{}, err
			}
			if text := tidy(string(text)); !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	c := component{kind: kind, name: name, version: version, text: strings.Join(texts, "\n\n")}
	if c.licenses = identify(c.text); c.licenses == "" {
		return c, fmt.Errorf("%s %s has no licence that is known to suit a binary: read its terms, and add it to phrases or drop the module", name, version)
	}
	return c, nil
}

var trailing = regexp.MustCompile(`(?m)[ \t\r\f]+$`)

func tidy(text string) string {
	return strings.Trim(trailing.ReplaceAllString(strings.ToValidUTF8(text, "?"), ""), "\n")
}
