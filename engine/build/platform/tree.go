package platform

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/seq"
)

type kind int

const (
	absent kind = iota // or null
	scalar
	list
	table
)

// node is a value of JSON, YAML or TOML. It remembers whether it was asked for, so that the rest can be reported.
// Asking for the wrong kind of value makes the reader fail.
type node struct {
	reader   *reader
	kind     kind
	key      string // for an item, that of its list
	line     int
	value    string
	children []*node
	isFloat  bool // its value may differ from what was written, as 3.1 from 3.10
	asked    bool
	settled  bool // nothing inside it is left to report
}

func (n *node) is(want kind) bool {
	if n.kind != want && n.kind != absent {
		kinds := map[kind]string{scalar: "a single value", list: "a list", table: "keys with values"}
		n.reader.fail(n.line, "%s must have %s, not %s", label(cmp.Or(n.key, "the file")), kinds[want], kinds[n.kind])
	}
	return n.kind == want
}

// get never returns nil. Of a repeated key the last counts, as on Heroku.
func (n *node) get(key string) *node {
	found := &node{reader: n.reader, key: key, line: n.line}
	if n.is(table) {
		for _, child := range n.children {
			if child.key == key {
				found.settled = true
				found, child.asked = child, true
			}
		}
	}
	return found
}

func (n *node) or(other *node) *node {
	if n.kind == absent {
		return other
	}
	return n
}

// empty includes the empty lists that generators write for unused keys of any kind.
func (n *node) empty() bool { return n.value == "" && len(n.children) == 0 }

func (n *node) fields() []*node {
	if n.empty() || !n.is(table) {
		return nil
	}
	for _, child := range n.children {
		child.asked = true
	}
	return n.children
}

// items takes a lone value for a list of one.
func (n *node) items() []*node {
	if n.kind == list || n.empty() {
		return n.children
	}
	return []*node{n}
}

// text returns a command, a name or a path.
func (n *node) text() string {
	n.is(scalar)
	if strings.ContainsFunc(n.value, invisible) {
		n.reader.fail(n.line, invisibleCharacter)
	}
	return strings.TrimSpace(n.value)
}

const invisibleCharacter = "the line has an invisible character, such as a no-break space: type it again"

// invisible spares the joiner that is part of many emoji.
func invisible(r rune) bool { return r != '\u200d' && r != '\n' && r != '\t' && !unicode.IsPrint(r) }

func (n *node) texts() []string {
	return seq.Map(n.items(), (*node).text)
}

func (n *node) isFalse() bool {
	return slices.Contains([]string{"false", "no", "off"}, strings.ToLower(n.text()))
}

// ignore passes over keys that are not worth a line in LeftOut.
func (n *node) ignore(keys ...string) {
	for _, key := range keys {
		n.get(key).settled = true
	}
}
