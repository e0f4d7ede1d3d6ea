// Package textfile decodes text files, which are UTF-8 or UTF-16 with a byte order mark, and points out invisible characters
// that break HCL and JSON parsing. Job files, variable files, agent configurations and the files of tenants all pass through
// it.
package textfile

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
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
	"golang.org/x/text/transform"
)

// Error says at which line and why a file cannot be read as text. It quotes nothing of the file, which may hold secrets.
type Error struct {
	Name string
	Line int
	Text string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s:%d: %s", e.Name, e.Line, e.Text) }

// Decode converts UTF-8, or UTF-16 with a byte order mark, to UTF-8 with \n line ends and no mark. Line numbers do not change.
// For anything else it returns an *Error, beside the result of Unchecked.
func Decode(name string, src []byte) ([]byte, error) {
	text := Unchecked(src)
	refuse := func(at int, cause string) ([]byte, error) {
		return text, &Error{name, 1 + bytes.Count(text[:at], []byte("\n")), cause + ": save the file as UTF-8"}
	}
	zero, replaced := bytes.IndexByte(text, 0), bytes.Index(text, []byte("\ufffd"))
	switch {
	case bytes.HasPrefix(src, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(src, []byte("\x00\x00\xfe\xff")):
		return refuse(0, "the file is UTF-32")
	case zero >= 0:
		return refuse(zero, "the line has a zero byte, so the file is binary, or UTF-16 without a byte order mark")
	case !utf8.Valid(text):
		return refuse(validPrefix(text), "the line is not UTF-8, but perhaps Latin-1")
	case replaced >= 0 && !utf8.Valid(src): // the decoder puts this character in the place of broken UTF-16
		return refuse(replaced, "the line is not valid UTF-16")
	case bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(bytes.TrimSpace(text), '\r') >= 0:
		return text, &Error{name, 1, "the lines end with a carriage return alone: save the file with Unix or Windows line ends"}
	}
	return text, nil
}

// Unchecked is Decode for those who only search a file, for example to tell its kind. Bytes that are not UTF-8 stay as they are.
func Unchecked(src []byte) []byte {
	text, _, _ := transform.Bytes(utf.BOMOverride(transform.Nop), src) // these decoders never fail
	if crlf := []byte("\r\n"); bytes.Contains(text, crlf) {
		return bytes.ReplaceAll(text, crlf, []byte("\n"))
	}
	return text
}

// validPrefix returns the number of bytes before the first that is not UTF-8.
func validPrefix(text []byte) int {
	_, n, _ := encoding.UTF8Validator.Transform(make([]byte, len(text)), text, true)
	return n
}

// IsJSON reports whether a decoded text is JSON rather than HCL.
func IsJSON(src []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(src), []byte("{")) }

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

// Explain replaces a parser's errors with a clearer one if they were caused by a character that is hard to see. src has passed Decode.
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
	_, err := jsontext.NewDecoder(bytes.NewReader(src), jsontext.AllowDuplicateNames(true)).ReadValue()
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || int(syntax.ByteOffset) >= len(src) {
		return nil
	}
	return stray(name, src, int(syntax.ByteOffset))
}

func strayInHCL(name string, src []byte) hcl.Diagnostics {
	heredoc := regexp.MustCompile(`^(<<-?[\pL\d_-]+)[\t\p{Zs}]+\n`)
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	for _, t := range tokens {
		at := t.Range.Start.Byte
		switch t.Type {
		case hclsyntax.TokenQuotedNewline:
			return nil // after a missing quote, string content is parsed as code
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
	if r == utf8.RuneError && size <= 1 || r < utf8.RuneSelf && (unicode.IsPrint(r) || r == '\n' || r == '\t') {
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
