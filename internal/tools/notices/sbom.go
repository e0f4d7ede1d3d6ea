package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
)

// bom is a CycloneDX document. It has neither a time nor a serial number, so that builds are reproducible.
type bom struct {
	Format   string `json:"bomFormat"`
	Spec     string `json:"specVersion"`
	Version  int    `json:"version"`
	Metadata struct {
		Component bomComponent `json:"component"`
	} `json:"metadata"`
	Components []bomComponent `json:"components"`
}

type bomComponent struct {
	Type     string              `json:"type"`
	Name     string              `json:"name"`
	Version  string              `json:"version"`
	URL      string              `json:"purl"`
	Licenses []map[string]string `json:"licenses"`
}

func describe(role string, c component) bomComponent {
	escape := strings.NewReplacer("%2F", "/", "@", "%40", "+", "%2B").Replace
	return bomComponent{
		Type: role, Name: c.name, Version: c.version, Licenses: []map[string]string{{"expression": c.licenses}},
		URL: fmt.Sprintf("pkg:%s/%s@%s", c.kind, escape(url.PathEscape(c.name)), escape(url.PathEscape(c.version))),
	}
}

func writeSBOM(w io.Writer, binary, version string, libraries []string, notices string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	found, err := componentsOf(info, libraries, listed(notices))
	if err != nil {
		return err
	}
	b := bom{Format: "CycloneDX", Spec: "1.6", Version: 1}
	b.Metadata.Component = describe("application", component{kind: goModule, name: info.Main.Path, version: "v" + version, licenses: "Apache-2.0"})
	for _, c := range found {
		b.Components = append(b.Components, describe("library", c))
	}
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(b)
}

// componentsOf returns what a binary contains. Each component must have a notice.
func componentsOf(info *debug.BuildInfo, libraries []string, noticed []component) (found []component, err error) {
	add := func(name, version string) {
		i := slices.IndexFunc(noticed, func(c component) bool { return c.name == name && (c.version == version || c.version == "-") })
		if i < 0 {
			err = errors.Join(err, fmt.Errorf("%s %s has no licence notice: run make generate", name, version))
			return
		}
		found = append(found, component{kind: noticed[i].kind, name: name, version: version, licenses: noticed[i].licenses})
	}
	add("stdlib", strings.TrimPrefix(strings.Fields(info.GoVersion)[0], "go"))
	for _, m := range info.Deps {
		if m.Replace != nil || m.Sum == "" {
			err = errors.Join(err, fmt.Errorf("the module %s is replaced, or has no checksum", m.Path))
		}
		add(m.Path, m.Version)
	}
	for _, l := range libraries {
		name, version, _ := strings.Cut(l, "=")
		add(name, version)
	}
	for _, c := range noticed {
		if c.kind == npmPackage {
			found = append(found, c)
		}
	}
	return found, err
}
