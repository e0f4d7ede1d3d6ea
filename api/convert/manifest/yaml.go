package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

// YAML returns the document for the JSON of an Object.
func YAML(encoded []byte) ([]byte, error) {
	o, err := decode(encoded)
	if err != nil {
		return nil, err
	}
	_, isConverted := kube.KeyOf("", o.text("kind"), "")
	if o.at("metadata").text("namespace") == "" && !kinds.HasSealed(string(encoded)) { // sealed values need it: see Key
		delete(o.at("metadata"), "namespace")
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err = cmp.Or(encoder.Encode(nodeOf(map[string]any(o), isConverted)), encoder.Close())
	return out.Bytes(), err
}

var (
	isNumberOrSwitch = lazy.Regexp(`^(0|[1-9]\d{0,8}|true|false)$`)
	// textFields have only strings below them.
	textFields = []string{"metadata", "data", "stringData", "name", "value", "values", "args", "command", "matchLabels", "selector", "nodeSelector"}
)

// nodeOf converts a tree. steppe apply stores numbers and booleans as strings, and with mayUnquote they get their types back.
func nodeOf(value any, mayUnquote bool) *yaml.Node {
	n := &yaml.Node{}
	switch value := value.(type) {
	case map[string]any:
		n.Kind = yaml.MappingNode
		for _, key := range seq.SortedKeysFunc(value, compareFields) {
			if value[key] != nil {
				n.Content = append(n.Content, nodeOf(key, false), nodeOf(value[key], mayUnquote && !slices.Contains(textFields, key)))
			}
		}
	case []any:
		n.Kind, n.Content = yaml.SequenceNode, seq.Map(value, func(item any) *yaml.Node { return nodeOf(item, mayUnquote) })
	case json.Number:
		n.Kind, n.Value = yaml.ScalarNode, value.String()
	default:
		if text, isText := value.(string); isText && mayUnquote && isNumberOrSwitch().MatchString(text) {
			return nodeOf(json.Number(text), false)
		}
		_ = n.Encode(value) // it takes all scalars
	}
	return n
}

// firstFields are in the order in which people write them. The others follow by the alphabet.
var firstFields = []string{"apiVersion", "kind", "name", "namespace", "metadata", "type", "image"}

func compareFields(a, b string) int {
	rank := func(key string) uint { return uint(slices.Index(firstFields, key)) } //nolint:gosec // -1 is to come last
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
}

// Describes reports whether a file has just some objects, as the JSON of their Objects has them.
func Describes(text string, keys []kinds.Key, objects map[kinds.Key][]byte) bool {
	docs, err := convert.Documents(convert.Source{Data: []byte(text)})
	if err != nil {
		return false
	}
	var found []kinds.Key
	for _, doc := range docs {
		var tree map[string]any
		if doc.Decode(&tree) != nil {
			return false
		}
		o, key := Object(tree), Key(doc, model.DefaultNamespace)
		if o.isOnlyNamespaceOf(keys) {
			continue
		}
		if clusterWide := (kinds.Key{Kind: key.Kind, Name: key.Name}); slices.Contains(keys, clusterWide) {
			key = clusterWide
		}
		if encoded, err := json.Marshal(o); err != nil || !Same(encoded, objects[key]) {
			return false
		}
		found = append(found, key)
	}
	return slices.Equal(found, keys)
}

// isOnlyNamespaceOf reports whether the object is the namespace of one of the keys, and has nothing but its name.
func (o Object) isOnlyNamespaceOf(keys []kinds.Key) bool {
	meta := o.at("metadata")
	isBare := o.text("kind") == "Namespace" && len(o) <= 3 && len(meta) == 1
	return isBare && slices.ContainsFunc(keys, func(key kinds.Key) bool { return key.Namespace == meta.text("name") })
}

// Key returns the key for which the values of a document are sealed. Only the cluster knows which kinds have no namespace, so a
// document that is to have none writes it as "".
func Key(doc *yaml.Node, namespace string) kinds.Key {
	head := struct {
		Kind     string
		Metadata struct {
			Name      string
			Namespace *string
		}
	}{}
	_ = doc.Decode(&head) // the converter reports what is malformed
	return kinds.Key{Kind: head.Kind, Namespace: *cmp.Or(head.Metadata.Namespace, &namespace), Name: head.Metadata.Name}
}

// Open replaces the sealed values of a document by what open returns.
func Open(doc *yaml.Node, open func(sealed string) (string, error)) (line int, err error) {
	if doc.Kind == yaml.ScalarNode {
		doc.Value, err = kinds.ReplaceSealed(doc.Value, open)
		return doc.Line, err
	}
	for _, inner := range doc.Content {
		if line, err := Open(inner, open); err != nil {
			return line, err
		}
	}
	return 0, nil
}
