package main

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model/kinds"
)

var scopeTexts = map[kinds.Scope]string{
	kinds.Cluster:    "Its label is its name.",
	kinds.Namespaced: "Its label is its name, and `namespace` defaults to the command's.",
	kinds.Single:     "It has no label. What it leaves out gets its default.",
}

// blocks describes the table of kinds.
func blocks() string {
	var b strings.Builder
	b.WriteString(generated + "# Blocks\n\nThese blocks describe [the cluster as files](files.md). A `job` block is as in a [job file](jobs.md).\n" +
		"A map may be written as a block too, and `dynamic` makes several blocks of one.\n")
	for _, kind := range kinds.All {
		fmt.Fprintf(&b, "\n## %s\n\n%s %s\n", kind.Name, kind.About, scopeTexts[kind.Scope])
		var defaults map[string]any
		data, _ := json.Marshal(kind.New()) // a kind's type is its JSON
		_ = json.Unmarshal(data, &defaults)
		if block := kind.Block(); len(block.Attributes) > 0 {
			b.WriteString("\n| attribute | type | meaning |\n|---|---|---|\n")
			attributes(&b, "", block, defaults, map[string]bool{})
		}
	}
	return b.String()
}

// attributes writes a row for each attribute. top has those of the kind itself, which a block within it does not explain again.
func attributes(b *strings.Builder, prefix string, block *kinds.Block, defaults map[string]any, top map[string]bool) {
	for _, a := range block.Attributes {
		if a == block.Label || top[a.Name+a.Doc] {
			continue
		}
		if prefix == "" {
			top[a.Name+a.Doc] = true
		}
		name, facts := prefix+a.Name, []string{string(a.Type)}
		if a.Block != nil && a.Block.Label != nil {
			name += fmt.Sprintf(" %q", strings.ToUpper(a.Block.Label.Name))
		}
		if a.Secret {
			facts = append(facts, "secret")
		}
		if a.Required {
			facts = append(facts, "required")
		}
		fmt.Fprintf(b, "| `%s` | %s | %s%s |\n", name, strings.Join(facts, ", "), a.Doc, defaultText(defaults[a.Name]))
		if a.Block != nil {
			attributes(b, prefix+a.Name+".", a.Block, nil, top)
		}
	}
}

func defaultText(value any) string {
	switch value {
	case nil, "", "0s", false, 0.0:
		return ""
	}
	return fmt.Sprintf(" Default: `%v`.", value)
}
