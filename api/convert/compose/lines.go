package compose

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/schema"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
)

// document is a parsed YAML file. It keeps line numbers, which compose-go's model lacks.
type document struct {
	file string
	root *yaml.Node
}

func resolved(n *yaml.Node) *yaml.Node {
	if n != nil && n.Alias != nil {
		return n.Alias
	}
	return n
}

// child looks up a YAML node's child: by key in a mapping, and by index or by a word of its value in a list.
func child(n *yaml.Node, name string) (key, value *yaml.Node) {
	if n = resolved(n); n == nil {
		return nil, nil
	}
	var merged []*yaml.Node
	for i, c := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode && (strconv.Itoa(i) == name || c.Value == name):
			return c, resolved(c)
		case n.Kind != yaml.MappingNode || i%2 == 1:
		case c.Value == name:
			return c, resolved(n.Content[i+1])
		case c.Value == "<<" && n.Content[i+1].Kind == yaml.SequenceNode:
			merged = append(merged, n.Content[i+1].Content...)
		case c.Value == "<<":
			merged = append(merged, n.Content[i+1])
		}
	}
	for _, m := range merged {
		if key, value = child(m, name); key != nil {
			break
		}
	}
	return key, value
}

func scalars(n *yaml.Node) (all []*yaml.Node) {
	if n = resolved(n); n == nil {
		return nil
	}
	if n.Kind == yaml.ScalarNode {
		return []*yaml.Node{n}
	}
	for _, c := range n.Content {
		all = append(all, scalars(c)...)
	}
	return all
}

// spot is where a field's path appears in one YAML document. If the field is absent, it is the location of the closest ancestor that exists.
type spot struct {
	convert.Place
	depth int
	value *yaml.Node
}

// spots looks up a field's path in all YAML documents and extended services, and returns its locations, the best
// match first.
func (p *project) spots(path []string) (found []spot) {
	object := ""
	paths := [][]string{path}
	if len(path) > 1 {
		object = strings.TrimSuffix(path[0], "s") + " " + path[1]
	}
	for i := 0; i < len(paths); i++ {
		for _, d := range slices.Backward(p.documents) {
			at := spot{Place: convert.Place{File: d.file, Line: d.root.Line, Object: object}, value: d.root}
			for _, name := range paths[i] {
				if base := baseOf(at); base != "" && !slices.ContainsFunc(paths, func(p []string) bool { return p[1] == base }) {
					paths = append(paths, append([]string{path[0], base}, path[2:]...))
				}
				key, value := child(at.value, name)
				if key == nil {
					break
				}
				at.Line = key.Line
				at.value = value
				at.depth = at.depth + 1
			}
			found = append(found, at)
		}
	}
	slices.SortStableFunc(found, func(a, b spot) int { return b.depth - a.depth })
	return found
}

// baseOf returns the name of the service that is extended by the service at the given location.
func baseOf(at spot) string {
	_, extends := child(at.value, "extends")
	if at.depth != 2 || extends == nil {
		return ""
	}
	if _, name := child(extends, "service"); name != nil {
		return name.Value
	}
	return extends.Value
}

func (p *project) at(path ...string) convert.Place { return p.spots(path)[0].Place }

// entry finds the list element that has word as one of its colon-separated parts. It cannot go by index, because
// merging files changes indexes.
func (s *service) entry(field, word string) (convert.Place, *yaml.Node) {
	path := s.path(field)
	for _, at := range s.p.spots(path) {
		for _, element := range at.value.Content {
			if at.depth == len(path) && slices.ContainsFunc(scalars(element), func(n *yaml.Node) bool {
				return strings.Contains(strings.ReplaceAll(":"+n.Value+":", "/:", ":"), ":"+strings.TrimSuffix(word, "/")+":")
			}) {
				at.Line = element.Line
				return at.Place, element
			}
		}
	}
	return s.at(field), nil
}

// hints pairs patterns of compose-go's error messages with replacements that say what to do.
var hints = [][2]string{
	{`unexpected type map.*`, `write "- NAME=value" in a list, or "NAME: value" without the dash`},
	{`(interval|timeout|period|delay) must be a string$`, "$1 needs a unit, such as 10s"},
	{`must be a string$`, "$0: put it in quotes"},
	{`must be a array$`, `must be a list: begin each entry with "- "`},
	{`must be a mapping$`, "$0: check the indentation"},
}

// explain adds a file and line to an error from compose-go. It parses the message, because these errors are
// untyped.
func (p *project) explain(err error) error {
	find := func(pattern, text string) []string { return regexp.MustCompile(pattern).FindStringSubmatch(text) }
	text := regexp.MustCompile(`^validating .*?: |decoding failed.*\s+`).ReplaceAllString(err.Error(), "")
	if m := find(`failed to read ([^"]+?): (?:line (\d+): )?`, text); m != nil {
		return p.includedEnvFault(m[1], m[2])
	}
	if first, _, ok := strings.Cut(text, ".\nYou may need to escape"); ok { // drop the rest of the message, which quotes the value
		text = first + ": write $$ for a dollar sign"
	}
	var path []string
	if m := find(`\b(services|volumes|networks|secrets|configs|include)([.\[][^\s:']+| must| additional)`, text); m != nil {
		path = p.split(strings.Fields(m[0])[0])
	} else if m := find(`service "([^"]+)"`, text); m != nil {
		path = []string{"services", m[1]}
	}
	if last := len(path) - 1; last > 0 && strings.HasSuffix(text, " false schema") {
		path, text = path[:last], "additional properties '"+path[last]+"'"
	}
	if m := find(`additional properties '([^']*)'`, text); m != nil {
		fields := seq.Map(regexp.MustCompile(`"(\w+)": *\{`).FindAllStringSubmatch(schema.Schema, -1), func(f []string) string { return f[1] })
		if len(path) == 0 {
			fields = strings.Fields("services volumes networks secrets configs include name version")
		} else if len(path) == 1 {
			return fault(p.at(path[0], m[1]), "a name has only letters, digits, ., _ and -")
		}
		return fault(p.at(append(path, m[1])...), "unknown field %q: %s", m[1], suggest(m[1], fields, "check the indentation, or begin it with x-"))
	}
	if m := find(`undefined (service|volume|network|secret|config) "?([\w.-]+)`, text); m != nil {
		known, _ := p.tree[m[1]+"s"].(map[string]any)
		hint := "declare it under the file's " + m[1] + "s"
		if known[m[2]] != nil {
			hint = "turn its profile on with -profile"
		}
		return fault(p.at(append(path, strings.Replace(m[1]+"s", "services", "depends_on", 1), m[2])...), "there is no %s %q: %s",
			m[1], m[2], suggest(m[2], keys(known), hint))
	}
	at := p.at(path...)
	if m := find(`: ['"]?([^\s'"]+)`, text); path == nil && m != nil { // such as "invalid containerPort: 8o"
		for _, d := range p.documents {
			all := scalars(d.root)
			if i := slices.IndexFunc(all, func(n *yaml.Node) bool { return strings.Contains(n.Value, strings.TrimSuffix(m[1], ":")) }); i >= 0 {
				at.File, at.Line = d.file, all[i].Line
			}
		}
	}
	for _, h := range hints {
		text = regexp.MustCompile(h[0]).ReplaceAllString(text, h[1])
	}
	return fault(at, "%s", strings.Join(strings.Fields(strings.TrimSuffix(text, ": invalid compose project")), " "))
}

// includedEnvFault is the error for the env file of an included project. compose-go reads that file itself, and its
// own message quotes the line, which may hold a secret. line is "" if the library names none.
func (p *project) includedEnvFault(file, line string) error {
	at := convert.Place{File: p.shown(file), Line: 1}
	if _, err := fmt.Sscan(line, &at.Line); err != nil {
		return fault(at, "a ${...} in the file is malformed, or required and not set: put literal values in single quotes")
	}
	return fault(at, "the line is not NAME=value, or a quote before it is not closed; if it looks right, save the file as UTF-8")
}

// split parses the library's path of a field. A service's name may have dots.
func (p *project) split(text string) []string {
	path := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(".[]", r) })
	for end := len(path); end > 2; end-- {
		if head := []string{path[0], strings.Join(path[1:end], ".")}; p.spots(head)[0].depth == len(head) {
			return append(head, path[end:]...)
		}
	}
	return path
}

func suggest(word string, known []string, otherwise string) string {
	if meant := typo.Closest(word, known, 2); meant != "" && !slices.Contains(known, word) {
		return "did you mean " + strconv.Quote(meant) + "?"
	}
	return otherwise
}
