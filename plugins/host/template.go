package host

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/internal/seq"
)

// Limits of one string that holds ${...} or %{...}, and of an expression in a
// plugin's schema.
const (
	// maxTemplateBytes is far more than a config attribute needs. Longer texts belong in a template block.
	maxTemplateBytes = 256 << 10
	// maxTemplateParts limits the tokens on which parsing and evaluation recurse: brackets, operators and
	// interpolations. Each level takes about 8 KB of stack, and a stack overflow is fatal even with recover.
	maxTemplateParts = 2000
)

// tooComplex reports whether parsing tokens might recurse too deeply or produce a huge number.
func tooComplex(tokens hclsyntax.Tokens) bool {
	parts := 0
	for _, t := range tokens {
		if t.Type == hclsyntax.TokenNumberLit && !finite(string(t.Bytes)) {
			return true
		}
		switch t.Type {
		case hclsyntax.TokenStringLit, hclsyntax.TokenQuotedLit, hclsyntax.TokenIdent, hclsyntax.TokenNumberLit,
			hclsyntax.TokenTemplateSeqEnd, hclsyntax.TokenCQuote, hclsyntax.TokenComma, hclsyntax.TokenNewline:
		default:
			parts++
		}
	}
	return parts > maxTemplateParts
}

// finite reports whether text is a number that fits in a float64. HCL keeps larger ones exact, and would format
// them with up to 2^31 digits.
func finite(text string) bool {
	f, err := strconv.ParseFloat(text, 64)
	return err == nil && !math.IsInf(f, 0)
}

// parseExpression parses a small expression of a plugin's schema.
func parseExpression(kind, text string) (hclsyntax.Expression, error) {
	if len(text) > maxTemplateBytes {
		return nil, fmt.Errorf("a %s has more than %d bytes", kind, maxTemplateBytes)
	}
	tokens, diags := hclsyntax.LexExpression([]byte(text), kind, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, fmt.Errorf("%s %q: %w", kind, text, diags)
	}
	if tooComplex(tokens) {
		return nil, fmt.Errorf("a %s has more than %d parts", kind, maxTemplateParts)
	}
	expr, diags := hclsyntax.ParseExpression([]byte(text), kind, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, fmt.Errorf("%s %q: %w", kind, text, diags)
	}
	return expr, nil
}

// checkTemplates finds the values in v that are unsafe to evaluate: overlong strings, loops, whose cost is not
// bounded by their length, and numbers too large for a float.
func checkTemplates(path string, v any) []Problem {
	var out []Problem
	switch v := v.(type) {
	case string:
		if p := checkTemplate(v); p != "" {
			out = append(out, Problem{path, p})
		}
	case json.Number:
		if !finite(v.String()) {
			out = append(out, Problem{path, "the number is too large"})
		}
	case []any:
		for i, element := range v {
			out = append(out, checkTemplates(fmt.Sprintf("%s[%d]", path, i), element)...)
		}
	case map[string]any:
		for _, key := range seq.SortedKeys(v) {
			inner := strings.TrimPrefix(path+"."+key, ".")
			if p := checkTemplate(key); p != "" {
				out = append(out, Problem{inner, p})
			}
			out = append(out, checkTemplates(inner, v[key])...)
		}
	}
	return out
}

// mapTexts changes the strings of v in place.
func mapTexts(v any, change func(string) string) any {
	switch v := v.(type) {
	case string:
		return change(v)
	case []any:
		for i := range v {
			v[i] = mapTexts(v[i], change)
		}
	case map[string]any:
		for key := range v {
			v[key] = mapTexts(v[key], change)
		}
	}
	return v
}

// plainPercents escapes every %{, because only ${...} is interpolated on the node. An existing %%{ is kept, since
// registered jobs use it as the escape.
func plainPercents(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "%%{", "%{"), "%{", "%%{")
}

var quoting = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "$", `\u0024`, "%", `\u0025`)

// oneLine rewrites a multi-line literal as a single quoted string, to avoid the quadratic time that HCL takes to join the lines of a template.
func oneLine(text string) string {
	if strings.Count(text, "\n") < 1000 || strings.Contains(text, "${") || strings.Contains(text, "%{") {
		return text
	}
	return `${"` + quoting.Replace(text) + `"}`
}

// escapeAdvice explains how to pass a literal ${...} to the task. Parsing the job file removes one $, and the node
// removes another.
func escapeAdvice(inner string) string {
	return fmt.Sprintf("to pass ${%s} on as it is, write $$${%[1]s} in a job file, or $${%[1]s} in the API's JSON", inner)
}

func checkTemplate(text string) string {
	if !strings.Contains(text, "${") && !strings.Contains(text, "%{") {
		return ""
	}
	if len(text) > maxTemplateBytes {
		return fmt.Sprintf("a text with ${...} in it has at most %d bytes, this one %d; a template block takes longer ones", maxTemplateBytes, len(text))
	}
	tokens, _ := hclsyntax.LexTemplate([]byte(text), "template", hcl.InitialPos)
	if tooComplex(tokens) {
		return fmt.Sprintf("a text with ${...} in it has at most %d parts; a template block takes more", maxTemplateParts)
	}
	expr, diags := hclsyntax.ParseTemplate([]byte(text), "template", hcl.InitialPos)
	if diags.HasErrors() {
		return fmt.Sprintf("the node cannot read a ${...} in it (%s); %s", diags[0].Summary, escapeAdvice("..."))
	}
	loops := false
	hclsyntax.VisitAll(expr, func(n hclsyntax.Node) hcl.Diagnostics {
		switch n.(type) {
		case *hclsyntax.ForExpr, *hclsyntax.SplatExpr:
			loops = true
		}
		return nil
	})
	if loops {
		return "loops cannot be used in a ${...} that is evaluated on the node"
	}
	return ""
}
