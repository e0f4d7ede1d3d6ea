package hclmeter

import (
	"fmt"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// MaxNesting bounds brackets and blocks within one another. Real files stay under 15.
const MaxNesting = 100

const (
	// maxRow limits consecutive operators that nest without brackets: - ! ? %{.
	maxRow = 2000
	// maxTokens limits the size of a text, because the parser allocates a few hundred bytes per token.
	maxTokens = 400_000
	// maxTextLines limits the lines of heredocs, because the parser joins them in quadratic time.
	maxTextLines = 50_000
)

// CheckTokens returns the position and reason if a text is too large or too deeply nested to parse safely, or else nil.
func CheckTokens(tokens hclsyntax.Tokens) (*hcl.Range, string) {
	if at := tooDeep(tokens); at != nil {
		return at, fmt.Sprintf("the file nests deeper than %d levels", MaxNesting)
	}
	lines := 0
	for i, t := range tokens {
		if t.Type == hclsyntax.TokenStringLit {
			lines++
		}
		switch {
		case lines > maxTextLines:
			return &t.Range, fmt.Sprintf("the file's heredocs have more than %d lines: read large texts with file()", maxTextLines)
		case i == maxTokens:
			return &t.Range, fmt.Sprintf("the file has more than %d tokens: split it", maxTokens)
		}
	}
	return nil, ""
}

// tooDeep finds the token at which a text nests too deeply, or nil. The parser recurses with the
// nesting, and a stack that overflows ends the process.
func tooDeep(tokens hclsyntax.Tokens) *hcl.Range {
	rows := []int{0} // operators in a row, for each open bracket
	for _, t := range tokens {
		top := len(rows) - 1
		switch t.Type {
		case hclsyntax.TokenTemplateControl:
			rows[top]++
			rows = append(rows, 0)
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenOParen, hclsyntax.TokenTemplateInterp,
			hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc:
			rows = append(rows, 0)
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenTemplateSeqEnd,
			hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc:
			rows = rows[:max(1, top)]
		case hclsyntax.TokenMinus, hclsyntax.TokenBang, hclsyntax.TokenQuestion:
			rows[top]++
		case hclsyntax.TokenEqual, hclsyntax.TokenComma:
			rows[top] = 0 // another expression begins
		}
		// Quotes and the interpolations inside them also count as nesting levels, hence the higher limit.
		if len(rows) > 3*MaxNesting || rows[len(rows)-1] > maxRow || rows[min(top, len(rows)-1)] > maxRow {
			return &t.Range
		}
	}
	return nil
}

// ParseConfig is hclsyntax.ParseConfig for a file whose attributes a decoder evaluates itself.
// They count against a Meter of their own.
func ParseConfig(src []byte, filename string, start hcl.Pos) (*hcl.File, hcl.Diagnostics) {
	tokens, _ := hclsyntax.LexConfig(src, filename, start) // the parser reports syntax errors later
	if at, reason := CheckTokens(tokens); at != nil {
		return nil, hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Too much to parse", Detail: reason, Subject: at}}
	}
	file, diags := ParseTokens(src, tokens, filename, start)
	if !diags.HasErrors() {
		New().Body(file.Body.(*hclsyntax.Body))
	}
	return file, diags
}
