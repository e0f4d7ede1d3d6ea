// Package textfile decodes text files in the encodings that editors and shells produce, and points out invisible characters
// that break HCL and JSON parsing. Job files, variable files, agent configurations and the files of tenants all pass through
// it.
package textfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"golang.org/x/text/encoding"
	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// Decode converts a text to UTF-8 with \n line endings and no byte order mark. Line numbers do not change. Bytes in an unknown
// encoding are left as they are: see BadEncoding.
func Decode(src []byte) []byte {
	if e := wideEncoding(src); e != nil {
		if text, err := e.NewDecoder().Bytes(src); err == nil {
			src = text
		}
	}
	src = bytes.TrimLeft(src, "\ufeff")
	src = bytes.TrimSuffix(src, []byte("\x1a")) // the end mark that DOS tools append
	if cr := bytes.Contains(src, []byte("\r")); cr && !bytes.Contains(src, []byte("\n")) {
		src = bytes.ReplaceAll(src, []byte("\r"), []byte("\n"))
	} else if cr {
		src = regexp.MustCompile(`\r+\n`).ReplaceAll(src, []byte("\n"))
	}
	if last, _ := utf8.DecodeLastRune(src); last != '\n' && last != '}' && bytes.Contains(src, []byte("<<")) {
		src = append(slices.Clip(src), '\n') // a heredoc's closing marker must be followed by a newline
	}
	return src
}

// wideEncoding recognises UTF-16 and UTF-32 by a byte order mark, and UTF-16 also by the
// zero bytes of its first characters.
func wideEncoding(src []byte) encoding.Encoding {
	starts := func(mark string) bool { return bytes.HasPrefix(src, []byte(mark)) }
	zeros := func(i int) bool { return len(src) >= 4 && src[i] == 0 && src[i+2] == 0 && src[1-i] != 0 }
	switch {
	case starts("\xff\xfe\x00\x00"), starts("\x00\x00\xfe\xff"):
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case starts("\xff\xfe"), zeros(1):
		return utf.UTF16(utf.LittleEndian, utf.UseBOM)
	case starts("\xfe\xff"), zeros(0):
		return utf.UTF16(utf.BigEndian, utf.UseBOM)
	}
	return nil
}

// IsJSON reports whether a decoded text is JSON rather than HCL.
func IsJSON(src []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(src), []byte("{")) }

// BadEncoding rejects JSON that is not valid UTF-8, because JSON parsers would silently replace the bad bytes. HCL needs no
// such check: its parsers reject them, and Explain gives the reason.
func BadEncoding(name string, src []byte) hcl.Diagnostics {
	if !IsJSON(src) {
		return nil
	}
	return firstBadByte(name, src)
}

// Strings is a JSON object of strings. It refuses what encoding/json would change silently:
// null, bytes that are not UTF-8, and half a surrogate pair.
type Strings map[string]string

// UnmarshalJSON implements json.Unmarshaler. Its errors never quote a value.
func (s *Strings) UnmarshalJSON(src []byte) error {
	const half = len(`\ud800`)
	escapes := regexp.MustCompile(`\\(?i:\\|ud[89ab]..\\ud[c-f]..|ud[89a-f]..)`)
	if !utf8.Valid(src) || slices.ContainsFunc(escapes.FindAll(src, -1), func(e []byte) bool { return len(e) == half }) {
		return errors.New("an item is not UTF-8 text: convert it, or store it as base64")
	}
	var all map[string]any
	if json.Unmarshal(src, &all) != nil {
		return errors.New("the items are not an object of strings")
	}
	*s = make(Strings, len(all))
	for key, value := range all {
		text, ok := value.(string)
		if !ok {
			return fmt.Errorf("item %q is not a string: put its value in quotes", key)
		}
		(*s)[key] = text
	}
	return nil
}

func firstBadByte(name string, src []byte) hcl.Diagnostics {
	for at := 0; at < len(src); {
		r, size := utf8.DecodeRune(src[at:])
		if r == utf8.RuneError && size == 1 {
			return fault(name, src, at, fmt.Sprintf("the byte 0x%02X is not UTF-8", src[at]), "save the file as UTF-8")
		}
		at += size
	}
	return nil
}

// Explain replaces a parser's errors with a clearer one if they were caused by a character that is hard to see.
func Explain(name string, src []byte, diags hcl.Diagnostics) hcl.Diagnostics {
	find := strayInHCL
	if IsJSON(src) {
		find = strayInJSON
	}
	if cause := find(name, src); cause != nil {
		return cause
	}
	return diags
}

func strayInJSON(name string, src []byte) hcl.Diagnostics {
	var syntax *json.SyntaxError
	if !errors.As(json.Unmarshal(src, new(json.RawMessage)), &syntax) || syntax.Offset < 1 {
		return nil
	}
	return stray(name, src, int(syntax.Offset)-1)
}

func strayInHCL(name string, src []byte) hcl.Diagnostics {
	heredoc := regexp.MustCompile(`^(<<-?[\pL\d_-]+)[\t\p{Zs}]+\n`)
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	for _, t := range tokens {
		at := t.Range.Start.Byte
		switch t.Type {
		case hclsyntax.TokenQuotedNewline:
			return nil // after a missing quote, string content is parsed as code
		case hclsyntax.TokenBadUTF8:
			return firstBadByte(name, src)
		case hclsyntax.TokenInvalid:
			return stray(name, src, at)
		case hclsyntax.TokenLessThan:
			if m := heredoc.FindSubmatch(src[at:]); m != nil {
				at += len(m[1])
				r, _ := utf8.DecodeRune(src[at:])
				what, _ := describe(r)
				return fault(name, src, at, fmt.Sprintf("%s after %s", what, m[1]), "delete it")
			}
		}
	}
	return nil
}

// stray describes the character at an offset, unless it is an ordinary visible one.
func stray(name string, src []byte, at int) hcl.Diagnostics {
	r, size := utf8.DecodeRune(src[at:])
	switch {
	case r == utf8.RuneError && size <= 1:
		return firstBadByte(name, src)
	case r < utf8.RuneSelf && (unicode.IsPrint(r) || r == '\n' || r == '\t'):
		return nil
	}
	what, remedy := describe(r)
	if n := bytes.Count(src, src[at:at+size]); n > 1 {
		remedy += fmt.Sprintf(" (the file has %d of them)", n)
	}
	return fault(name, src, at, fmt.Sprintf("%s (%U)", what, r), remedy)
}

func describe(r rune) (what, remedy string) {
	switch {
	case r == ' ':
		return "a space", "delete it"
	case r == '\t':
		return "a tab", "delete it"
	case r == '\u00a0', r == '\u202f':
		return "a no-break space", "replace it with a space"
	case r == '\u200b':
		return "a zero-width space", "delete it"
	case r == '\ufeff':
		return "a byte order mark", "delete it"
	case unicode.Is(unicode.Zs, r):
		return "a typographic space", "replace it with a space"
	case unicode.Is(unicode.Quotation_Mark, r):
		return fmt.Sprintf("a typographic quote %c", r), `replace it with "`
	case unicode.Is(unicode.Dash, r):
		return fmt.Sprintf("a typographic dash %c", r), "replace it with -"
	case !unicode.IsPrint(r):
		return "an invisible character", "delete it"
	}
	return fmt.Sprintf("the character %c", r), "delete it, or put it in quotes"
}

func fault(name string, src []byte, at int, what, remedy string) hcl.Diagnostics {
	line := src[bytes.LastIndexByte(src[:at], '\n')+1 : at]
	pos := hcl.Pos{Line: 1 + bytes.Count(src[:at], []byte("\n")), Column: 1 + utf8.RuneCount(line), Byte: at}
	return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: what, Detail: remedy, Subject: &hcl.Range{Filename: name, Start: pos, End: pos}}}
}
