package manifest

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

// ReplaceSecrets puts what replace returns in the place of each secret. Beside what looks like one, those are the known values.
func (o Object) ReplaceSecrets(known []string, replace func(secret string) string) {
	if o.text("kind") == "CustomResourceDefinition" { // its descriptions speak of passwords, and have none
		return
	}
	texts, encoded := o.valueFields()
	_, isBuiltIn := kube.KeyOf("", o.text("kind"), "")
	f := finder{known: known, replace: replace, readsNames: !isBuiltIn}
	for field, value := range o {
		switch field {
		case "apiVersion", "kind", "type":
		case "metadata":
			f.within("", map[string]any(o.at(field).at("annotations")))
		case texts, encoded:
			f.values(o.at(field), field == encoded || o.text("kind") == "Secret")
		default:
			o[field] = f.within(field, value)
		}
	}
}

// finder looks for the secrets of one object.
type finder struct {
	known   []string
	replace func(string) string
	// readsNames is set if a field's name may announce a secret. In Kubernetes' own kinds such a field only refers to one.
	readsNames bool
}

func (f finder) values(values Object, areSecret bool) {
	for key := range values {
		v := kinds.Value{Name: key, Text: values.text(key), IsVariable: true}
		v.IsSecret = areSecret
		if isFile := strings.Contains(v.Text, "\n"); isFile {
			hasKnown := slices.ContainsFunc(f.known, func(value string) bool { return value != v.Text && strings.Contains(v.Text, value) })
			v.IsVariable, v.IsSecret = false, areSecret || !hasKnown && kinds.MayBeSecret(key, v.Text)
		}
		values[key] = v.ReplaceSecrets(f.known, f.replace)
	}
}

// within returns a part of the tree without its secrets.
func (f finder) within(name string, value any) any {
	switch value := value.(type) {
	case string:
		return f.text(name, value)
	case []any:
		f.list(name, value)
	case map[string]any:
		for key, inner := range value {
			value[key] = f.within(key, inner)
		}
	}
	return value
}

func (f finder) text(name, text string) string {
	if name == "name" || name == "image" {
		return text
	}
	if !f.readsNames {
		name = ""
	}
	return kinds.Value{Name: name, Text: text}.ReplaceSecrets(f.known, f.replace)
}

// list takes a command as one text, because an option says what the word after it is.
func (f finder) list(name string, items []any) {
	var words []string
	for i, item := range items {
		word, isWord := item.(string)
		entry, _ := item.(map[string]any)
		variable := Object(entry)
		switch {
		case isWord && !strings.Contains(word, apps.WordBreak):
			words = append(words, word)
		case name == "env" && variable.text("value") != "":
			v := kinds.Value{Name: variable.text("name"), Text: variable.text("value")}
			v.IsVariable = !strings.Contains(v.Text, "$(")
			variable["value"] = v.ReplaceSecrets(f.known, f.replace)
		default:
			items[i] = f.within(name, item)
		}
	}
	if len(words) == 0 {
		return
	}
	replaced := strings.Split(f.text(name, strings.Join(words, apps.WordBreak)), apps.WordBreak)
	isWhole := len(words) == len(items) && len(replaced) == len(items)
	for i, item := range items {
		if word, isWord := item.(string); isWord && isWhole {
			items[i] = replaced[i]
		} else if isWord {
			items[i] = f.text(name, word)
		}
	}
}
