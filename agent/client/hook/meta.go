package hook

import (
	"cmp"
	"maps"
	"strings"

	"github.com/steppe-project/steppe/model"
)

const metaPrefix = "NOMAD_META_"

// metaKey identifies a key in one of the meta blocks: 0 is the job's, 1 the group's and 2 the task's.
type metaKey struct {
	block int
	key   string
}

// metaTable resolves meta values that refer to other meta values.
type metaTable struct {
	env    *Env
	blocks []map[string]string
	names  []map[string]string // for each block, variable name -> meta key
	values map[metaKey]string
	open   map[metaKey]bool // keys being resolved, to break cycles
	budget int              // bytes that references may still add; prevents exponential growth
}

// addMeta sets the NOMAD_META_ variables. The task's meta overrides the group's, which overrides the job's. A
// key's exact spelling overrides the upper-cased form of another key.
func (e *Env) addMeta(b *Build) {
	ofJob := map[string]string{}
	for _, key := range cmp.Or(b.Job.ParameterizedJob, &model.ParameterizedJobConfig{}).MetaOptional {
		ofJob[key] = "" // unless the dispatch has it
	}
	maps.Copy(ofJob, b.Job.Meta)
	t := &metaTable{
		env: e, blocks: []map[string]string{ofJob, b.Group.Meta, b.Task.Meta},
		values: map[metaKey]string{}, open: map[metaKey]bool{}, budget: maxGrowth,
	}
	for _, block := range t.blocks {
		names := map[string]string{}
		eachMetaName(block, func(name, key string) { names[name], names[cleanName(name)] = key, key })
		t.names = append(t.names, names)
	}
	for n, block := range t.blocks {
		eachMetaName(block, func(name, key string) { e.set(name, t.value(metaKey{n, key})) })
	}
}

// eachMetaName calls visit for each variable name of a meta block, in ascending order of precedence.
func eachMetaName(block map[string]string, visit func(name, key string)) {
	for key := range inOrder(block) {
		visit(metaPrefix+strings.ToUpper(key), key)
	}
	for key := range inOrder(block) {
		visit(metaPrefix+key, key)
	}
}

func (t *metaTable) value(k metaKey) string {
	value, done := t.values[k]
	if !done {
		t.open[k] = true
		value = replace(t.blocks[k.block][k.key], func(name string) (string, bool) { return t.charge(t.lookup(k.block, name)) })
		t.values[k], t.open[k] = value, false
	}
	return value
}

// charge counts a looked-up value against the growth limit, and returns it unless the limit is exceeded.
func (t *metaTable) charge(value string, found bool) (string, bool) {
	t.budget -= len(value)
	if t.budget < 0 {
		t.env.err = errGrowth
		return "", false
	}
	return value, found
}

// lookup resolves a meta name in the same block, then in enclosing blocks, then in nested ones. It skips keys that
// are being resolved, so a task's value may extend the job's value of the same name.
func (t *metaTable) lookup(from int, name string) (string, bool) {
	name = strings.TrimSpace(name)
	if !strings.HasPrefix(name, metaPrefix) {
		return t.env.Lookup(name)
	}
	for step := range t.blocks {
		block := (from - step + len(t.blocks)) % len(t.blocks)
		if key, has := t.names[block][name]; has && !t.open[metaKey{block, key}] {
			return t.value(metaKey{block, key}), true
		}
	}
	return "", false
}
