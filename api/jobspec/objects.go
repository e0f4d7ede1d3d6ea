package jobspec

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/internal/typo"
	"github.com/steppe-project/steppe/model/kinds"
)

// Blocks is a parsed file that may have several jobs, and objects of any kind.
type Blocks struct {
	// Objects have no namespace if their block names none.
	Objects  []kinds.Object
	Jobs     []*File
	Warnings []string
}

// ParseBlocks is like Parse for a file of which HasBlocks is true. Its errors quote no line, because any may have a secret.
func ParseBlocks(filename string, src []byte, opts Options) (*Blocks, error) {
	p := newParser(filename, opts)
	p.sources.unquoted = true
	body, ok := p.parse(Source{filename, src}, fileShape)
	if !ok {
		return nil, p.diags.err(p.sources)
	}
	blocks := p.top(body, append(kindNames(), kinds.KindJob, "dynamic"))
	ctx, out := p.context(opts), &Blocks{}
	objects := p.newDecoder()
	for _, in := range objects.instances(blocks, ctx) {
		switch kind := kinds.Named(in.typ); {
		case kind != nil:
			out.Objects = append(out.Objects, objects.object(kind, in))
		case in.typ == kinds.KindJob:
			d := p.newDecoder()
			d.blocks = objects.blocks // the limit is for the whole file
			out.Jobs = append(out.Jobs, &File{Job: p.job(d, in), Positions: d.positions})
			objects.blocks = d.blocks
		default:
			p.diags.add(in.typeAt, suggestion(in.typ, kindNames()), "unknown block %q", in.typ)
		}
	}
	if p.diags.failed() {
		return nil, p.diags.err(p.sources)
	}
	out.Warnings = p.warnings
	return out, nil
}

// ParseObject reads a file with one object of a kind, as the kind's own command takes it: its block, or with flat only the body of
// that, with a name argument.
func ParseObject(kind *kinds.Kind, flat bool, filename string, src []byte) (name string, spec any, err error) {
	schema, p := schemaOf(kind.Block()), newParser(filename, Options{})
	d, file := p.newDecoder(), &block{fields: map[string]*field{}}
	if flat {
		file, schema.fields["name"] = schema, &field{json: keyLabel}
		file.order, file.required = append(file.order, "name"), []string{"name"}
	} else {
		schema.label, file.fields[kind.Name] = keyLabel, &field{json: kind.Name, kind: kindBlock, block: schema}
		file.order, file.required = []string{kind.Name}, []string{kind.Name}
	}
	body, ok := p.parse(Source{filename, src}, shapeOf(file))
	if !ok {
		return "", nil, p.diags.err(p.sources)
	}
	tree := d.block(instance{body: body, ctx: p.context(Options{}), at: body.SrcRange}, file, "")
	if p.diags.failed() {
		return "", nil, p.diags.err(p.sources)
	}
	if !flat {
		tree = tree[kind.Name].(map[string]any)
	}
	name = tree[keyLabel].(string)
	delete(tree, keyLabel)
	data, _ := json.Marshal(tree) // it has only plain values
	if spec, err = kind.Decode(data); err != nil {
		return "", nil, fmt.Errorf("%s: %w", filename, err)
	}
	return name, spec, nil
}

func kindNames() []string {
	return seq.Map(kinds.All, func(k *kinds.Kind) string { return k.Name })
}

// keyNamespace has the namespace of an object in its tree.
const keyNamespace = "@namespace"

// object decodes the block of a kind.
func (d *decoder) object(kind *kinds.Kind, in instance) kinds.Object {
	o, schema := kinds.Object{Key: kinds.Key{Kind: kind.Name}}, objectBlocks()[kind.Name]
	o.From = fmt.Sprintf("%s:%d", in.at.Filename, in.at.Start.Line)
	if !d.labelsFit(in, schema) {
		return o
	}
	faults := len(d.diags.list)
	tree := d.block(in, schema, "")
	o.Name, _ = tree[keyLabel].(string)
	o.Namespace, _ = tree[keyNamespace].(string)
	delete(tree, keyLabel)
	delete(tree, keyNamespace)
	o.Spec, _ = json.Marshal(tree) // it has only plain values
	if _, err := kind.Decode(o.Spec); err != nil && len(d.diags.list) == faults {
		d.diags.add(in.at, "", "%v", err)
	}
	return o
}

// objectBlocks has the schema of each kind's block, by its name.
var objectBlocks = sync.OnceValue(func() map[string]*block {
	all := map[string]*block{}
	for _, kind := range kinds.All {
		s := schemaOf(kind.Block())
		if kind.Scope != kinds.Single {
			s.label = keyLabel
		}
		if kind.Scope == kinds.Namespaced {
			s.fields["namespace"] = &field{json: keyNamespace, filled: true}
			s.order = slices.Insert(s.order, 0, "namespace")
		}
		all[kind.Name] = s
	}
	return all
})

var attributeKinds = map[kinds.Type]kind{
	kinds.Text: kindString, kinds.Bool: kindBool, kinds.Integer: kindInt, kinds.Number: kindFloat, kinds.Time: kindDuration,
	kinds.List: kindStrings, kinds.Map: kindStringMap, kinds.Nested: kindBlock, kinds.Repeated: kindBlocks,
}

func schemaOf(b *kinds.Block) *block {
	s := &block{fields: map[string]*field{}}
	for _, a := range b.Attributes {
		if a == b.Label {
			s.label = a.Name
			continue
		}
		f := &field{json: a.Name, kind: attributeKinds[a.Type], filled: a.Filled, secret: a.Secret, bits: 64}
		if a.Block != nil {
			f.block = schemaOf(a.Block)
		}
		s.fields[a.Name], s.order = f, append(s.order, a.Name)
	}
	return s
}

var blockHeader = lazy.Regexp(`(?m)^[ \t]*(\w+)[ \t]*("|\{|\w+[ \t]*\{)`)

// HasBlocks reports whether a text is HCL with more than one job, or with an object of another kind. The rules of a policy and the
// configuration of an agent have blocks with the same names, and may lie in the same directory.
func HasBlocks(src []byte) bool {
	src = textfile.Unchecked(src[:min(len(src), MaxSourceBytes)])
	headers := seq.Map(blockHeader().FindAllSubmatch(src, -1), func(m [][]byte) string { return string(m[1]) })
	if !areObjects(headers) || textfile.IsJSON(src) { // most job files need no lexer
		return false
	}
	tokens, _ := hclsyntax.LexConfig(src, "", hcl.InitialPos) // the parser reports what is wrong
	var types []string
	depth, beginsLine := 0, true
	for i, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenOBrace:
			depth++
		case hclsyntax.TokenCBrace:
			depth--
		case hclsyntax.TokenIdent:
			name, isAttribute := string(t.Bytes), tokens[i+1].Type == hclsyntax.TokenEqual // the last token is the end of the file
			if beginsLine && depth == 0 {
				types = append(types, name)
			}
			if beginsLine && len(types) > 0 && isForeign(types[len(types)-1], name, depth, isAttribute) {
				return false
			}
		}
		beginsLine = t.Type == hclsyntax.TokenNewline || t.Type == hclsyntax.TokenComment || t.Type == hclsyntax.TokenOBrace
	}
	return areObjects(types)
}

// HasMisspeltBlock reports whether the first block of a text is nearly one of a kind. ParseBlocks then says which.
func HasMisspeltBlock(src []byte) bool {
	first := blockHeader().FindSubmatch(textfile.Unchecked(src))
	return first != nil && kinds.Named(string(first[1])) == nil && typo.Closest(string(first[1]), kindNames(), 1) != ""
}

func areObjects(types []string) bool {
	jobs := seq.Count(slices.Values(types), func(name string) bool { return name == kinds.KindJob })
	return jobs > 1 || slices.ContainsFunc(types, func(name string) bool { return name == "dynamic" || kinds.Named(name) != nil })
}

// isForeign reports whether a name within a block of the top level shows that its file is a policy's or an agent's.
func isForeign(top, name string, depth int, isAttribute bool) bool {
	if depth == 0 {
		return isAttribute || slices.Contains(strings.Fields("server client acl tls plugin agent operator"), name)
	}
	isRule := name == "policy" || name == "variables" || name == "capabilities" && isAttribute
	return depth == 1 && isRule && slices.Contains([]string{kinds.KindNamespace, kinds.KindNodePool, kinds.KindQuota}, top)
}
