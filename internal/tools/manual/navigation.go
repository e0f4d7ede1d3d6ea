package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// entry is a heading of the overview, or a link from one of its lists to a page.
	entry = regexp.MustCompile(`(?m)^##+ (.*)$|\]\(([\w/-]+\.md)\)`)
	title = regexp.MustCompile(`(?m)^# (.*)$`)
)

// navigation is the sidebar of the site. It follows the sections of the overview, and names each page by its title.
// made has the generated pages, which need not be in dir yet.
func navigation(dir string, made map[string]string) (string, error) {
	overview, err := os.ReadFile(filepath.Join(dir, "README.md"))
	if err != nil {
		return "", err
	}
	_, sections, _ := strings.Cut(string(overview), "\n## ")
	var b strings.Builder
	b.WriteString(generated + "- [Overview](/README.md)\n")
	for _, m := range entry.FindAllStringSubmatch("## "+sections, -1) {
		heading, name := m[1], m[2]
		if strings.HasPrefix(m[0], "###") { // a subject within a part
			fmt.Fprintf(&b, "  - **%s**\n", heading)
			continue
		}
		if heading != "" {
			fmt.Fprintf(&b, "- **%s**\n", heading)
			continue
		}
		text := made[name]
		if text == "" {
			written, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				return "", fmt.Errorf("README.md lists a missing page: %w", err)
			}
			text = string(written)
		}
		found := title.FindStringSubmatch(text)
		if found == nil {
			return "", fmt.Errorf("%s has no title: begin it with a line \"# Title\"", name)
		}
		fmt.Fprintf(&b, "  - [%s](/%s)\n", found[1], name)
		if name == "cli/index.md" {
			b.WriteString(commandPages(made))
		}
	}
	return b.String(), nil
}

func commandPages(made map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(made)) {
		if strings.HasPrefix(name, "cli/") && name != "cli/index.md" {
			fmt.Fprintf(&b, "    - [%s](/%s)\n", title.FindStringSubmatch(made[name])[1], name)
		}
	}
	return b.String()
}
