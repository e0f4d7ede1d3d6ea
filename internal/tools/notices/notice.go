package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

//go:embed preamble.txt
var preamble string

// component is a piece of software with its notice. Its kind is the type of a package URL.
type component struct {
	kind, name, version string
	// licenses is an SPDX expression.
	licenses string
	text     string
}

const (
	goModule   = "golang"
	npmPackage = "npm"
	library    = "generic"
)

// render writes the notices. Components with the same text share it.
func render(all []component) string {
	var texts []string
	headings := map[string]string{}
	for _, c := range all {
		if headings[c.text] == "" {
			texts = append(texts, c.text)
		}
		headings[c.text] += fmt.Sprintf("Component: %s %s (%s; %s)\n", c.name, c.version, c.kind, c.licenses)
	}
	var out strings.Builder
	out.WriteString(preamble)
	rule := strings.Repeat("=", 100)
	for _, text := range texts {
		fmt.Fprintf(&out, "\n%s\n%s%[1]s\n\n%[3]s\n", rule, headings[text], text)
	}
	return out.String()
}

var heading = regexp.MustCompile(`(?m)^Component: (\S+) (\S+) \((\w+); (.+)\)$`)

// listed returns the components of rendered notices, without their texts.
func listed(notices string) (all []component) {
	for _, m := range heading.FindAllStringSubmatch(notices, -1) {
		all = append(all, component{name: m[1], version: m[2], kind: m[3], licenses: m[4]})
	}
	return all
}

// phrases identify the licences that a binary may contain without further duties. A module with any other fails the generator,
// so that somebody reads its terms.
var phrases = []struct{ license, phrase string }{
	{"Apache-2.0", `apache license,? version 2\.0`},
	{"MIT", `permission is hereby granted, free of charge, to any person obtaining a copy of this software`},
	{"BSD-3-Clause", `redistribution and use in source and binary forms.{0,900}endorse or promote`},
	{"BSD-2-Clause", `redistribution and use in source and binary forms.{0,600}with the distribution\. this software is provided`},
	{"ISC", `permission to use, copy, modify, and(/or)? distribute this software for any purpose`},
	{"MPL-2.0", `mozilla public license,? (version|v\.) 2\.0`},
}

var decoration = regexp.MustCompile(`[\s>*#]+`)

// identify returns the licences in a text as an SPDX expression, or "" if it knows none.
func identify(text string) string {
	plain := strings.ToLower(decoration.ReplaceAllString(text, " "))
	var found []string
	for _, p := range phrases {
		if regexp.MustCompile(p.phrase).MatchString(plain) {
			found = append(found, p.license)
		}
	}
	slices.Sort(found)
	return strings.Join(found, " AND ")
}
