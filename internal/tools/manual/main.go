// Manual generates the reference pages from the code: a page for each top-level command, and the table of HTTP routes. It also
// generates the site's sidebar from the overview. A test checks that the committed pages are up to date.
//
//	go generate ./internal/tools/manual
package main

//go:generate go run . ../../../website/docs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/command"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: manual DIRECTORY")
		os.Exit(1)
	}
	all, err := pagesWithNavigation(os.Args[1])
	if err == nil {
		err = write(os.Args[1], all)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func pagesWithNavigation(dir string) (map[string]string, error) {
	all := pages()
	sidebar, err := navigation(dir, all)
	all["navigation.md"] = sidebar
	return all, err
}

// write replaces the pages in dir with the given ones, and deletes those that are no longer generated.
func write(dir string, all map[string]string) error {
	stale, err := filepath.Glob(filepath.Join(dir, "cli", "*.md"))
	if err != nil {
		return err
	}
	for _, path := range stale {
		if _, kept := all["cli/"+filepath.Base(path)]; kept {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Join(dir, "cli"), 0o755); err != nil {
		return err
	}
	for name, text := range all {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

const generated = "<!-- Written by internal/tools/manual from the code: change that, and run go generate. -->\n\n"

// pages are all reference pages by their path below website/docs.
func pages() map[string]string {
	all := map[string]string{"api.md": routes(), "blocks.md": blocks(), "cli/index.md": index(), "cli/spellings.md": spellings()}
	for _, c := range command.Tree() {
		if c.Alias != "" {
			continue
		}
		name := page(c)
		if all[name] == "" {
			all[name] = generated + "# steppe " + noun(c) + "\n"
		}
		all[name] += "\n" + c.Markdown()
	}
	return all
}

func noun(c *base.Command) string {
	first, _, _ := strings.Cut(c.Name, " ")
	return first
}

func page(c *base.Command) string { return "cli/" + noun(c) + ".md" }

// index lists all commands, and what they have in common.
func index() string {
	var b strings.Builder
	b.WriteString(generated + "# The command line\n\n| command | what it does |\n|---|---|\n")
	var shared *base.Command
	for _, c := range command.Tree() {
		if c.Alias != "" {
			fmt.Fprintf(&b, "| `steppe %s` | the same as `steppe %s` |\n", c.Name, c.Alias)
			continue
		}
		if !c.Offline {
			shared = c
		}
		fmt.Fprintf(&b, "| [`steppe %s`](%s#%s) | %s |\n", c.Name, filepath.Base(page(c)), "steppe-"+strings.ReplaceAll(c.Name, " ", "-"), c.Synopsis)
	}
	b.WriteString("\nOptions may come before, between or after the arguments, with one dash or two. `--` ends the options. " +
		"Results go to standard output, and all other messages to standard error.\n")
	b.WriteString("\n## Options of all commands that talk to an agent\n\n" + shared.SharedMarkdown())
	b.WriteString("\n## Exit codes\n\n```\n" + strings.TrimPrefix(command.ExitCodes, "Exit codes:\n\n") + "```\n")
	return b.String()
}

// spellings lists the names of commands that help does not show.
func spellings() string {
	var b strings.Builder
	b.WriteString(generated + "# Other spellings\n\nThese work, but help does not show them. See also [the common verbs](../command-line.md#verbs).\n")
	tree := command.Tree()
	for _, name := range seq.SortedKeys(command.OtherNames) {
		c := tree[slices.IndexFunc(tree, func(c *base.Command) bool { return c.Name == command.OtherNames[name] })]
		fmt.Fprintf(&b, "\n## steppe %s\n\nThe same as [`steppe %s`](%s).\n\n%s", name, c.Name, filepath.Base(page(c)), c.OwnMarkdown())
	}
	return b.String()
}

// routes is the table of the HTTP API.
func routes() string {
	var b strings.Builder
	b.WriteString(generated + "# The HTTP API\n\n" +
		"Every agent serves every route. Those that Nomad has keep its bodies, headers and statuses. " +
		"Reads take `?region=`, `?namespace=`, `?stale`, and for blocking `?index=` and `?wait=`. " +
		"[Scripts](scripts.md) has the rules for errors and lists.\n\n" +
		"The [OpenAPI description](openapi.json) has the parameters of every route and the schemas of its bodies, for tools that generate clients. " +
		"Agents serve it at `/docs/openapi.json`.\n\n" +
		"- **`Server-Timing`** in a JSON answer says how many milliseconds the agent took, including any wait of a blocking query.\n" +
		"- **Web pages** of another origin can neither read nor write, unless you [trust that origin](trust.md#web-pages).\n" +
		"- **A slash in a job's id** may be plain or `%2F`. It must be `%2F` where the id ends like a route, as `team/summary` does.\n" +
		"- **Stopping an unknown job**, or forcing an unknown or living member to leave, succeeds; with `?strict=true` it is an error.\n" +
		"- **`NodeLimitForFeasibilityChecks`** of the scheduler configuration is stored but has no effect, because the scheduler scores every node.\n\n" +
		"| route | methods | what it does |\n|---|---|---|\n")
	table := httpapi.New(httpapi.Config{}).Routes()
	slices.SortStableFunc(table, func(a, b httpapi.Route) int { return strings.Compare(a.Path, b.Path) })
	for _, r := range table {
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", r.Path, r.Verbs(), strings.ReplaceAll(r.Doc, "|", `\|`))
	}
	return b.String()
}
