package render

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// item is one value of a Steppe variable. A missing value is a nil item, which is false in conditions and prints as nothing.
type item struct {
	key, value string
	meta       metadata
}

func (i *item) Key() string                  { return cmp.Or(i, &item{}).key }
func (i *item) Value() string                { return cmp.Or(i, &item{}).value }
func (i *item) Metadata() metadata           { return cmp.Or(i, &item{}).meta }
func (i *item) String() string               { return i.Value() }
func (i *item) MarshalText() ([]byte, error) { return []byte(i.Value()), nil }

type metadata struct {
	Namespace, Path          string
	CreateIndex, ModifyIndex uint64
	CreateTime, ModifyTime   moment
}

func (m metadata) String() string { return m.Path }

func metadataOf(v *model.Variable) metadata {
	return metadata{v.Namespace, v.Path, v.CreateIndex, v.ModifyIndex, moment(v.CreateTime), moment(v.ModifyTime)}
}

// items is the map of a variable's values that the template function nomadVar returns.
type items map[string]*item

func itemsOf(v *model.Variable) items {
	out := items{}
	for k, value := range v.Items {
		out[k] = &item{k, value, metadataOf(v)}
	}
	return out
}

func (m items) Keys() []string { return seq.SortedKeys(m) }

func (m items) Values() []*item {
	return seq.Map(m.Keys(), func(k string) *item { return m[k] })
}

type tuple struct {
	K string
	V *item
}

func (m items) Tuples() (out []tuple) {
	for _, i := range m.Values() {
		out = append(out, tuple{i.key, i})
	}
	return out
}

func (m items) ItemsMap() map[string]any {
	out := make(map[string]any, len(m))
	for k, i := range m {
		out[k] = i.value
	}
	return out
}

func (m items) Metadata() metadata { return append(m.Values(), nil)[0].Metadata() }

type parent struct {
	metadata
	Items items
}

func (p parent) Metadata() metadata { return p.metadata }
func (m items) Parent() parent      { return parent{m.Metadata(), m} }

func (r *run) variableFunctions() functions {
	return functions{
		"nomadVar": func(name string) items {
			v, answered := r.variable(name)
			if v == nil && answered {
				r.miss(name, "variable %s (steppe var put %s KEY=VALUE)", name, putArgs(name))
			}
			return itemsOf(cmp.Or(v, &model.Variable{}))
		},
		"nomadVarExists":   func(name string) bool { v, _ := r.variable(name); return v != nil },
		"nomadVarList":     func(prefix ...string) []metadata { return r.list(strings.Join(prefix, "")) },
		"nomadVarListSafe": func(prefix ...string) []metadata { return safe(r, r.list)(strings.Join(prefix, "")) },
		"key": func(key string) string {
			i, answered := r.key(key)
			variable, name := splitKey(key)
			if i == nil && answered {
				r.miss(key, "key %s (item %s of variable %s)", key, name, variable)
			}
			return i.Value()
		},
		"keyExists":    func(key string) bool { i, _ := r.key(key); return i != nil },
		"keyOrDefault": func(key, otherwise string) string { i, _ := r.key(key); return cmp.Or(i.Value(), otherwise) },
		"ls":           r.ls, "safeLs": safe(r, r.ls), "tree": r.tree, "safeTree": safe(r, r.tree),
		"secret": r.secret, "secrets": r.secrets,
		"file": func(name string) (string, error) {
			text, err := r.in.File(name)
			if errors.Is(err, fs.ErrNotExist) {
				r.miss(name, "file %s", name)
				return "", nil
			}
			return text, err
		},
	}
}

// splitName splits path@namespace.
func splitName(name string) (namespace, path string) {
	path, namespace, _ = strings.Cut(strings.TrimSpace(name), "@")
	return namespace, strings.Trim(path, "/")
}

func putArgs(name string) string {
	namespace, path := splitName(name)
	if namespace != "" {
		return "-namespace " + namespace + " " + path
	}
	return path
}

// variable returns the first of the named variables that exists. If none exists and the lookup of the first has
// failed, it records the value as missing and returns false.
func (r *run) variable(name string, others ...string) (v *model.Variable, answered bool) {
	v, err := r.in.Variable(splitName(name))
	for _, other := range others {
		if v == nil {
			v, _ = r.in.Variable(splitName(other))
		}
	}
	if v != nil {
		r.absent.remember(v.Path, v.Items)
	} else if err != nil {
		r.miss(name, "variable %s (%v)", name, err)
	}
	return v, v != nil || err == nil
}

func (r *run) list(name string) (out []metadata) {
	prefix, namespace, _ := strings.Cut(name, "@")
	all, err := r.in.Variables(namespace, strings.TrimPrefix(prefix, "/"))
	if err != nil {
		r.miss(name, "variables below %q (%v)", name, err)
	}
	for _, v := range all {
		out = append(out, metadataOf(v))
	}
	slices.SortFunc(out, func(a, b metadata) int { return cmp.Compare(a.Path, b.Path) })
	return out
}

// safe wraps a list function so that an empty result counts as a missing value.
func safe[T any](r *run, list func(string) []T) func(string) []T {
	return func(prefix string) []T {
		out := list(prefix)
		if len(out) == 0 {
			r.miss(prefix, "any variable below %q", prefix)
		}
		return out
	}
}

// wholeItem is the name of the item to read when a Consul-style key names only a variable, and no item within it.
const wholeItem = "value"

// splitKey maps the Consul-style key a/b/c to item c of variable a/b. It ignores a datacenter suffix (@dc), because all
// datacenters share the same variables.
func splitKey(key string) (variable, name string) {
	_, key = splitName(key)
	if !strings.Contains(key, "/") {
		return key, wholeItem
	}
	return path.Dir(key), path.Base(key)
}

func (r *run) key(key string) (found *item, answered bool) {
	variable, name := splitKey(key)
	_, whole := splitName(key)
	for _, at := range [][2]string{{variable, name}, {whole, wholeItem}} {
		if v, _ := r.in.Variable("", at[0]); v != nil {
			if value, ok := v.Items[at[1]]; ok {
				return &item{value: value}, true
			}
		}
	}
	_, answered = r.variable(variable)
	return nil, answered
}

// pair is one key-value entry from listing a prefix. Its Key is relative to that prefix.
type pair struct{ Path, Key, Value string }

func (r *run) ls(prefix string) []pair   { return r.pairs(prefix, false) }
func (r *run) tree(prefix string) []pair { return r.pairs(prefix, true) }

func (r *run) pairs(prefix string, deep bool) (out []pair) {
	_, prefix = splitName(prefix)
	for _, m := range r.list(prefix) {
		dir, below := strings.CutPrefix(m.Path+"/", strings.TrimPrefix(prefix+"/", "/"))
		if !below || !deep && strings.Count(dir, "/") > 1 {
			continue
		}
		v, _ := r.variable(m.Path)
		if v == nil {
			continue
		}
		for name, value := range v.Items {
			key := dir + name
			if name == wholeItem && dir != "" && len(v.Items) == 1 {
				key = strings.TrimSuffix(dir, "/")
			}
			if deep || !strings.Contains(key, "/") {
				out = append(out, pair{path.Join(prefix, key), key, value})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b pair) int { return cmp.Compare(a.Key, b.Key) })
	return slices.CompactFunc(out, func(a, b pair) bool { return a.Key == b.Key })
}

// secret has the shape of a Vault response.
type secret struct {
	Data          map[string]any
	LeaseID       string
	LeaseDuration int
	Renewable     bool
}

// static returns an error if a Vault path asks for something that Steppe cannot provide: a dynamic secrets engine, or a
// specific version of a secret.
func static(name string, arguments int) error {
	parts := strings.Split(strings.Trim(name, "/"), "/")
	store := parts[0] == "secret" || parts[0] == "secrets" || parts[0] == "kv"
	if arguments > 0 || !store && len(parts) == 3 && slices.Contains([]string{"creds", "static-creds", "sts", "issue", "sign"}, parts[1]) {
		return fmt.Errorf("secret %q needs the dynamic secrets engine %q, which Steppe does not have: keep the value in a variable", name, parts[0])
	}
	if strings.Contains(name, "?") {
		return fmt.Errorf("secret %q: variables have no versions, so delete the part from ? on", name)
	}
	return nil
}

func (r *run) secret(name string, arguments ...string) (*secret, error) {
	if err := static(name, len(arguments)); err != nil {
		return nil, err
	}
	short := strings.Replace(name, "/data/", "/", 1)
	v, answered := r.variable(short, name)
	if v == nil {
		if answered {
			r.miss(name, "secret %s (steppe var put %s KEY=VALUE)", name, putArgs(short))
		}
		return nil, nil
	}
	data := itemsOf(v).ItemsMap()
	second := map[string]any{"data": data,
		"metadata": map[string]any{"version": v.ModifyIndex, "created_time": moment(v.ModifyTime).Format("2006-01-02T15:04:05Z")}}
	switch {
	case short != name:
	// The path of a Vault KV version 2 secret may omit /data/, so also detect version 2 by the template's use of .Data.data.
	case strings.Contains(r.text, ".Data.data.") || strings.Contains(r.text, ".Data.data "):
		second = merge(data, second)
	default:
		return &secret{Data: data}, nil
	}
	return &secret{Data: second}, nil
}

// secrets lists the names below a path; those of directories end in a slash.
func (r *run) secrets(name string) (out []string) {
	prefix := strings.Replace(strings.Trim(name, "/")+"/", "/metadata/", "/", 1)
	for _, m := range r.list(prefix) {
		out = append(out, strings.SplitAfter(strings.TrimPrefix(m.Path, prefix), "/")[0])
	}
	return slices.Compact(out)
}
