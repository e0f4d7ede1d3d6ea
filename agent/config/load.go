package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/internal/textfile"
)

// MaxFileBytes bounds one configuration file; real ones are a few kilobytes.
const MaxFileBytes = 1 << 20

// Load applies files and directories (their *.hcl and *.json in name order) to c. Later files override earlier ones.
func Load(paths []string, c *Config) error {
	files, err := expand(paths)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := loadFile(f, c); err != nil {
			return err
		}
		c.Files = append(c.Files, f)
	}
	return c.ResolveTemplates()
}

func expand(paths []string) ([]string, error) {
	var files []string
	for _, p := range paths {
		info, err := os.Stat(p)
		if err != nil {
			return nil, fmt.Errorf("configuration %s: %w", p, errors.Unwrap(err))
		}
		if !info.IsDir() {
			files = append(files, p)
			continue
		}
		entries, err := os.ReadDir(p)
		if err != nil {
			return nil, fmt.Errorf("configuration directory %s: %w", p, err)
		}
		for _, e := range entries {
			ext := filepath.Ext(e.Name())
			if !e.IsDir() && (ext == ".hcl" || ext == ".json") && !strings.HasPrefix(e.Name(), ".") {
				files = append(files, filepath.Join(p, e.Name()))
			}
		}
	}
	return files, nil
}

func loadFile(path string, c *Config) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	defer f.Close()
	src, err := io.ReadAll(io.LimitReader(f, MaxFileBytes+1))
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	if len(src) > MaxFileBytes {
		return fmt.Errorf("configuration %s: larger than the limit of %d bytes", path, MaxFileBytes)
	}
	return decode(path, src, c)
}

func decode(path string, src []byte, c *Config) error {
	src, err := textfile.Decode(path, src)
	if err != nil {
		return err
	}
	if err := checkDepth(path, src); err != nil {
		return err
	}
	items, diags := hcltree.Read(path, src)
	if diags.HasErrors() {
		return diagError(path, src, textfile.Explain(path, src, diags))
	}
	items = c.takeOthers(items, "")
	var b builder
	body := b.body(items, reflect.TypeFor[Config](), hcl.Range{Filename: path, Start: hcl.InitialPos, End: hcl.InitialPos})
	if diags := append(b.diags, decodeOver(body, c)...); diags.HasErrors() {
		return diagError(path, src, diags)
	}
	notePlaces(body, "", c)
	return nil
}

// checkDepth refuses nesting that would exhaust the recursive parser's stack.
func checkDepth(path string, src []byte) error {
	const maxDepth = 64 // no real file nests deeper than a handful
	depth := 0
	for _, b := range src {
		switch b {
		case '{', '[', '(':
			depth++
			if depth > maxDepth {
				return fmt.Errorf("configuration %s: nested deeper than %d levels", path, maxDepth)
			}
		case '}', ']', ')':
			depth--
		}
	}
	return nil
}

// decodeOver decodes body on top of the values in c. gohcl would overwrite c's repeated blocks by position, so they are removed
// first, and merged with the new ones afterwards.
func decodeOver(body hcl.Body, c *Config) hcl.Diagnostics {
	kept := *c
	c.Plugins = nil
	c.Vault, c.Consul, c.Sentinel, c.Audit = nil, nil, nil, nil
	c.Reporting, c.Users, c.RPC, c.Eventlog = nil, nil, nil, nil
	volumes, networks := c.Client.HostVolumes, c.Client.HostNetworks
	meta := c.Client.MetaMap
	options := c.Client.OptionsMap
	chroot := c.Client.ChrootEnv
	c.Client.HostVolumes, c.Client.HostNetworks = nil, nil
	c.Client.MetaMap, c.Client.OptionsMap, c.Client.ChrootEnv = nil, nil, nil

	diags := gohcl.DecodeBody(body, nil, c)

	c.Plugins = joinPlugins(kept.Plugins, c.Plugins)
	c.Vault, c.Consul = append(kept.Vault, c.Vault...), append(kept.Consul, c.Consul...)
	c.Sentinel, c.Audit = append(kept.Sentinel, c.Sentinel...), append(kept.Audit, c.Audit...)
	c.Reporting = append(kept.Reporting, c.Reporting...)
	c.Users, c.RPC = append(kept.Users, c.Users...), append(kept.RPC, c.RPC...)
	c.Eventlog = append(kept.Eventlog, c.Eventlog...)
	c.Client.HostVolumes = append(volumes, c.Client.HostVolumes...)
	c.Client.HostNetworks = append(networks, c.Client.HostNetworks...)
	c.Client.MetaMap = joinMaps(meta, c.Client.MetaMap)
	c.Client.OptionsMap = joinMaps(options, newOptionNames(c.Client.OptionsMap))
	c.Client.ChrootEnv = joinMaps(chroot, c.Client.ChrootEnv)
	return diags
}

// joinPlugins merges blocks for the same plugin. The later block overrides the earlier one.
func joinPlugins(old, more []*Plugin) []*Plugin {
	for _, p := range more {
		i := slices.IndexFunc(old, func(o *Plugin) bool { return o.Name == p.Name })
		if i < 0 {
			old = append(old, p)
			continue
		}
		if p.Args != nil {
			old[i].Args = p.Args
		}
		if p.Config != nil {
			p.Config.under = old[i].Config
			old[i].Config = p.Config
		}
	}
	return old
}

// overlay merges two sets of settings, with later overriding earlier. Blocks are merged; values and lists are replaced.
func overlay(earlier, later map[string]any) map[string]any {
	for name, v := range later {
		if a, b := oneBlock(earlier[name]), oneBlock(v); a != nil && b != nil {
			_, list := v.([]any)
			v = overlay(a, b)
			if list {
				v = []any{v}
			}
		}
		earlier[name] = v
	}
	return earlier
}

// oneBlock returns a block, or several blocks with different labels, as one map. It returns nil for any other
// value.
func oneBlock(v any) map[string]any {
	list, _ := v.([]any)
	if len(list) == 0 {
		m, _ := v.(map[string]any)
		return m
	}
	out := map[string]any{}
	for _, e := range list {
		m, ok := e.(map[string]any)
		want := len(out) + len(m)
		maps.Copy(out, m)
		if !ok || len(out) != want {
			return nil
		}
	}
	return out
}

// joinMaps merges two maps. Values in b override those in a.
func joinMaps(a, b map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// notePlaces records the file position of each attribute, for error messages.
func notePlaces(body *hclsyntax.Body, prefix string, c *Config) {
	for name, a := range body.Attributes {
		c.places[prefix+name] = a.SrcRange
	}
	for _, b := range body.Blocks {
		path := prefix + b.Type
		if len(b.Labels) > 0 {
			path += "[" + b.Labels[0] + "]"
		}
		c.places[path] = b.DefRange()
		notePlaces(b.Body, path+".", c)
	}
}

func diagError(path string, src []byte, diags hcl.Diagnostics) error {
	var b bytes.Buffer
	w := hcl.NewDiagnosticTextWriter(&b, map[string]*hcl.File{path: {Bytes: src}}, 100, false)
	if err := w.WriteDiagnostics(diags); err != nil {
		return diags
	}
	return &sourceError{"configuration: " + strings.TrimSpace(b.String()), diags}
}

// sourceError quotes the lines of a file that its diagnostics are about.
type sourceError struct {
	text  string
	diags hcl.Diagnostics
}

func (e *sourceError) Error() string { return e.text }

// WithoutSource returns the error without its quoted source lines, which may contain a secret key. The result is safe to log.
func WithoutSource(err error) error {
	if e, ok := errors.AsType[*sourceError](err); ok {
		return fmt.Errorf("configuration: %v: %s", e.diags[0].Subject, e.diags[0].Summary)
	}
	return err
}

// Map is the block's content as plain values: attributes, and nested blocks as
// maps (or lists of maps when repeated).
func (f *FreeAttrs) Map() (map[string]any, error) {
	if f == nil || f.Body == nil {
		return nil, nil
	}
	own, err := bodyMap(f.Body)
	if err != nil || f.under == nil {
		return own, err
	}
	earlier, err := f.under.Map()
	if err != nil {
		return nil, err
	}
	return overlay(earlier, own), nil
}

func bodyMap(body hcl.Body) (map[string]any, error) {
	out := map[string]any{}
	syntax, ok := body.(*hclsyntax.Body)
	if !ok {
		attrs, diags := body.JustAttributes()
		if diags.HasErrors() {
			return nil, diags
		}
		return out, setAttrs(out, attrs)
	}
	attrs := hcl.Attributes{}
	for n, a := range syntax.Attributes {
		attrs[n] = a.AsHCLAttribute()
	}
	if err := setAttrs(out, attrs); err != nil {
		return nil, err
	}
	for _, b := range syntax.Blocks {
		m, err := bodyMap(b.Body)
		if err != nil {
			return nil, err
		}
		for i := len(b.Labels) - 1; i >= 0; i-- {
			m = map[string]any{b.Labels[i]: m}
		}
		list, _ := out[b.Type].([]any)
		out[b.Type] = append(list, m)
	}
	return out, nil
}

func setAttrs(out map[string]any, attrs hcl.Attributes) error {
	for name, a := range attrs {
		v, diags := a.Expr.Value(nil)
		if diags.HasErrors() {
			return diags
		}
		raw, err := ctyjson.Marshal(v, cty.DynamicPseudoType)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		var wrapped struct {
			Value any `json:"value"`
		}
		if err := json.Unmarshal(raw, &wrapped); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		out[name] = wrapped.Value
	}
	return nil
}
