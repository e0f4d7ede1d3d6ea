package convert

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

const (
	// MaxSourceBytes bounds one file.
	MaxSourceBytes = 16 << 20
	// maxAliasBytes and maxAliasValues limit how much YAML aliases may expand a file. Growth below ten times its
	// size is always allowed.
	maxAliasBytes  = 8 << 20
	maxAliasValues = 250_000
	maxDepth       = 200
	// maxValues limits the number of values in one file. The parser allocates about 200 bytes for each.
	maxValues = 1_000_000
)

// Format is a kind of file.
type Format string

// The formats that are converted.
const (
	Kubernetes Format = "Kubernetes"
	Compose    Format = "Compose"
)

var (
	jobStart      = lazy.Regexp(`\A(\s*(#|//).*\n)*\s*(/\*|(job|variables?|locals)[\s"{])`)
	kubernetesKey = lazy.Regexp(`(?m)^(- )?["']?(apiVersion|kind)["']? *:`)
	composeKey    = lazy.Regexp(`(?m)^["']?(services|include)["']? *:`)
)

// Recognize detects the format of a file's content. It returns "" for a job file or anything else.
func Recognize(data []byte) Format {
	switch data = textfile.Unchecked(data); {
	case jobStart().Match(data): // a job file may contain YAML in a template
		return ""
	case kubernetesKey().Match(data):
		return Kubernetes
	case composeKey().Match(data):
		return Compose
	}
	docs, _ := Documents(Source{Data: data}) // JSON, or YAML that is indented as a whole
	for _, doc := range docs {
		if doc.Kind == yaml.SequenceNode && len(doc.Content) > 0 {
			doc = doc.Content[0]
		}
		for i := 0; i < len(doc.Content); i += 2 {
			if format := (map[string]Format{"apiVersion": Kubernetes, "kind": Kubernetes, "services": Compose})[doc.Content[i].Value]; format != "" {
				return format
			}
		}
	}
	return ""
}

// Documents parses YAML or JSON in any common text encoding, and skips empty documents. It guarantees that
// expanding the result's aliases takes bounded time, and that no mapping has a duplicate key.
func Documents(s Source) ([]*yaml.Node, error) { return s.documents(&expansion{}) }

// AliasBytes returns how much the aliases of a valid file add to it.
func AliasBytes(s Source) int {
	var added expansion
	if !bytes.Contains(s.Data, []byte("*")) {
		return 0
	}
	if _, err := s.documents(&added); err != nil {
		return 0
	}
	return added.bytes
}

// expansion counts the bytes and values that a file's aliases have added so far.
type expansion struct {
	bytes, values int
	// line is the line number of the outermost YAML alias that is being expanded, or 0.
	line int
}

func (s Source) documents(added *expansion) ([]*yaml.Node, error) {
	if len(s.Data) > MaxSourceBytes {
		return nil, model.Errorf(model.CodeInvalid, "%s is too large: a file has at most %d MiB", s.Name, MaxSourceBytes>>20)
	}
	text, err := textfile.Decode(s.Name, s.Data)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	s.Data = text
	if textfile.IsJSON(text) {
		text = jsonEscape().ReplaceAllFunc(text, yamlEscape)
	}
	if valuesAtMost(text) > maxValues {
		return nil, model.Errorf(model.CodeInvalid, "%s is too large: a file has at most %d lines and values; split it", s.Name, maxValues)
	}
	var docs []*yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
			return docs, nil
		} else if err != nil {
			return nil, s.explain(err)
		}
		if err := s.inspect(&doc, 0, added); err != nil {
			return nil, err
		}
		if root := doc.Content[0]; root.Tag != "!!null" {
			docs = append(docs, root)
		}
	}
}

// valuesAtMost returns an upper bound on the number of values, by counting the characters that can start one, even
// inside strings.
func valuesAtMost(text []byte) int {
	count := 0
	for _, mark := range []string{"\n", ",", "[", "{", "- ", "? "} {
		count += bytes.Count(text, []byte(mark))
	}
	return count
}

// jsonEscape matches JSON escape sequences. They need special handling because the YAML parser supports neither \/ nor surrogate pairs.
var jsonEscape = lazy.Regexp(`(?i)\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|\\.`)

func yamlEscape(escape []byte) []byte {
	var text string
	if (len(escape) > 2 || escape[1] == '/') && json.Unmarshal([]byte(`"`+string(escape)+`"`), &text) == nil {
		return []byte(text)
	}
	return escape
}

func (s Source) fault(line int, text string) error {
	return model.Errorf(model.CodeInvalid, "%s:%d: %s", s.Name, line, text)
}

const noBreakSpace = "the line has a no-break space, as text from a web page does: replace it with a plain space"

// count charges one value against the limits.
func (s Source) count(n *yaml.Node, depth int, added *expansion) error {
	if added.line == 0 {
		if depth > maxDepth {
			return s.fault(n.Line, fmt.Sprintf("the file nests deeper than %d levels", maxDepth))
		}
		return nil
	}
	added.values++
	added.bytes += 4 + len(n.Value)
	switch {
	case depth > maxDepth:
		return s.fault(added.line, fmt.Sprintf("aliases nest the file deeper than %d levels: look for an anchor that holds its own alias", maxDepth))
	case added.bytes <= 10*len(s.Data):
	case added.values > maxAliasValues:
		return s.fault(added.line, fmt.Sprintf("aliases make the file too large: they may add %d keys and values; share less, or split the file",
			maxAliasValues))
	case added.bytes > maxAliasBytes:
		return s.fault(added.line, fmt.Sprintf("aliases make the file too large: they may add %d MiB; share less, or split the file", maxAliasBytes>>20))
	}
	return nil
}

func (s Source) inspect(n *yaml.Node, depth int, added *expansion) error {
	if err := s.count(n, depth, added); err != nil {
		return err
	}
	if n.Kind == yaml.AliasNode {
		outer := added.line
		added.line = cmp.Or(outer, n.Line)
		err := s.inspect(n.Alias, depth+1, added)
		added.line = outer
		return err
	}
	lines := map[string]int{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 && child.Value != "<<" {
			if strings.HasPrefix(child.Value, "\u00a0") {
				return s.fault(child.Line, noBreakSpace)
			}
			if first := lines[child.Value]; first > 0 {
				return s.fault(child.Line, "the key "+strconv.Quote(child.Value)+" is in line "+strconv.Itoa(first)+
					" already: check the indentation, and put --- between documents")
			}
			lines[child.Value] = child.Line
		}
		if err := s.inspect(child, depth+1, added); err != nil {
			return err
		}
	}
	return nil
}

var (
	yamlError     = lazy.Regexp(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)`)
	unknownAnchor = lazy.Regexp(`unknown anchor '(.*)' referenced`)
)

// explain names the likely cause of a syntax error. It quotes no line, which may be a secret.
func (s Source) explain(err error) error {
	m := yamlError().FindStringSubmatch(err.Error())
	at, _ := strconv.Atoi(cmp.Or(m[1], "1"))
	if alias := unknownAnchor().FindStringSubmatch(m[2]); alias != nil { // it may be a password
		before, _, _ := bytes.Cut(s.Data, []byte("*"+alias[1]))
		return s.fault(1+bytes.Count(before, []byte("\n")), "a value begins with *, and no anchor has its name: define that above, or put the value in quotes")
	}
	number := 0
	for line := range strings.Lines(string(s.Data)) {
		number++
		near := number >= at-1 && number <= at+2
		switch indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]; {
		case strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }):
			return s.fault(number, "the line has a control character: delete it")
		case near && strings.Contains(indent, "\t") && !textfile.IsJSON(s.Data):
			return s.fault(number, "the line is indented with a tab: YAML takes spaces only")
		case near && strings.Contains(line, "\u00a0"):
			return s.fault(number, noBreakSpace)
		case near && strings.HasPrefix(line, "```"):
			return s.fault(number, "the line is a Markdown fence: delete it")
		case near && strings.HasPrefix(line[len(indent):], "//"):
			return s.fault(number, "YAML and JSON have no // comments: delete the line")
		case near && strings.Contains(line, "{{"):
			return s.fault(number, m[2]+"; if this is a chart, render it first: helm template CHART | steppe apply -")
		}
	}
	return s.fault(at, m[2]+": check the indentation and the quotes from this line on")
}
