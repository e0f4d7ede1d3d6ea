package hclmeter

import (
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

func TestLongHeredocsAreDividedAndReadTheSame(t *testing.T) {
	const plain = "  10.0.0.1 some.host.example\n"
	for _, odd := range []string{
		plain, "  crlf line\r\n", "\n", "      \n", "     abcd\n", "  cost $abcd\n", "  a $${abc\n", "  a $${abc}\n", "  a %%{b} end\n",
		"  spaces   \n", "  café é\n",
		" less indented\n", "  trimmed end\n${~ 1} x\n", "  ${1 ~}   after it\n", "  %{ for x in [1, 2] }\n" + strings.Repeat(plain, 250) + "  %{~ endfor }\n",
	} {
		for _, opener := range []string{"<<E", "<<-E"} {
			// The odd line comes just where a divider is due.
			body := strings.Repeat(plain, linesPerPiece-1) + odd + strings.Repeat(plain, 3*linesPerPiece)
			src := []byte("a = " + opener + "\n" + body + "E\nb = 1\n")
			want, diags := hclsyntax.ParseConfig(src, "f", hcl.InitialPos)
			got, more := ParseConfig(src, "f", hcl.InitialPos)
			if diags.Extend(more).HasErrors() {
				t.Fatal(odd, diags, more)
			}
			for name, w := range want.Body.(*hclsyntax.Body).Attributes {
				g := got.Body.(*hclsyntax.Body).Attributes[name]
				gotValue, _ := g.Expr.Value(nil)
				wantValue, _ := w.Expr.Value(nil)
				if !gotValue.RawEquals(wantValue) || !reflect.DeepEqual(g.SrcRange, w.SrcRange) {
					t.Errorf("%s with %q: %s differs", opener, odd, name)
				}
			}
			text := hcl.UnwrapExpression(got.Body.(*hclsyntax.Body).Attributes["a"].Expr).(*hclsyntax.TemplateExpr)
			if len(text.Parts) < 5 {
				t.Errorf("%s with %q: %d parts", opener, odd, len(text.Parts))
			}
		}
	}
}
