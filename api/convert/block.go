package convert

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// Block is a block of a job file that is being written. Its attributes come before its blocks.
type Block struct {
	head       string
	attributes []attribute
	blocks     []*Block
	meter      func(bytes int) // may be nil
}

// attribute is a name with its expression.
type attribute struct{ name, text string }

// NewJob begins a job file.
func NewJob(id string) *Block { return new(Block).Add("job", id) }

// Metered registers meter to be called with the size of everything added to the block, or to children added later.
func (b *Block) Metered(meter func(bytes int)) *Block {
	b.meter = meter
	return b
}

func (b *Block) count(bytes int) {
	if b.meter != nil {
		b.meter(bytes)
	}
}

// Add appends a block.
func (b *Block) Add(name string, label ...string) *Block {
	for _, l := range label {
		name += " " + quote(l)
	}
	b.count(len(name))
	b.blocks = append(b.blocks, &Block{head: name, meter: b.meter})
	return b.blocks[len(b.blocks)-1]
}

// AddBefore inserts a new block in front of next, which is a child of b.
func (b *Block) AddBefore(next *Block, name string, label ...string) *Block {
	added := new(Block).Metered(b.meter).Add(name, label...)
	b.blocks = slices.Insert(b.blocks, slices.Index(b.blocks, next), added)
	return added
}

// One returns the child block with the given name, and adds it if it is missing.
func (b *Block) One(name string) *Block {
	if i := slices.IndexFunc(b.blocks, func(c *Block) bool { return c.head == name }); i >= 0 {
		return b.blocks[i]
	}
	return b.Add(name)
}

// Set sets an attribute to a string, number, bool, time.Duration, []string or map[string]string.
// An empty string, a nil list and an empty map set nothing. Nodes still fill in ${...}: see Literal.
func (b *Block) Set(name string, value any) *Block {
	a := attribute{name, expression(value)}
	if a.text == "" {
		return b
	}
	b.count(len(a.text))
	if i := slices.IndexFunc(b.attributes, func(o attribute) bool { return o.name == a.name }); i >= 0 {
		b.attributes[i] = a
	} else {
		b.attributes = append(b.attributes, a)
	}
	return b
}

// Literal escapes ${...} in an env, meta or service value, so that nodes do not interpolate it.
func Literal(text string) string {
	return placeholder().ReplaceAllString(text, "$$$0")
}

// Setting escapes ${...} and %{...} in a driver config value, so that nodes do not interpolate it.
func Setting(text string) string { return apps.ConfigText(text) }

var (
	placeholder = lazy.Regexp(`\$\{[^}]*\}`)
	// opening matches the start of an HCL template sequence. It matches references to node values whole, because
	// the job parser passes those through.
	opening    = lazy.Regexp(`\$+\{(?:(?:NOMAD_\w+|(?:attr|node|meta)(?:\.[a-zA-Z]\w*)+)\})?|%\{`)
	identifier = lazy.Regexp(`^[a-zA-Z_]\w*$`)
	control    = lazy.Regexp(`[\x00-\x08\x0b-\x1f\x7f\x{feff}]`)
	escapes    = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\t", `\t`)
)

func escapeTemplates(text string) string {
	if !strings.Contains(text, "{") {
		return text
	}
	return opening().ReplaceAllStringFunc(text, func(found string) string {
		if found[1] == '{' && strings.HasSuffix(found, "}") {
			return found
		}
		return found[:1] + found
	})
}

func quote(text string) string {
	return `"` + control().ReplaceAllStringFunc(escapeTemplates(escapes.Replace(text)), func(c string) string { return fmt.Sprintf(`\u%04x`, []rune(c)[0]) }) +
		`"`
}

// newLine stands for a line break and the attribute's indentation.
const newLine = "\x00"

func expression(value any) string {
	switch v := value.(type) {
	case string:
		if v == "" {
			return ""
		}
		if strings.HasSuffix(v, "\n") && !strings.Contains(v, "EOT") && !strings.ContainsAny(v, "%") &&
			!strings.Contains(v, "${") && !control().MatchString(v) {
			return "<<EOT\n" + v + "EOT"
		}
		return quote(v)
	case time.Duration:
		return quote(v.String())
	case []string:
		if v == nil {
			return ""
		}
		quoted := make([]string, len(v))
		for i := range v {
			quoted[i] = quote(v[i])
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case map[string]string:
		if len(v) == 0 {
			return ""
		}
		var out strings.Builder
		for _, key := range seq.SortedKeys(v) {
			name := key
			if !identifier().MatchString(key) || key == "for" {
				name = quote(key)
			}
			out.WriteString(newLine + "  " + name + " = " + quote(v[key]))
		}
		return "{" + out.String() + newLine + "}"
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case bool, int, int32, int64, uint, uint16, uint32, uint64:
		return fmt.Sprint(v)
	}
	panic(fmt.Sprintf("convert: no attribute is a %T", value))
}

// Bytes returns the block's text.
func (b *Block) Bytes() []byte {
	var out bytes.Buffer
	b.write(&out, "")
	return out.Bytes()
}

func (b *Block) write(out *bytes.Buffer, indent string) {
	width := 0
	for _, a := range b.attributes {
		width = max(width, len(a.name))
	}
	if width == 0 && len(b.blocks) == 0 {
		out.WriteString(indent + b.head + " {}\n")
		return
	}
	out.WriteString(indent + b.head + " {\n")
	for _, a := range b.attributes {
		fmt.Fprintf(out, "%s  %-*s = %s\n", indent, width, a.name, strings.ReplaceAll(a.text, newLine, "\n  "+indent))
	}
	for i, child := range b.blocks {
		if i > 0 || width > 0 {
			out.WriteByte('\n')
		}
		child.write(out, indent+"  ")
	}
	out.WriteString(indent + "}\n")
}
