package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/internal/typo"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	maxPolicyBytes  = 256 << 10
	maxPolicyDepth  = 32
	maxPolicyFaults = 10
	maxPattern      = 128
)

// ParsePolicy reads the rules of an ACL policy, written in HCL 1 or JSON as in Nomad. name is used as the file name in error positions.
func ParsePolicy(name string, src []byte) (acl.Rules, error) {
	if len(src) > maxPolicyBytes {
		return nil, fmt.Errorf("%s: a policy has at most %d KB: use wildcards, or split it", name, maxPolicyBytes>>10)
	}
	src, err := textfile.Decode(name, src)
	if err != nil {
		return nil, err
	}
	var p policyReader
	items, diags := readPolicy(name, src)
	if diags.HasErrors() {
		d, at := textfile.Explain(name, src, diags)[0], hcl.Range{Filename: name, Start: hcl.InitialPos}
		if d.Subject != nil {
			at = *d.Subject
		}
		p.bad(at, "%s: %s", d.Summary, d.Detail)
		return nil, p.faults[0]
	}
	for _, it := range items {
		p.block(it)
	}
	switch {
	case len(p.faults) > 0:
		return nil, errors.Join(p.faults...)
	case len(p.rules) == 0:
		return nil, fmt.Errorf(`%s: the policy has no rules; one is: namespace "default" { policy = "read" }`, name)
	}
	return p.rules, nil
}

// readPolicy parses a policy as JSON or HCL 1. It runs on the leader, so it never evaluates HCL 2 expressions, which could be
// arbitrarily expensive.
func readPolicy(name string, src []byte) ([]*hcltree.Item, hcl.Diagnostics) {
	fault := func(at hcl.Range, text string) hcl.Diagnostics {
		return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Invalid syntax", Detail: text, Subject: &at}}
	}
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	var open []hcl.Range
	var last hclsyntax.Token
	for _, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenNewline, hclsyntax.TokenComment:
			continue
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack:
			if open = append(open, t.Range); len(open) > maxPolicyDepth {
				return nil, fault(t.Range, "brackets are nested too deeply")
			}
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack:
			open = open[:max(len(open)-1, 0)]
		}
		if last.Type == hclsyntax.TokenEqual && (t.Type == hclsyntax.TokenEOF || t.Type == hclsyntax.TokenCBrace) {
			return nil, fault(last.Range, "a value is missing") // the HCL 1 parser would silently drop the attribute
		}
		last = t
	}
	if textfile.IsJSON(src) {
		return hcltree.ReadJSON(name, src)
	}
	items, d := hcltree.ReadOld(name, src)
	switch {
	case d == nil:
		return items, nil
	case len(open) > 0 && strings.Contains(d.Detail, "EOF"):
		return nil, fault(open[len(open)-1], "this bracket is never closed")
	case strings.HasSuffix(d.Detail, "got: LBRACE"):
		d.Detail = "this block has no type; if the file is JSON, remove what stands before it"
	case d.Detail == "illegal char":
		d.Detail = "this character belongs to neither HCL nor JSON"
	case strings.Contains(d.Detail, "IDENT"):
		d.Detail += "; text needs double quotes"
	}
	return nil, fault(*d.Subject, d.Detail)
}

type policyReader struct {
	rules  acl.Rules
	faults []error
}

func (p *policyReader) bad(at hcl.Range, format string, args ...any) {
	if len(p.faults) < maxPolicyFaults {
		p.faults = append(p.faults, fmt.Errorf("%s:%d:%d: %s", at.Filename, at.Start.Line, at.Start.Column, fmt.Sprintf(format, args...)))
	}
}

// oneOf reports an unknown word as an error, and suggests the closest known one.
func oneOf[T ~string](p *policyReader, at hcl.Range, what string, word T, known ...T) bool {
	if slices.Contains(known, word) {
		return true
	}
	word = word[:min(len(word), maxPattern)]
	advice := fmt.Sprintf("use one of %q", known)
	names := seq.Map(known, func(k T) string { return string(k) })
	if meant := typo.Closest(string(word), names, min(3, len(word)/2)); meant != "" {
		advice = fmt.Sprintf("did you mean %q?", meant)
	}
	p.bad(at, "unknown %s %q; %s", what, word, advice)
	return false
}

// bodies returns the contents of a block. Labels become nested blocks, as JSON writes them.
func (p *policyReader) bodies(it *hcltree.Item) []*hcltree.Value {
	if len(it.Labels) > 0 {
		l := it.Labels[0]
		return []*hcltree.Value{{Object: []*hcltree.Item{{Key: l.Text, Place: l.Place, Labels: it.Labels[1:], Value: it.Value}}}}
	}
	bodies := it.Value.Objects()
	if len(bodies) == 0 {
		p.bad(it.Place, "%q must be a block: { ... }", it.Key)
	}
	return bodies
}

func (p *policyReader) block(it *hcltree.Item) {
	r := acl.Rule{Resource: acl.Resource(it.Key)}
	if !oneOf(p, it.Place, "block", r.Resource, acl.Namespace, acl.Node, acl.NodePool, acl.Agent, acl.Operator, acl.Quota, acl.HostVolume, acl.Plugin) {
		return
	}
	named := r.Resource == acl.Namespace || r.Resource == acl.NodePool || r.Resource == acl.HostVolume
	if !named && len(it.Labels) > 0 {
		p.bad(it.Labels[0].Place, "a %s block has no name: remove it", it.Key)
		return
	}
	for _, body := range p.bodies(it) {
		switch {
		case !named:
			p.rule(r, it.Place, body)
		case r.Resource == acl.Namespace && len(it.Labels) == 0 && !holdsNames(body):
			p.rule(acl.Rule{Resource: acl.Namespace, Name: model.DefaultNamespace}, it.Place, body)
		default:
			p.named(r, it, body)
		}
	}
}

// holdsNames reports whether a body consists of named blocks rather than the settings of a rule.
func holdsNames(body *hcltree.Value) bool {
	isPath := func(it *hcltree.Item) bool { return it.Key == "path" }
	return len(body.Object) > 0 && !slices.ContainsFunc(body.Object, func(it *hcltree.Item) bool {
		inner := it.Value.Objects()
		return len(inner) == 0 || it.Key == "variables" && slices.ContainsFunc(inner[0].Object, isPath)
	})
}

// named reads one rule for each name in the block's body. In a variables block the names are paths.
func (p *policyReader) named(r acl.Rule, block *hcltree.Item, body *hcltree.Value) {
	if len(block.Labels) == 0 && !holdsNames(body) {
		p.bad(block.Place, `the block needs a name, such as: %s "*" { ... }`, block.Key)
		return
	}
	for _, it := range body.Object {
		pattern := &r.Name
		signs := "-_.*"
		if r.Resource == acl.Variables {
			pattern = &r.Path
			signs = "-_.~/*"
		}
		*pattern = it.Key
		if !model.PlainName(it.Key, maxPattern, signs) || it.Key[0] == '/' {
			p.bad(it.Place, "%s %.140q matches nothing: use 1 to %d letters, digits and %s, and no slash first", block.Key, it.Key, maxPattern, signs)
		}
		for _, inner := range p.bodies(it) {
			p.rule(r, it.Place, inner)
		}
	}
}

func (p *policyReader) rule(r acl.Rule, at hcl.Range, body *hcltree.Value) {
	words := acl.Vocabularies[r.Resource]
	var fields []string
	if words.Policies != nil {
		fields = append(fields, "policy")
	}
	if words.Capabilities != nil {
		fields = append(fields, "capabilities")
	}
	if r.Resource == acl.Namespace {
		fields = append(fields, "variables")
	}
	if len(body.Object) == 0 && r.Name == "" { // a named rule may be empty: it overrides wider patterns
		p.bad(at, `the %s block is empty: add policy = "read", or remove it`, r.Resource)
	}
	seen := map[string]bool{}
	for _, it := range body.Object {
		switch {
		case !oneOf(p, it.Place, string(r.Resource)+" setting", it.Key, fields...):
		case it.Key == "variables":
			p.variables(r.Name, it)
		case seen[it.Key]:
			p.bad(it.Place, "%s is set twice: keep one", it.Key)
		case it.Key == "policy":
			if word, ok := p.text(it.Value); ok && word != "" && oneOf(p, it.Value.Place, "policy", word, seq.SortedKeys(words.Policies)...) {
				r.Capabilities = append(r.Capabilities, words.Policies[word]...)
			}
		case !it.Value.IsList:
			p.bad(it.Value.Place, "capabilities is a list, such as [%q]", words.Capabilities[1])
		default:
			for _, v := range it.Value.List {
				if word, ok := p.text(v); ok && oneOf(p, v.Place, "capability", acl.Capability(word), words.Capabilities...) {
					r.Capabilities = append(r.Capabilities, acl.Capability(word))
				}
			}
		}
		seen[it.Key] = true
	}
	r.Capabilities = words.Expand(r.Capabilities)
	p.rules = append(p.rules, r)
}

func (p *policyReader) variables(namespace string, block *hcltree.Item) {
	for _, body := range p.bodies(block) {
		if len(body.Object) == 0 {
			p.bad(block.Place, `the variables block is empty: add path "*" { capabilities = ["read"] }, or remove it`)
		}
		for _, it := range body.Object {
			if oneOf(p, it.Place, "block", it.Key, "path") {
				for _, paths := range p.bodies(it) {
					p.named(acl.Rule{Resource: acl.Variables, Name: namespace}, it, paths)
				}
			}
		}
	}
}

func (p *policyReader) text(v *hcltree.Value) (string, bool) {
	if v.Literal == cty.NilVal || v.Literal.Type() != cty.String {
		p.bad(v.Place, "expected a word in double quotes")
		return "", false
	}
	return v.Literal.AsString(), true
}
