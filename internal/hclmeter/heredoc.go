package hclmeter

import (
	"bytes"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

const (
	// linesPerPiece is the number of heredoc lines that the parser has to join between two dividers.
	linesPerPiece = 100
	// divider is a dummy interpolation that temporarily overwrites the end of some heredoc lines, to avoid the HCL parser's
	// quadratic time on long heredocs.
	divider = "${0}"
)

// ParseTokens is hclsyntax.ParseConfig for a text whose tokens have passed CheckTokens.
//
// The parser joins the lines of a heredoc in quadratic time, but only up to the next interpolation.
// So it gets a copy in which an interpolation overwrites the end of every hundredth line, and the
// overwritten text is put back into the tree. All positions stay as they are.
func ParseTokens(src []byte, tokens hclsyntax.Tokens, filename string, start hcl.Pos) (*hcl.File, hcl.Diagnostics) {
	places := dividerPlaces(tokens)
	if len(places) == 0 {
		return hclsyntax.ParseConfig(src, filename, start)
	}
	divided := bytes.Clone(src)
	texts := map[int]string{} // overwritten text, by the byte position of the 0 in its "${0}"
	for _, at := range places {
		offset := at - start.Byte
		texts[at+len("${")] = string(src[offset : offset+len(divider)])
		copy(divided[offset:], divider)
	}
	file, diags := hclsyntax.ParseConfig(divided, filename, start)
	file.Bytes = src
	if diags.HasErrors() {
		return file, diags
	}
	return file, diags.Extend(hclsyntax.VisitAll(file.Body.(*hclsyntax.Body), func(node hclsyntax.Node) hcl.Diagnostics {
		if literal, ok := node.(*hclsyntax.LiteralValueExpr); ok {
			if text, found := texts[literal.SrcRange.Start.Byte]; found {
				literal.Val = cty.StringVal(text)
			}
		}
		return nil
	}))
}

// dividerPlaces are the byte positions at which dividers begin.
func dividerPlaces(tokens hclsyntax.Tokens) []int {
	var places []int
	lines := 0
	for _, t := range tokens {
		if t.Type != hclsyntax.TokenStringLit {
			lines = 0
			continue
		}
		lines++
		if lines < linesPerPiece {
			continue
		}
		if at := dividerOffset(t.Bytes); at > 0 {
			places = append(places, t.Range.Start.Byte+at)
			lines = 0
		}
	}
	return places
}

// dividerOffset returns the offset at which a divider can overwrite the end of a line, or 0 if there is none. The divider must
// not affect an escape such as $${, the spaces trimmed at either end, or the column count.
func dividerOffset(line []byte) int {
	text, whole := bytes.CutSuffix(line, []byte("\n"))
	text = bytes.TrimSuffix(text, []byte("\r"))
	at := len(text) - len(divider)
	if !whole || at < 1 || text[len(text)-1] == ' ' || len(bytes.TrimSpace(text[:at])) == 0 {
		return 0
	}
	for _, b := range text[at-1:] {
		if b < ' ' || b > '~' || b == '$' || b == '%' {
			return 0
		}
	}
	return at
}

// EndHeredoc adds a newline to a file that may end with a heredoc's closing marker, which the parsers see only before one.
func EndHeredoc(src []byte) []byte {
	if bytes.Contains(src, []byte("<<")) && !bytes.HasSuffix(src, []byte("\n")) {
		return append(slices.Clip(src), '\n')
	}
	return src
}
