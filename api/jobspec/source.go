package jobspec

// This file works on the texts of files that are stored, to be exported again.

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// syntaxOf returns the tree of a text, or nil if that is JSON or has faults.
func syntaxOf(src []byte) *hclsyntax.Body {
	src = hclmeter.EndHeredoc(src)
	tokens, _ := hclsyntax.LexConfig(src, "", hcl.InitialPos) // the parser has the same faults
	if excess, _ := hclmeter.CheckTokens(tokens); excess != nil {
		return nil
	}
	file, diags := hclmeter.ParseTokens(src, tokens, "", hcl.InitialPos)
	if diags.HasErrors() {
		return nil
	}
	return file.Body.(*hclsyntax.Body)
}

// InNamespace returns the text of a file in which each block that could name a namespace, and does not, names this one.
func InNamespace(src []byte, namespace string) []byte {
	body := syntaxOf(src)
	if body == nil {
		return src
	}
	for _, b := range slices.Backward(body.Blocks) {
		kind := kinds.Named(b.Type)
		isNamespaced := b.Type == kinds.KindJob || kind != nil && kind.Scope == kinds.Namespaced
		if !isNamespaced || b.Body.Attributes["namespace"] != nil {
			continue
		}
		open, end := b.OpenBraceRange.End.Byte, b.CloseBraceRange.Start.Byte
		inner := src[open:end]
		if !bytes.Contains(inner, []byte("\n")) { // a block of one line can have only one argument
			inner = append(bytes.TrimRight(fmt.Appendf(nil, "\n  %s", bytes.TrimSpace(inner)), " \n"), '\n')
		}
		src = slices.Concat(src[:open], []byte("\n  namespace = "+literal(namespace)), inner, src[end:])
	}
	return src
}

// secretNames are those of the attributes of any kind that are secrets.
var secretNames = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	var add func(*kinds.Block)
	add = func(b *kinds.Block) {
		for _, a := range b.Attributes {
			names[a.Name] = names[a.Name] || a.Secret
			if a.Block != nil {
				add(a.Block)
			}
		}
	}
	for _, kind := range kinds.All {
		add(kind.Block())
	}
	return names
})

// WithoutOtherSecrets returns the text of a file without what may be a secret beside those that it applies, and with the same lines.
// Where a secret is in clear, it takes the comments around that out. It returns nil if an expression chooses among secrets.
func WithoutOtherSecrets(src []byte) []byte {
	body := syntaxOf(src)
	if body == nil {
		return src
	}
	var places []hcl.Range
	isComputed := false
	check := func(expr hclsyntax.Expression, place hcl.Range) {
		texts, areLiteral := literalsOf(expr)
		isComputed = isComputed || !areLiteral
		if slices.ContainsFunc(texts, func(text string) bool { return !kinds.IsSealed(text) }) {
			places = append(places, place)
		}
	}
	_ = hclsyntax.VisitAll(body, func(node hclsyntax.Node) hcl.Diagnostics { // it has no diagnostics of its own
		switch node := node.(type) {
		case *hclsyntax.Attribute:
			if secretNames()[node.Name] || apps.NamesSecret(node.Name) {
				check(node.Expr, node.SrcRange)
			}
		case *hclsyntax.Block:
			for _, a := range node.Body.Attributes {
				if secretNames()[node.Type] {
					check(a.Expr, node.Range())
				}
			}
		}
		return nil
	})
	if isComputed {
		return nil
	}
	return withoutComments(src, places)
}

// literalsOf returns the texts of an expression. areLiteral is false if it has another text than those that it yields.
func literalsOf(expr hclsyntax.Expression) (texts []string, areLiteral bool) {
	areLiteral = true
	_ = hclsyntax.VisitAll(expr, func(node hclsyntax.Node) hcl.Diagnostics { // it has no diagnostics of its own
		switch node := node.(type) {
		case *hclsyntax.ConditionalExpr, *hclsyntax.FunctionCallExpr, *hclsyntax.IndexExpr, *hclsyntax.RelativeTraversalExpr, *hclsyntax.ForExpr:
			areLiteral = false
		case *hclsyntax.TemplateExpr:
			if node.IsStringLiteral() {
				value, _ := node.Value(nil) // a literal has no fault
				texts = append(texts, value.AsString())
			}
		}
		return nil
	})
	return texts, areLiteral
}

// withoutComments takes out the comments on the lines of some places.
func withoutComments(src []byte, places []hcl.Range) []byte {
	if len(places) == 0 || !bytes.ContainsAny(src, "#/") {
		return src
	}
	lines := map[int]bool{}
	for _, place := range slices.Compact(places) {
		for line := place.Start.Line; line <= place.End.Line; line++ {
			lines[line] = true
		}
	}
	tokens, _ := hclsyntax.LexConfig(src, "", hcl.InitialPos) // it has been parsed
	var out []byte
	done := 0
	for _, t := range seq.Select(tokens, func(t hclsyntax.Token) bool { return t.Type == hclsyntax.TokenComment && lines[t.Range.Start.Line] }) {
		out = append(out, bytes.TrimRight(src[done:t.Range.Start.Byte], " \t")...)
		out, done = append(out, bytes.Repeat([]byte("\n"), bytes.Count(t.Bytes, []byte("\n")))...), t.Range.End.Byte
	}
	return append(out, src[done:]...)
}
