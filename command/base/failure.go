package base

// This file gives the error of every command one shape in JSON.

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/steppe-project/steppe/model"
)

// codeFailed is the code of an error that has none of the API's, such as that of a task.
const codeFailed = "failed"

// jsonOutput is shared by the copies of an IO.
type jsonOutput struct {
	isWanted  bool
	isPrinted atomic.Bool
	answer    any
}

// Answer has an object printed as JSON when the command ends, with the fields of its error if it fails.
func (o *IO) Answer(object any) { o.json.answer = object }

// endOf returns the fields that say how a command has ended.
func endOf(exitCode int, err error) map[string]any {
	fields := map[string]any{"OK": exitCode == ExitOK, "ExitCode": exitCode}
	if exitCode == ExitOK {
		return fields
	}
	fields["Error"], fields["Code"] = cmp.Or(strings.TrimSpace(err.Error()), "the command has failed: see its standard error"), codeFailed
	if known, hasCode := errors.AsType[*model.Error](err); hasCode {
		fields["Code"] = known.Code
	}
	return fields
}

// conclude reports an error, also as JSON if that is wanted and no data has been printed. It returns the exit code.
func (c *Command) conclude(o *IO, err error) int {
	code, answer := c.report(o, err), o.json.answer
	isVerdict := c.Fault > ExitError && code != c.Fault // as with plan, which has found changes
	hasFailed := code != ExitOK && !isVerdict
	switch {
	case answer != nil && !hasFailed:
	case answer != nil:
		answer = withFields(answer, endOf(code, err))
	case hasFailed && code != ExitInterrupt && o.json.isWanted && !o.json.isPrinted.Load():
		answer = endOf(code, err)
	default:
		return code
	}
	return cmp.Or(code, c.report(o, o.PrintJSON(answer)))
}

// withFields adds those of an object to some fields.
func withFields(object any, fields map[string]any) map[string]any {
	var own map[string]json.RawMessage
	encoded, _ := json.Marshal(object) // without them, the error is still told
	_ = json.Unmarshal(encoded, &own)
	for name, value := range own {
		if fields[name] == nil {
			fields[name] = value
		}
	}
	return fields
}

// asksForJSON is for a command line that could not be parsed to its end.
func asksForJSON(fs *flag.FlagSet, args []string) bool {
	return slices.ContainsFunc(args, func(arg string) bool {
		name := strings.TrimSuffix(strings.TrimLeft(arg, "-"), "=true")
		return strings.HasPrefix(arg, "-") && (name == "json" || name == "json-output") && fs.Lookup(name) != nil
	})
}
