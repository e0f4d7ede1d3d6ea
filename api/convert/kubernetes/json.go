package kubernetes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// jsonDocument is an object's JSON as YAML nodes. JSON from the API is a single line, so each node's Line holds a serial number
// instead. The method field maps that number to the node's path.
type jsonDocument struct {
	root    *yaml.Node
	decoder *json.Decoder
	places  []jsonPlace
}

// jsonPlace locates a value in a JSON document: by the number of its parent, and its key or index in that parent.
type jsonPlace struct {
	parent int
	key    string
	index  int // if the parent is a list
}

func readJSON(data []byte) (*jsonDocument, error) {
	if !json.Valid(data) { // json.Valid also limits the nesting depth
		return nil, errors.New("it is not JSON")
	}
	d := &jsonDocument{decoder: json.NewDecoder(bytes.NewReader(data))}
	d.decoder.UseNumber()
	d.root = d.node(jsonPlace{})
	return d, nil
}

func (d *jsonDocument) node(at jsonPlace) *yaml.Node {
	d.places = append(d.places, at)
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Line: len(d.places)}
	switch token := d.token(); token {
	case json.Delim('{'):
		n.Kind, n.Tag = yaml.MappingNode, "!!map"
		for d.decoder.More() {
			key := fmt.Sprint(d.token())
			value := d.node(jsonPlace{parent: n.Line, key: key, index: -1})
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key, Line: value.Line}, value)
		}
		d.token()
	case json.Delim('['):
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		for d.decoder.More() {
			n.Content = append(n.Content, d.node(jsonPlace{parent: n.Line, index: len(n.Content)}))
		}
		d.token()
	case nil:
		n.Tag = "!!null"
	default:
		n.Value = fmt.Sprint(token)
	}
	return n
}

func (d *jsonDocument) token() json.Token {
	token, _ := d.decoder.Token() // the text is valid
	return token
}

// field returns the path, such as spec.ports[0].name, of the JSON value with the given number. It returns "" for the whole object.
func (d *jsonDocument) field(line int) string {
	if line < 2 || line > len(d.places) {
		return ""
	}
	at := d.places[line-1]
	if at.index >= 0 {
		return fmt.Sprintf("%s[%d]", d.field(at.parent), at.index)
	}
	return strings.TrimPrefix(d.field(at.parent)+"."+at.key, ".")
}
