package jobspec

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// The functions below estimate the size of an HCL function's result before it is computed, so that oversized results can be
// refused. They use floats, which do not overflow.

// Limits of single functions.
const (
	maxBcryptCost = 12 // a quarter of a second
	maxYAMLBytes  = 1 << 20
	maxAliases    = 20 // for YAML that cannot be measured; each alias can double the size
)

func textWithinLimit(bytes float64) error {
	if bytes > hclmeter.MaxTextBytes {
		return fmt.Errorf("the result would be too large: the limit is %d MiB of text", hclmeter.MaxTextBytes>>20)
	}
	return nil
}

func elementsWithinLimit(count float64) error {
	if count > hclmeter.MaxElements {
		return fmt.Errorf("the result would be too large: the limit is %d elements", hclmeter.MaxElements)
	}
	return nil
}

// text returns the content of a value that is a known string, and "" for any other value.
func text(v cty.Value) string {
	if v.Type() != cty.String || v.IsNull() || !v.IsKnown() {
		return ""
	}
	return v.AsString()
}

func textSize(v cty.Value) float64 { return float64(len(text(v))) }

// length returns the number of elements of a known collection, else 0.
func length(v cty.Value) float64 {
	if v.IsNull() || !v.IsKnown() || !v.CanIterateElements() {
		return 0
	}
	return float64(v.LengthInt())
}

func number(v cty.Value) float64 {
	if v.Type() != cty.Number || v.IsNull() || !v.IsKnown() {
		return 0
	}
	f, _ := v.AsBigFloat().Float64()
	return f
}

func checkBcrypt(args []cty.Value) error {
	if len(args) > 1 && number(args[1]) > maxBcryptCost {
		return fmt.Errorf("a cost above %d takes too long", maxBcryptCost)
	}
	return nil
}

// printedSize estimates the length of a value when it is formatted as text.
func printedSize(v cty.Value) float64 {
	size := hclmeter.SizeOf(v)
	return float64(size.TextBytes + 8*(1+size.Elements))
}

// formatVerb matches a format verb, capturing its width, precision, argument index and letter. Like the other
// patterns here it is compiled lazily, because most processes parse no jobs.
var formatVerb = lazy.Regexp(`%[-+# 0]*([0-9]*)(?:\.([0-9]*))?(?:\[([0-9]+)\])?([a-zA-Z%])`)

// formattedSize estimates the length of the text that a format string produces. sizes holds the printed size of each argument,
// and values the values that each argument can take.
func formattedSize(format string, sizes []float64, values [][]cty.Value) (float64, error) {
	if err := elementsWithinLimit(float64(strings.Count(format, "%"))); err != nil {
		return 0, err
	}
	total := float64(len(format))
	next := 0
	numeric := map[int]bool{}
	for _, verb := range formatVerb().FindAllStringSubmatch(format, -1) {
		if verb[4] == "%" {
			continue
		}
		width, _ := strconv.ParseFloat(verb[1], 64) // 0 when absent
		precision, _ := strconv.ParseFloat(verb[2], 64)
		total += width + precision
		if index, err := strconv.Atoi(verb[3]); err == nil {
			next = index - 1
		}
		if next >= 0 && next < len(sizes) {
			total += sizes[next]
			numeric[next] = numeric[next] || strings.Contains("bdoxXeEfgG", verb[4])
		}
		next++
	}
	for i, isNumber := range numeric {
		if isNumber && slices.ContainsFunc(values[i], hclmeter.TextOutOfRange) {
			return 0, hclmeter.ErrOutOfRange
		}
	}
	return total, nil
}

func checkFormat(args []cty.Value) error {
	var sizes []float64
	var values [][]cty.Value
	for _, arg := range args[1:] {
		sizes = append(sizes, printedSize(arg))
		values = append(values, []cty.Value{arg})
	}
	size, err := formattedSize(text(args[0]), sizes, values)
	if err != nil {
		return err
	}
	return textWithinLimit(size)
}

// checkFormatList estimates formatlist's result size from the average element size of each list.
func checkFormatList(args []cty.Value) error {
	rows := 1.0
	var sizes []float64
	var values [][]cty.Value
	for _, arg := range args[1:] {
		count := length(arg)
		if count == 0 || arg.Type().IsMapType() || arg.Type().IsObjectType() {
			sizes = append(sizes, printedSize(arg))
			values = append(values, []cty.Value{arg})
			continue
		}
		rows = max(rows, count)
		sizes = append(sizes, printedSize(arg)/count)
		values = append(values, arg.AsValueSlice())
	}
	size, err := formattedSize(text(args[0]), sizes, values)
	if err != nil {
		return err
	}
	return textWithinLimit(rows * size)
}

func checkIndent(args []cty.Value) error {
	return textWithinLimit(number(args[0]) * float64(1+strings.Count(text(args[1]), "\n")))
}

func checkJoin(args []cty.Value) error {
	count := 0.0
	for _, list := range args[1:] {
		count += length(list)
	}
	return textWithinLimit(count * textSize(args[0]))
}

func checkSplit(args []cty.Value) error {
	return elementsWithinLimit(float64(strings.Count(text(args[1]), text(args[0]))))
}

func checkCSV(args []cty.Value) error {
	table := text(args[0])
	return elementsWithinLimit(float64(strings.Count(table, ",") + 2*strings.Count(table, "\n")))
}

func checkReplace(args []cty.Value) error {
	return textWithinLimit(float64(strings.Count(text(args[0]), text(args[1]))) * textSize(args[2]))
}

// checkRegexReplace estimates the size of a regex replacement's result. It counts the actual matches only if the worst case, a
// match at every byte, would be too large.
func checkRegexReplace(args []cty.Value) error {
	if _, err := model.PatternSize(text(args[1])); err != nil {
		return err
	}
	subject := text(args[0])
	replacement := text(args[2])
	if textWithinLimit(float64(1+len(subject))*float64(len(replacement))) == nil {
		return nil
	}
	pattern, err := regexp.Compile(text(args[1]))
	if err != nil {
		return nil // the function itself reports the bad pattern
	}
	references := strings.Count(replacement, "$") // each $ reference expands to at most the length of the match
	size := 0.0
	pattern.ReplaceAllStringFunc(subject, func(match string) string {
		size += float64(len(replacement)) + float64(references)*float64(len(match))
		return ""
	})
	return textWithinLimit(size)
}

// checkSetProduct estimates the size of setproduct's result. Each element of an argument counts once for every combination that contains it.
func checkSetProduct(args []cty.Value) error {
	rows := 1.0
	perRow := 1.0
	for _, arg := range args {
		rows *= length(arg)
		perRow += float64(hclmeter.SizeOf(arg).Elements) / max(1, length(arg))
	}
	return elementsWithinLimit(rows * perRow)
}

// checkFile rejects files that are too large, and devices such as /dev/zero, which have no end.
func checkFile(baseDir string) func([]cty.Value) error {
	return func(args []cty.Value) error {
		path := pathFrom(baseDir, text(args[0]))
		info, err := os.Stat(path)
		switch {
		case err != nil || path == os.DevNull || path == "/dev/stdin":
			return nil // the function itself reports a missing file
		case info.Mode()&fs.ModeDevice != 0:
			return fmt.Errorf("%s is a device, not a file", path)
		case info.Size() > hclmeter.MaxTextBytes:
			return fmt.Errorf("%s is too large: the limit is %d MiB; download it with an artifact block", path, hclmeter.MaxTextBytes>>20)
		}
		return nil
	}
}

func pathFrom(baseDir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(baseDir, path)
}

// confined keeps a function whose first argument is a path within the directory of a confined process.
func confined(f function.Function, baseDir string) function.Function {
	return hclmeter.Guard(f, func(args []cty.Value) error {
		if strings.HasPrefix(text(args[0]), "~") {
			return fmt.Errorf("%s: %w", text(args[0]), confine.ErrOutside)
		}
		path := pathFrom(baseDir, text(args[0]))
		if err := confine.Check(path); err != nil || len(args) == 1 {
			return err
		}
		if err := confine.Check(filepath.Join(path, text(args[1]))); err != nil { // the pattern of fileset
			return err
		}
		found, err := f.Call(args)
		isOutside := func(name cty.Value) bool { return confine.Check(filepath.Join(path, text(name))) != nil }
		if err == nil && found.IsKnown() && slices.ContainsFunc(found.AsValueSlice(), isOutside) {
			return fmt.Errorf("a file that matches cannot be read: %w", confine.ErrOutside)
		}
		return err
	})
}

func checkJSON(args []cty.Value) error {
	data := []byte(text(args[0]))
	if _, deep := model.TooDeep(data); deep {
		return fmt.Errorf("the JSON nests deeper than %d levels", model.MaxNesting)
	}
	return elementsWithinLimit(float64(model.CountJSON(data).Values))
}

var (
	yamlAlias    = lazy.Regexp(`(?:^|[\s,\[{:])\*[^\s,\]}]`)
	yamlCompound = lazy.Regexp(fmt.Sprintf(`(?:[-?:][ \t]+){%d}`, model.MaxNesting))
)

func checkYAML(args []cty.Value) error {
	text := text(args[0])
	if len(text) > maxYAMLBytes {
		return fmt.Errorf("the YAML is too large: the limit is %d MiB", maxYAMLBytes>>20)
	}
	depth, deepest := 0, 0
	for i := range len(text) {
		switch text[i] {
		case '[', '{':
			depth++
			deepest = max(deepest, depth)
		case ']', '}':
			depth = max(0, depth-1)
		}
	}
	if deepest > model.MaxNesting || yamlCompound().MatchString(text) {
		return fmt.Errorf("the YAML nests deeper than %d levels", model.MaxNesting)
	}
	return checkAliases(text)
}

// checkAliases checks the size that a YAML text has once its aliases are expanded.
func checkAliases(text string) error {
	aliases := len(yamlAlias().FindAllStringIndex(text, maxAliases+1))
	if aliases == 0 {
		return nil
	}
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		if aliases > maxAliases {
			return err
		}
		return nil // the function uses another parser, which reports any error
	}
	return measureYAML(&doc, 0, &hclmeter.Size{})
}

func measureYAML(n *yaml.Node, depth int, size *hclmeter.Size) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	size.Elements++
	size.TextBytes += len(n.Value)
	switch {
	case depth > model.MaxNesting:
		return fmt.Errorf("with its aliases written out the YAML nests deeper than %d levels", model.MaxNesting)
	case size.Elements > 2*hclmeter.MaxElements: // twice the limit, because this count includes map keys
		return fmt.Errorf("with its aliases written out the YAML has more than %d elements", hclmeter.MaxElements)
	case size.TextBytes > hclmeter.MaxTextBytes:
		return fmt.Errorf("with its aliases written out the YAML has more than %d MiB of text", hclmeter.MaxTextBytes>>20)
	}
	for _, child := range n.Content {
		if err := measureYAML(child, depth+1, size); err != nil {
			return err
		}
	}
	return nil
}
