package kubernetes

import (
	"encoding/base64"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// store is a ConfigMap or Secret, converted to a Steppe variable.
type store struct {
	kind, name string
	items      map[string]string // nil if the files lack the object
	binary     map[string]bool   // these items are base64
	earlier    bool              // applied earlier, so the variable may have gained keys since
}

func (s *store) path() string { return strings.ToLower(s.kind) + "s/" + s.name }

var storeKey = lazy.Regexp(`^\.?[\w-][\w.-]*$`)

func (d *document) readStore() {
	s := &store{d.Kind, d.name, map[string]string{}, map[string]bool{}, d.earlier}
	text := d.Data
	encoded := d.BinaryData
	field := "binaryData"
	textField := "data"
	if d.Kind == "Secret" {
		text = d.StringData
		encoded = d.Data
		field = "data"
		textField = "stringData"
	}
	for _, key := range keys(encoded) {
		data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(encoded[key]), ""))
		if err != nil {
			d.fail(origin{child(d.node, field)}.line(key), "%s.%s is not base64: encode it, or write it under %s", field, key, textField)
		}
		s.items[key] = string(data)
	}
	maps.Copy(s.items, text)
	for key := range s.items {
		if !storeKey().MatchString(key) {
			d.fail(d.line("data"), "a key may have only letters, digits, -, _ and .")
		}
		if !utf8.ValidString(s.items[key]) {
			s.items[key], s.binary[key] = base64.StdEncoding.EncodeToString([]byte(s.items[key])), true
		}
	}
	d.all.stores[d.sibling(d.Kind, d.name)] = s
	if d.earlier {
		return
	}
	v := &model.Variable{Namespace: d.namespace, Path: s.path(), Items: s.items}
	if len(s.items) == 0 {
		d.note(0, dropped, "it is empty, and needs no variable")
	} else if err := v.Validate(); err != nil {
		d.note(0, refused, "%v", err)
	} else {
		d.all.result.Variables = append(d.all.result.Variables, v)
		d.note(0, mapped, "variable %q", v.Path)
	}
	if strings.HasPrefix(d.Type, "kubernetes.io/docker") {
		d.note(d.line("type"), differs, "type: nodes do not pull with it; run steppe registry login REGISTRY")
	}
}

func (d *document) store(kind string, ref reference) *store {
	d.checkName(ref.line("name"), "the name of the "+kind, ref.Name)
	if s := d.all.stores[d.sibling(kind, ref.Name)]; s != nil {
		return s
	}
	if kind == "ConfigMap" && ref.Name == kube.RootCA && d.late() { // every namespace has it
		return &store{kind: kind, name: ref.Name, items: map[string]string{"ca.crt": "x"}}
	}
	return &store{kind: kind, name: ref.Name}
}

// putLine returns the `steppe var put` command that creates the store's variable.
func (d *document) putLine(s *store, key string) string {
	return fmt.Sprintf("steppe var put %s %s=VALUE", hint.InNamespace(d.namespace, s.path()), key)
}

// anyKey is the placeholder for a key in a suggested `steppe var put` command.
const anyKey = "NAME"

// variable returns the items of the store's variable in the cluster, or nil if there is none.
func (d *document) variable(s *store) map[string]string {
	if d.all.cluster == nil || d.all.pruned(d.namespace, s.path()) {
		return nil
	}
	d.spend(0)
	return d.all.cluster.Items(d.namespace, s.path())
}

func (d *document) lacks(s *store, ref reference, key string) {
	if items := d.variable(s); items != nil && (key == anyKey || items[key] != "") {
		return
	}
	effect := "the task waits for it"
	if ref.Optional && d.late() { // as in Kubernetes
		return
	} else if ref.Optional {
		effect = "it is used if it exists"
	}
	d.note(ref.line("name"), differs, "%s %q is not in these files, and %s: %s", s.kind, s.name, effect, d.putLine(s, key))
}

func optionalItem(path string) part {
	return part{call: fmt.Sprintf(`keyOrDefault %q ""`, path), guard: fmt.Sprintf("keyExists %q", path)}
}

// item returns the value of a key; nil if the object does not have it.
func (d *document) item(s *store, ref reference, key string) value {
	path := s.path() + "/" + key
	d.spend(len(path))
	p := part{call: fmt.Sprintf("key %q", path)}
	switch _, has := s.items[key]; {
	case !storeKey().MatchString(key):
		d.fail(ref.line("key"), "%q is not a key of a %s", key, s.kind)
	case s.items == nil:
		d.lacks(s, ref, key)
		if ref.Optional {
			p = optionalItem(path)
		}
	case !has && (!s.earlier || d.variable(s)[key] == ""):
		if !ref.Optional && !d.awaits(ref.line("key"), "the key %q in the %s %q", key, s.kind, s.name) {
			d.note(ref.line("key"), refused, "%s %q has no key %q: %s", s.kind, s.name, key, suggest(key, keys(s.items), "add it, or write optional: true"))
		}
		return nil
	case s.binary[key]:
		p.call += " | base64Decode"
	}
	return value{p}
}
