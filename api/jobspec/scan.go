package jobspec

import (
	"bytes"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/internal/hclmeter"
)

// MaxSourceBytes is the size limit of a job file. Real ones are under 100 KB, and the parser may briefly allocate
// 500 bytes per input byte.
const MaxSourceBytes = 1 << 20

// lexer is one of hclsyntax's lexers: for a file, an expression or a template.
type lexer func(src []byte, filename string, start hcl.Pos) (hclsyntax.Tokens, hcl.Diagnostics)

// scan checks that a text is within the limits for parsing it safely, and reports whether it is.
func (e *evaluator) scan(src []byte, filename string, lex lexer) bool {
	_, ok := e.tokens(src, filename, lex)
	return ok
}

// tokens checks a text against the parsing limits like scan, and also returns its tokens.
func (e *evaluator) tokens(src []byte, filename string, lex lexer) (hclsyntax.Tokens, bool) {
	if len(src) > MaxSourceBytes {
		e.diags.add(hcl.Range{Filename: filename}, "", "the file is %d bytes long; at most %d are accepted", len(src), MaxSourceBytes)
		return nil, false
	}
	tokens, _ := lex(src, filename, hcl.InitialPos)
	if at, reason := hclmeter.CheckTokens(tokens); at != nil {
		e.diags.add(*at, "", "%s", reason)
		return nil, false
	}
	return tokens, true
}

// positionAt returns the position of an offset; columns count bytes.
func positionAt(src []byte, offset int) hcl.Pos {
	before := src[:max(0, min(offset, len(src)))]
	return hcl.Pos{
		Line: 1 + bytes.Count(before, []byte{'\n'}), Column: len(before) - bytes.LastIndexByte(before, '\n'), Byte: len(before),
	}
}
