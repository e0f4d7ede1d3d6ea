package kubernetes

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// restartedAt is the annotation with which kubectl rollout restart changes a pod template.
const restartedAt = "kubectl.kubernetes.io/restartedAt"

type plainObject = map[string]any

// manifest returns the object as it is stored. For a ConfigMap or Secret, only the keys of its values are kept.
func (d *document) manifest() plainObject {
	meta := plainObject{"name": d.name, "labels": d.Metadata.Labels}
	object := plainObject{"kind": d.Kind, "metadata": meta}
	for _, p := range pairs(d.node) {
		if hasWord("apiVersion spec type immutable automountServiceAccountToken secrets imagePullSecrets", p.key.Value) {
			object[p.key.Value] = plainData(p.value)
		}
	}
	annotations := maps.Clone(d.Metadata.Annotations)
	delete(annotations, lastApplied)
	if s := d.all.stores[d.sibling(d.Kind, d.name)]; s != nil {
		object[map[string]string{"Secret": "data", "ConfigMap": "binaryData"}[d.Kind]] = s.blanks()
	} else if d.managed == nil {
		meta["namespace"] = d.Metadata.Namespace // the job file names it too
	} else if text, has := plainAt(d.managed, "metadata", "annotations")[lastApplied].(string); has {
		annotations = merged(annotations, labels{lastApplied: text}) // kubectl needs it for its next apply
	}
	meta["annotations"] = annotations
	if template := plainAt(object, "spec", "template"); template != nil && d.restarted != "" {
		ensure(ensure(template, "metadata"), "annotations")[restartedAt] = d.restarted
	}
	return object
}

func (s *store) blanks() map[string]string {
	blanks := map[string]string{}
	for key := range s.items {
		blanks[key] = ""
		if s.binary[key] {
			blanks[key] = "/w==" // a placeholder that is binary, like the real value
		}
	}
	return blanks
}

// record returns the variable that stores an object of the sources in the cluster. sameJob says that the object's job file has not changed.
func (d *document) record(sameJob bool) (*model.Variable, error) {
	object := d.manifest()
	if spec := plainAt(object, "spec"); sameJob && d.samePods && spec["template"] != nil {
		spec["template"] = plainAt(d.managed, "spec")["template"] // a differently formatted template would count as a new revision
	}
	manifest, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	return d.recordOf(manifest)
}

func (d *document) recordOf(manifest []byte) (_ *model.Variable, err error) {
	row := kube.Object{Key: kube.Key{Namespace: d.namespace, Kind: d.Kind, Name: d.name}, Job: d.job, Manifest: manifest}
	row.Memo, err = d.memo()
	return row.Record(), err
}

// takeOver preserves the settings that a Kubernetes API client made in last, the object's previous version. Otherwise the same
// file would produce a different job than it does with kubectl, and the instances would be replaced.
func (d *document) takeOver(last *document) {
	decoder := json.NewDecoder(bytes.NewReader(last.stored))
	decoder.UseNumber()
	if decoder.Decode(&d.managed) != nil || d.job == "" {
		return
	}
	if child(d.node, "spec", "template", "metadata", "annotations", restartedAt).Value == "" {
		d.restarted = child(last.node, "spec", "template", "metadata", "annotations", restartedAt).Value
	}
	d.samePods = reflect.DeepEqual(podGist(d.manifest()), podGist(d.managed))
	d.inherit(last, d.samePods)
}

// podGist returns the pod settings of a workload's manifest, normalized by gist for comparison.
func podGist(manifest plainObject) any {
	spec := plainAt(manifest, "spec")
	if manifest["kind"] == "Pod" {
		return gist(spec)
	}
	return gist([]any{spec["template"], spec["jobTemplate"]})
}

// gist normalizes a value for comparison. It removes the differences that Kubernetes API clients introduce: empty fields, and
// the formatting of numbers and quantities.
func gist(value any) any {
	switch v := value.(type) {
	case plainObject:
		out := plainObject{}
		for key, field := range v {
			if field = gist(field); field != nil {
				out[key] = field
			}
		}
		if len(out) > 0 {
			return out
		}
	case []any:
		out := seq.Map(v, gist)
		if len(out) > 0 {
			return out
		}
	case json.Number:
		return gist(v.String())
	case bool:
		return gist(strconv.FormatBool(v))
	case string:
		return gistOfText(v)
	}
	return nil
}

func gistOfText(text string) any {
	switch word := strings.ToLower(text); {
	case text == "" || hasWord("0 false no off", word):
		return nil
	case hasWord("true yes on", word):
		return true
	}
	if n, err := strconv.ParseUint(text, 0, 31); err == nil {
		return strconv.FormatFloat(float64(n), 'g', 12, 64)
	}
	if m := quantityForm().FindStringSubmatch(text); m != nil && suffixes[m[2]] > 0 {
		if n, err := strconv.ParseFloat(m[1], 64); err == nil {
			return strconv.FormatFloat(n*suffixes[m[2]], 'g', 12, 64)
		}
	}
	return text
}

// plainAt follows a path of keys through nested maps. It returns nil if a key is missing.
func plainAt(object plainObject, keys ...string) plainObject {
	for _, key := range keys {
		object, _ = object[key].(plainObject)
	}
	return object
}

// ensure returns the mapping under a key, which it adds if there is none.
func ensure(object plainObject, key string) plainObject {
	if plainAt(object, key) == nil {
		object[key] = plainObject{}
	}
	return plainAt(object, key)
}

// plainData converts a YAML node to maps, slices and strings, expanding aliases. Scalars stay strings, which is
// how decode reads them.
func plainData(n *yaml.Node) any { return dataOf(n, false) }

// dataOf converts a YAML node to maps, slices and scalars, like plainData. If typed is set, numbers and booleans keep their types.
func dataOf(n *yaml.Node, typed bool) (value any) {
	switch n = resolve(n); {
	case n.Kind == yaml.MappingNode:
		m := plainObject{}
		for _, p := range pairs(n) {
			m[p.key.Value] = dataOf(p.value, typed)
		}
		return m
	case n.Kind == yaml.SequenceNode:
		list := []any{}
		for _, item := range n.Content {
			list = append(list, dataOf(item, typed))
		}
		return list
	case typed && hasWord("!!int !!float !!bool", n.Tag) && n.Decode(&value) == nil:
		return value
	case n.Kind == yaml.ScalarNode && n.Tag != "!!null":
		return n.Value
	}
	return nil
}
