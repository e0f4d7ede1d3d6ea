package platform

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
)

var (
	newline = []byte("\n")
	// tomlToken matches punctuation, and the strings and comments that could be mistaken for it.
	tomlToken = lazy.Regexp(`(?s)"""(?:\\.|[^\\])*?"{3,5}|'''.*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#[^\n]*|[][{}=.,\n]`)
)

// parse checks a file's size and encoding, and reads it in a syntax. After an error, the result may be nil.
func (r *reader) parse(text []byte, syntax func(*reader, []byte) *node) *node {
	if len(text) > maxBytes {
		r.fail(1, "the file is larger than %d KiB: shorten it", maxBytes>>10)
		return nil
	}
	text, err := textfile.Decode(r.File, text)
	if err != nil {
		r.err = cmp.Or(r.err, err)
		return nil
	}
	return syntax(r, text)
}

// badSyntax takes the place of the parsers' messages, which quote values.
func (r *reader) badSyntax(text []byte, number int, advice string) {
	lines := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	number = min(max(number, 1), len(lines))
	switch line := lines[number-1]; {
	case strings.ContainsFunc(line, invisible):
		advice = invisibleCharacter
	case number > 1 && strings.Contains(lines[number-2], ":\u00a0"): // YAML notices this a line later
		number, advice = number-1, invisibleCharacter
	case strings.HasPrefix(line, "```"):
		advice = "the line is a Markdown fence: delete it"
	case strings.ContainsAny(line, "“”‘’"):
		advice = "the line has typographic quotes: replace them with plain ones"
	}
	r.fail(number, "%s", advice)
}

func (r *reader) newNode(key string, line, depth int) *node {
	r.values++
	if r.values > maxValues || depth > maxDepth {
		r.fail(line, "the file has more than %d values or %d levels: simplify it", maxValues, maxDepth)
	}
	if strings.ContainsFunc(key, invisible) {
		r.fail(line, invisibleCharacter)
	}
	return &node{reader: r, key: key, line: line}
}

func (r *reader) parseJSON(text []byte) *node {
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok && len(bytes.TrimSpace(text)) > 0 {
		line := 1 + bytes.Count(text[:max(syntax.Offset-1, 0)], newline)
		r.badSyntax(text, line, "this is not JSON: check the commas, quotes and brackets up to here, and remove any comment")
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	next := func() json.Token {
		token, _ := decoder.Token() // the syntax is checked
		return token
	}
	var read func(key string, depth int) *node
	read = func(key string, depth int) *node {
		token := next()
		n := r.newNode(key, 1+bytes.Count(text[:decoder.InputOffset()], newline), depth)
		switch token := token.(type) {
		case nil:
		case json.Delim:
			n.kind = map[json.Delim]kind{'[': list, '{': table}[token]
			for r.err == nil && decoder.More() {
				if n.kind == table {
					key, _ = next().(string)
				}
				n.children = append(n.children, read(key, depth+1))
			}
			next()
		default:
			n.kind, n.value = scalar, fmt.Sprint(token)
		}
		return n
	}
	return read("", 0)
}

func yamlDocuments(text []byte) (roots []*yaml.Node, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		if root := doc.Content[0]; root.Tag != "!!null" {
			roots = append(roots, root)
		}
	}
}

func (r *reader) parseYAML(text []byte) *node {
	switch roots, err := yamlDocuments(text); {
	case err != nil:
		// The parser names the start of the block, or no line at all. The shortest beginning that fails alike ends at the mistake.
		lines := bytes.SplitAfter(text, newline)
		line := sort.Search(len(lines), func(count int) bool {
			_, early := yamlDocuments(bytes.Join(lines[:count], nil))
			return fmt.Sprint(early) == fmt.Sprint(err)
		})
		r.badSyntax(text, line, `this is not YAML: check the quotes, indent evenly and without tabs, and quote a value that has ": " or begins with a sign`)
	case len(roots) > 1:
		r.fail(roots[1].Line, "a second document begins here: join it with the first")
	case len(roots) == 1:
		return r.fromYAML(roots[0], "", roots[0].Line, 0)
	}
	return r.newNode("", 1, 0)
}

func (r *reader) fromYAML(y *yaml.Node, key string, line, depth int) *node {
	y = cmp.Or(y.Alias, y)
	r.values += (len(key) + len(y.Value)) / 100 // aliases could repeat a long text without bounds
	n := r.newNode(key, line, depth)
	switch {
	case r.err != nil, y.Tag == "!!null":
	case y.Kind == yaml.ScalarNode:
		n.kind, n.value = scalar, y.Value // as written, so that the version 3.10 is not 3.1
	case y.Kind == yaml.SequenceNode:
		n.kind = list
		for _, item := range y.Content {
			n.children = append(n.children, r.fromYAML(item, key, item.Line, depth+1))
		}
	default:
		n.kind = table
		seen := map[string]bool{}
		for pair := range slices.Chunk(y.Content, 2) {
			switch child := r.fromYAML(pair[1], pair[0].Value, pair[0].Line, depth+1); {
			case child.key == "<<":
				for _, merged := range child.items() {
					if merged.is(table) {
						n.children = slices.Concat(merged.children, n.children) // the last of a key counts
					}
				}
			case seen[child.key]:
				r.fail(child.line, "%s is there twice: remove one, or begin a new item with a dash", label(child.key))
			default:
				seen[child.key] = true
				n.children = append(n.children, child)
			}
		}
	}
	return n
}

func (r *reader) parseTOML(text []byte) *node {
	starts := r.tomlKeyLines(text)
	if r.err != nil {
		return nil
	}
	var root map[string]any
	meta, err := toml.Decode(string(text), &root)
	if err != nil {
		syntax, _ := errors.AsType[toml.ParseError](err)
		line := 1 + bytes.Count(text[:min(max(syntax.Position.Start, 0), len(text))], newline)
		r.badSyntax(text, line, `this is not TOML: write key = "text", close all quotes and brackets, and name each key and [table] once`)
		return nil
	}
	lines := map[string][]int{}
	for i, key := range meta.Keys()[:min(len(meta.Keys()), len(starts))] {
		lines[key.String()] = append(lines[key.String()], starts[i])
	}
	return r.fromTOML(root, toml.Key{""}, 1, lines)
}

// tomlKeyLines returns the line of each header and assignment, which the library lists in this order but without lines.
// It also checks the limits, because deep keys make the library slow.
func (r *reader) tomlKeyLines(text []byte) (lines []int) {
	line, depth, dots, previous := 1, 0, 0, byte('\n')
	for _, token := range tomlToken().FindAll(text, -1) {
		if token[0] == '=' || token[0] == '[' && depth == 0 && previous == '\n' {
			lines = append(lines, line)
		}
		switch previous = token[0]; previous {
		case '[', '{':
			depth++
		case ']', '}':
			depth--
		case '.':
			dots++
		case ',', '\n':
			dots = 0
		}
		if depth+dots > maxDepth || len(lines) > maxValues {
			r.fail(line, "the file has more than %d values or %d levels: simplify it", maxValues, maxDepth)
		}
		line += bytes.Count(token, newline)
	}
	return lines
}

// fromTOML uses up the lines of each key in turn. The path begins with "", for the root.
func (r *reader) fromTOML(value any, path toml.Key, line int, lines map[string][]int) *node {
	n := r.newNode(path[len(path)-1], line, len(path))
	add := func(value any, path toml.Key) {
		at, name := line, path[1:].String()
		if queue := lines[name]; len(queue) > 0 {
			at = queue[0]
			if _, headers := value.([]map[string]any); !headers {
				lines[name] = queue[1:]
			}
		}
		n.children = append(n.children, r.fromTOML(value, path, at, lines))
	}
	switch value := value.(type) {
	case map[string]any:
		n.kind = table
		for key, field := range value {
			add(field, append(slices.Clip(path), key))
		}
		slices.SortFunc(n.children, func(a, b *node) int { return cmp.Or(a.line-b.line, cmp.Compare(a.key, b.key)) })
		if lines[path[1:].String()] == nil && len(n.children) > 0 {
			n.line = n.children[0].line // a table without a header of its own
		}
	case []map[string]any:
		n.kind = list
		for _, item := range value {
			add(item, path)
		}
	case []any:
		n.kind = list
		for _, item := range value {
			n.children = append(n.children, r.fromTOML(item, path, line, lines))
		}
	default:
		n.kind, n.value = scalar, fmt.Sprint(value)
		_, n.isFloat = value.(float64)
	}
	return n
}
