package alloc

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// tailCount is the line count in Docker's syntax --tail 5. It is ambiguous, because -tail is also valid without a value, so the
// next word could instead be an allocation ID prefix or a task name.
type tailCount struct {
	word     string
	attached bool // as in --tail=5
	dashes   bool // the option was written with two dashes
}

// Rewrite implements base.Rewriter.
func (l *logs) Rewrite(args []string) []string {
	args = slices.Clone(args)
	for i, arg := range args {
		name, word, attached := strings.Cut(arg, "=")
		if arg == "--" {
			break
		}
		if name != "-tail" && name != "--tail" || arg == "-tail=0" || arg == "-tail=1" { // -tail=0 and -tail=1 mean false and true, not line counts
			continue
		}
		if !attached && i+1 < len(args) {
			word = args[i+1]
		}
		if _, err := strconv.ParseUint(word, 10, 63); err == nil || word == "all" || attached && word == "-1" {
			l.count = tailCount{word, attached, name == "--tail"}
			args[i] = name
		}
	}
	return args
}

// takeCount applies the number after -tail, and returns the other arguments.
func (l *logs) takeCount(ctx context.Context, o *base.IO, args []string) ([]string, error) {
	at := slices.Index(args, l.count.word)
	separate := l.count.word != "" && !l.count.attached && at >= 0 && !l.countIsName(ctx, o, args)
	if separate {
		args = slices.Delete(args, at, at+1)
	}
	switch {
	case len(args) > 2:
		return nil, model.Errorf(model.CodeInvalid, "Too many arguments: alloc logs takes JOB|ALLOC [TASK], not %q", args)
	case !separate && !l.count.attached:
		return args, nil
	case l.lines != 0 || l.bytes != 0:
		return nil, model.Errorf(model.CodeInvalid, "-tail with a number excludes -n and -c")
	}
	lines, err := strconv.ParseInt(l.count.word, 10, 64)
	if err == nil && lines == 0 {
		l.since = "0s"
	}
	l.tail.tail, l.lines = false, max(lines, 0)
	return args, nil
}

// countIsName reports whether the word after -tail is the name of an allocation, job or task, rather than a line count.
func (l *logs) countIsName(ctx context.Context, o *base.IO, args []string) bool {
	// After --tail (two dashes), a short number is a line count, even if an allocation's ID happens to begin with it.
	const shortestID = 4
	switch {
	case len(args) != 2:
		return len(args) == 1
	case l.lines != 0 || l.bytes != 0:
		return true
	case l.count.dashes && len(l.count.word) < shortestID && l.count.word != "all":
		return false
	}
	a, job, err := allocOrJob(ctx, o, args[0], l.job)
	if a != nil {
		job = a.Job
	}
	return err == nil && base.CheckNames(job, nil, args[1:]) == nil
}
