package tenantspec

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

// csiType finds the setting type = "csi" in a file that cannot be parsed.
var csiType = lazy.Regexp(`(?i)\btype\W{1,40}csi\b`)

// IsCSIVolume reports whether a volume file has type = "csi".
func IsCSIVolume(name string, src []byte) bool {
	src = textfile.Unchecked(src)
	items, err := readTree(name, src)
	if err != nil {
		return csiType().Match(src)
	}
	return slices.ContainsFunc(items, func(it *hcltree.Item) bool {
		kind, _ := asText(it.Value)
		return keyOf(it.Key) == "type" && strings.EqualFold(kind, model.VolumeTypeCSI)
	})
}

func readTree(name string, src []byte) ([]*hcltree.Item, error) {
	if len(src) > MaxFileBytes {
		return nil, model.Errorf(model.CodeInvalid, "%s: larger than the limit of %d bytes", name, MaxFileBytes)
	}
	if _, deep := model.TooDeep(src); deep {
		return nil, model.Errorf(model.CodeInvalid, "%s: the file nests deeper than %d levels", name, model.MaxNesting)
	}
	read := hcltree.Read
	if textfile.IsJSON(src) {
		read = hcltree.ReadJSON
	} else if line := lacksValue(name, src); line > 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s:%d: a value is missing after the equals sign", name, line)
	}
	items, diags := read(name, src)
	if diags.HasErrors() {
		return nil, firstError(name, textfile.Explain(name, src, diags))
	}
	return items, nil
}

// lacksValue returns the line number of an attribute that has no value and is the last in its body, or 0. The HCL 1 parser
// would silently drop such an attribute.
func lacksValue(name string, src []byte) int {
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	tokens = slices.DeleteFunc(tokens, func(t hclsyntax.Token) bool {
		return t.Type == hclsyntax.TokenNewline || t.Type == hclsyntax.TokenComment
	})
	for i := 1; i < len(tokens); i++ {
		ends := tokens[i].Type == hclsyntax.TokenEOF || tokens[i].Type == hclsyntax.TokenCBrace
		if ends && tokens[i-1].Type == hclsyntax.TokenEqual {
			return tokens[i-1].Range.Start.Line
		}
	}
	return 0
}

// CSIVolume reads a CSI or NFS volume from HCL 1, HCL 2 or JSON. Blocks and maps are interchangeable. Errors never quote the
// value of a secret or of a mount flag.
func CSIVolume(name string, src []byte) (*model.CSIVolume, error) {
	src, err := textfile.Decode(name, src)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	items, err := readTree(name, src)
	if err != nil {
		return nil, err
	}
	r := &treeReader{}
	v := &model.CSIVolume{}
	var old model.CSIVolumeCapability // files for old Nomad versions have a single capability, at the top level
	var export string
	r.fields(items, setters{
		"type": r.text(new(string)), "id": r.text(&v.ID), "name": r.text(&v.Name), "namespace": r.text(&v.Namespace),
		"plugin_id": r.text(&v.PluginID), "external_id": r.text(&v.ExternalID), "nfs": r.text(&export),
		"snapshot_id": r.text(&v.SnapshotID), "clone_id": r.text(&v.CloneID),
		"capacity_min": r.size(&v.RequestedCapacityMin), "capacity_max": r.size(&v.RequestedCapacityMax),
		"access_mode": r.text(&old.AccessMode), "attachment_mode": r.text(&old.AttachmentMode),
		"secrets": r.pairs(&v.Secrets), "parameters": r.pairs(&v.Parameters), "context": r.pairs(&v.Context),
		"capability": r.blocks(func() setters {
			c := &model.CSIVolumeCapability{}
			v.RequestedCapabilities = append(v.RequestedCapabilities, c)
			return setters{"access_mode": r.text(&c.AccessMode), "attachment_mode": r.text(&c.AttachmentMode)}
		}),
		"mount_options": r.block(func() setters {
			v.MountOptions = &model.CSIMountOptions{}
			return setters{"fs_type": r.text(&v.MountOptions.FSType), "mount_flags": r.texts(&v.MountOptions.MountFlags)}
		}),
		"topology_request": r.block(func() setters {
			t := &model.CSITopologyRequest{}
			v.RequestedTopologies = t
			return setters{"required": r.topologies(&t.Required), "preferred": r.topologies(&t.Preferred)}
		}),
	})
	if r.err != nil {
		return nil, r.err
	}
	if old != (model.CSIVolumeCapability{}) {
		v.RequestedCapabilities = append(v.RequestedCapabilities, &old)
	}
	for _, c := range v.RequestedCapabilities {
		c.AttachmentMode = cmp.Or(c.AttachmentMode, model.AttachFileSystem)
	}
	if export != "" {
		if v.PluginID != "" || v.ExternalID != "" {
			return nil, model.Errorf(model.CodeInvalid, "%s: nfs takes the place of plugin_id and external_id: remove those", name)
		}
		v.PluginID = model.NFSPlugin
		v.ExternalID = export
	}
	v.ID = cmp.Or(v.ID, v.Name)
	if v.ID == "" || v.PluginID == "" {
		return nil, model.Errorf(model.CodeInvalid, `%s: a volume of type "csi" needs an id, and either a plugin_id or nfs = "server:/export"`, name)
	}
	return v, nil
}

// setters maps each setting of a block to the function that stores it.
type setters map[string]func(*hcltree.Item)

// treeReader fills in a value from a tree, and keeps the first error.
type treeReader struct{ err error }

func (r *treeReader) fail(at hcl.Range, format string, args ...any) {
	if r.err == nil {
		r.err = model.Errorf(model.CodeInvalid, "%s:%d: %s", at.Filename, at.Start.Line, fmt.Sprintf(format, args...))
	}
}

// keyOf normalizes a key so that plugin_id and PluginID compare equal, because JSON files use either form.
func keyOf(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

// repeatable lists the blocks that a body may have several of.
var repeatable = []string{"capability", "topology", "secrets", "parameters", "context"}

func (r *treeReader) fields(items []*hcltree.Item, known setters) {
	names := seq.SortedKeys(known)
	seen := map[string]bool{}
	for _, it := range items {
		i := slices.IndexFunc(names, func(name string) bool { return keyOf(name) == keyOf(it.Key) })
		switch {
		case i < 0:
			r.fail(it.Place, "%q is not a setting here; these are: %s", it.Key, strings.Join(names, ", "))
		case len(it.Labels) > 0:
			r.fail(it.Place, "%s takes no label", it.Key)
		case seen[names[i]] && !slices.Contains(repeatable, names[i]):
			r.fail(it.Place, "%s is set twice", it.Key)
		case it.Value.Literal == cty.NilVal || !it.Value.Literal.IsNull():
			seen[names[i]] = true
			known[names[i]](it)
		}
	}
}

// asText returns a string, number or boolean as text.
func asText(v *hcltree.Value) (string, bool) {
	if v.Literal == cty.NilVal || !v.Literal.IsKnown() || v.Literal.IsNull() {
		return "", false
	}
	if v.Literal.Type() == cty.Number && v.Literal.AsBigFloat().MantExp(nil) > 1024 { // formatting such a number would exhaust memory
		return "", false
	}
	text, err := convert.Convert(v.Literal, cty.String)
	if err != nil {
		return "", false
	}
	return text.AsString(), true
}

func (r *treeReader) text(into *string) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		text, ok := asText(it.Value)
		if !ok {
			r.fail(it.Place, "%s must be one text in quotes", it.Key)
		}
		*into = text
	}
}

func (r *treeReader) texts(into *[]string) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		values := it.Value.List
		if !it.Value.IsList {
			values = []*hcltree.Value{it.Value}
		}
		for _, v := range values {
			text, ok := asText(v)
			if !ok {
				r.fail(it.Place, "%s must be a list of texts in quotes", it.Key)
			}
			*into = append(*into, text)
		}
	}
}

func (r *treeReader) size(into *int64) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		var text string
		r.text(&text)(it)
		n, err := humanize.ParseBytes(cmp.Or(strings.TrimSpace(text), "0"))
		if err != nil || n > math.MaxInt64 || strings.Contains(text, ",") { // the library would read "1,5G" as 15G
			r.fail(it.Place, `%s = %q is not a size such as "10GiB" or "1.5G"`, it.Key, text)
			return
		}
		*into = int64(n)
	}
}

// bodies returns the contents of a block, a map, or a list of maps.
func (r *treeReader) bodies(it *hcltree.Item) []*hcltree.Value {
	bodies := it.Value.Objects()
	if bodies == nil && (!it.Value.IsList || len(it.Value.List) > 0) {
		r.fail(it.Place, "%s must be a block: %[1]s { ... }", it.Key)
	}
	return bodies
}

// blocks calls start for each body, and reads the body with its result.
func (r *treeReader) blocks(start func() setters) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		for _, body := range r.bodies(it) {
			r.fields(body.Object, start())
		}
	}
}

// block is like blocks, for a block that may appear once.
func (r *treeReader) block(start func() setters) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		if len(it.Value.List) > 1 {
			r.fail(it.Place, "%s is set twice", it.Key)
		}
		r.blocks(start)(it)
	}
}

func (r *treeReader) pairs(into *map[string]string) func(*hcltree.Item) {
	return func(it *hcltree.Item) {
		for _, body := range r.bodies(it) {
			for _, pair := range body.Object {
				if _, twice := (*into)[pair.Key]; twice {
					r.fail(pair.Place, "%s has %s twice", it.Key, pair.Key)
				}
				if *into == nil {
					*into = map[string]string{}
				}
				var text string
				r.text(&text)(pair)
				(*into)[pair.Key] = text
			}
		}
	}
}

func (r *treeReader) topologies(into *[]*model.CSITopology) func(*hcltree.Item) {
	topology := r.blocks(func() setters {
		t := &model.CSITopology{}
		*into = append(*into, t)
		return setters{"segments": r.pairs(&t.Segments)}
	})
	return r.blocks(func() setters { return setters{"topology": topology} })
}
