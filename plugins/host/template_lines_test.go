package host

import (
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

func TestOneLineKeepsTheText(t *testing.T) {
	text := strings.Repeat("a \"b\" \\n $$ $x 100% {ü}\t\x1b\r\n", 1000)
	line := oneLine(text)
	expr, diags := hclsyntax.ParseTemplate([]byte(line), "", hcl.InitialPos)
	if diags.HasErrors() || strings.Contains(line, "\n") {
		t.Fatal("not one line:", diags)
	}
	if v, diags := expr.Value(nil); diags.HasErrors() || v.AsString() != text {
		t.Error("the text has changed:", diags)
	}
}
