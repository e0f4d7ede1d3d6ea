// Package settings reads the configuration blocks that the host sends to a
// driver: one msgpack map with every key of the driver's own schema.
//
// Contract: a Block is read key by key with the type the driver expects. Wrong
// types and keys that nobody read are one error at the end, so that no setting
// is ever ignored. An absent key and a nil value read as the zero value.
//
//	b := settings.Parse(msgpack)
//	c.Command = b.String("command")
//	c.Args = b.Strings("args")
//	err := b.Err()
package settings

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/plugins"
)

// Block is a configuration block that is being read.
type Block struct {
	name   string
	values map[string]any
	errs   []error
	inner  []*Block
}

// Parse decodes a block; no bytes at all are an empty one.
func Parse(b []byte) *Block {
	out := &Block{}
	if len(b) == 0 {
		return out
	}
	v, _, err := msgp.ReadIntfBytes(b)
	if err != nil {
		out.errs = append(out.errs, fmt.Errorf("configuration is not msgpack: %w", err))
		return out
	}
	switch v := v.(type) {
	case nil:
	case map[string]any:
		out.values = v
	default:
		out.errs = append(out.errs, fmt.Errorf("configuration is a %T instead of a map", v))
	}
	return out
}

// Err returns all errors so far, and one for each key that has not been read.
func (b *Block) Err() error {
	errs := b.errs
	var left []string
	for k, v := range b.values {
		if v != nil {
			left = append(left, k)
		}
	}
	slices.Sort(left)
	for _, k := range left {
		errs = append(errs, fmt.Errorf("unknown setting %q", b.name+k))
	}
	for _, in := range b.inner {
		errs = append(errs, in.Err())
	}
	return errors.Join(errs...)
}

func (b *Block) take(key string) any {
	v := b.values[key]
	delete(b.values, key)
	return v
}

func (b *Block) wrong(key, want string, got any) {
	b.errs = append(b.errs, fmt.Errorf("setting %q must be %s, not %v", b.name+key, want, got))
}

// String reads a string.
func (b *Block) String(key string) string {
	switch v := b.take(key).(type) {
	case nil:
	case string:
		return v
	case []byte:
		return string(v)
	default:
		b.wrong(key, "a text", v)
	}
	return ""
}

// Bool reads a boolean.
func (b *Block) Bool(key string) bool {
	switch v := b.take(key).(type) {
	case nil:
	case bool:
		return v
	default:
		b.wrong(key, "true or false", v)
	}
	return false
}

// Maybe reads a boolean and reports whether it was set.
func (b *Block) Maybe(key string) (value, set bool) {
	set = b.values[key] != nil
	return b.Bool(key), set
}

// Int reads a whole number.
func (b *Block) Int(key string) int64 {
	switch v := b.take(key).(type) {
	case nil:
	case int64:
		return v
	case uint64:
		return int64(v)
	case float64:
		if v == float64(int64(v)) {
			return int64(v)
		}
		b.wrong(key, "a whole number", v)
	default:
		b.wrong(key, "a whole number", v)
	}
	return 0
}

// Duration reads a string such as "30s". An empty string is 0.
func (b *Block) Duration(key string) time.Duration {
	text := b.String(key)
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		b.wrong(key, `a duration such as "30s"`, fmt.Sprintf("%q", text))
	}
	return d
}

// Strings reads a list of strings.
func (b *Block) Strings(key string) []string {
	v := b.take(key)
	if v == nil {
		return nil
	}
	list, ok := v.([]any)
	if !ok {
		b.wrong(key, "a list of texts", v)
		return nil
	}
	out := make([]string, 0, len(list))
	for _, e := range list {
		s, ok := e.(string)
		if !ok {
			b.wrong(key, "a list of texts", v)
			return nil
		}
		out = append(out, s)
	}
	return out
}

// Map reads a map of strings.
func (b *Block) Map(key string) map[string]string {
	v := b.take(key)
	if v == nil {
		return nil
	}
	m, ok := v.(map[string]any)
	if !ok {
		b.wrong(key, "a map of texts", v)
		return nil
	}
	out := make(map[string]string, len(m))
	for k, e := range m {
		s, ok := e.(string)
		if !ok {
			b.wrong(key, "a map of texts", v)
			return nil
		}
		out[k] = s
	}
	return out
}

// Block reads a nested block, nil when it is absent.
func (b *Block) Block(key string) *Block {
	v := b.take(key)
	if v == nil {
		return nil
	}
	m, ok := v.(map[string]any)
	if !ok {
		b.wrong(key, "a block", v)
		return nil
	}
	in := &Block{name: b.name + key + ".", values: m}
	b.inner = append(b.inner, in)
	return in
}

// Blocks reads a list of nested blocks. A single block counts as a list of one.
func (b *Block) Blocks(key string) []*Block {
	v := b.take(key)
	if v == nil {
		return nil
	}
	list, ok := v.([]any)
	if !ok {
		list = []any{v}
	}
	out := make([]*Block, 0, len(list))
	for n, e := range list {
		m, ok := e.(map[string]any)
		if !ok {
			b.wrong(key, "a list of blocks", v)
			return nil
		}
		out = append(out, &Block{name: fmt.Sprintf("%s%s[%d].", b.name, key, n), values: m})
	}
	b.inner = append(b.inner, out...)
	return out
}

// Labelled reads nested blocks by their labels.
func (b *Block) Labelled(key string) map[string]*Block {
	all := b.Block(key)
	if all == nil {
		return nil
	}
	out := map[string]*Block{}
	for label := range all.values {
		out[label] = all.Block(label)
	}
	return out
}

// Words reads a list of strings, or a single string.
func (b *Block) Words(key string) []string {
	if text, ok := b.values[key].(string); ok {
		b.take(key)
		return []string{text}
	}
	return b.Strings(key)
}

// Text reads a string or a number, and returns it as a string.
func (b *Block) Text(key string) string {
	switch v := b.values[key].(type) {
	case int64, uint64, float64:
		b.take(key)
		return fmt.Sprint(v)
	}
	return b.String(key)
}

// Texts reads a list that holds only strings. For any other value it returns false and leaves the key unread.
func (b *Block) Texts(key string) (list []string, ok bool) {
	all, ok := b.values[key].([]any)
	for _, e := range all {
		if _, text := e.(string); !text {
			return nil, false
		}
	}
	if !ok {
		return nil, false
	}
	return b.Strings(key), true
}

// Set reports whether a key has a non-zero value, and marks it as read. It is for settings that a driver rejects
// or ignores.
func (b *Block) Set(key string) bool {
	switch v := b.take(key).(type) {
	case nil:
		return false
	case string:
		return v != ""
	case bool:
		return v
	case int64:
		return v != 0
	case []any:
		return len(v) > 0
	case map[string]any:
		return len(v) > 0
	}
	return true
}

// Encode encodes a block as the agent would. It is for tests and for programs that embed a driver.
func Encode(values map[string]any) ([]byte, error) {
	return msgp.AppendIntf(nil, values)
}

// Values are all settings of an encoded block, for code that does not read it key by key.
func Values(b []byte) map[string]any { return Parse(b).values }

// Schema returns the schema of a block. It adds to specs the optional attributes, which are given with their types.
func Schema(specs map[string]*plugins.Spec, optional map[string]string) *plugins.Spec {
	for name, typ := range optional {
		specs[name] = plugins.Attr(name, typ, false)
	}
	return &plugins.Spec{Object: specs}
}
