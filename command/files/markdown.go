package files

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
)

// PlanAs has the leader plan a directory as a watch would apply it.
func PlanAs(ctx context.Context, o *base.IO, watch string, args []string) (*api.ApplyResult, error) {
	if info, err := os.Stat(args[0]); len(args) > 1 || err != nil || !info.IsDir() {
		return nil, model.Errorf(model.CodeInvalid, "-as needs one directory: that of the watch's -path in a checkout")
	}
	root, err := os.OpenRoot(args[0])
	if err != nil {
		return nil, err
	}
	defer root.Close()
	files, err := upload.Collect(root.FS(), ".")
	if err != nil {
		return nil, err
	}
	return o.Client.Git().Plan(ctx, watch, files)
}

// maxMarkdown leaves room in the 65,536 characters that GitHub takes for a comment.
const maxMarkdown = 60_000

var signs = map[string]string{"create": "+", "start": "+", "remove": "-", "update": "!", "differs": "#"}

// Differs reports whether a plan has found the cluster unlike its files.
func Differs(r *api.ApplyResult) bool {
	return slices.ContainsFunc(r.Steps, func(step api.ApplyStep) bool { return signs[step.Verb] != "" })
}

// Markdown returns a plan as a comment for a merge request. All that users have written is within code blocks.
func Markdown(o *base.IO, r *api.ApplyResult) string {
	var out strings.Builder
	out.WriteString("### " + headline(r) + "\n")
	section := func(title, language string, lines []string) {
		if len(lines) > 0 {
			out.WriteString(title + "\n" + fenced(language, lines, (maxMarkdown-out.Len())*2/3))
		}
	}
	section("", "text", seq.Map(r.Problems, api.FileMessage.String))
	if r.Held != "" {
		section("\n**Once it is merged, it waits for a person**, because\n", "text", []string{r.Held})
	}
	var steps []string
	for _, step := range r.Steps {
		steps = append(steps, stepLines(step)...)
	}
	section("", "diff", steps)
	section("\nWhat follows:\n", "text", EffectLines(o, r.Effects))
	section("\nWarnings:\n", "text", seq.Map(r.Warnings, api.FileMessage.String))
	return out.String()
}

func headline(r *api.ApplyResult) string {
	if len(r.Problems) > 0 {
		return "These files are refused"
	}
	counts := map[string]int{}
	for _, step := range r.Steps {
		counts[step.Verb]++
	}
	var parts []string
	for _, verb := range []string{"create", "update", "start", "remove"} {
		if counts[verb] > 0 {
			parts = append(parts, fmt.Sprintf("%d to %s", counts[verb], verb))
		}
	}
	return "Plan: " + cmp.Or(strings.Join(parts, ", "), "nothing to change")
}

func stepLines(step api.ApplyStep) []string {
	if signs[step.Verb] == "" && step.Note == "" {
		return nil
	}
	lines := []string{strings.TrimSuffix(fmt.Sprintf("%s %s %s: %s", cmp.Or(signs[step.Verb], "#"), step.Verb, step.Object(), step.Note), ": ")}
	for line := range strings.Lines(step.Keys) {
		lines = append(lines, "      "+strings.TrimSpace(line))
	}
	cmp.Or(step.Job, &jobdiff.Job{}).EachField(func(f *jobdiff.Field) {
		if f.Type != jobdiff.None {
			lines = append(lines, "      "+kinds.Field{Path: f.Name, Old: f.Old, New: f.New}.String())
		}
	})
	return lines
}

// fenced returns a code block of at most about so many bytes. No line can end it, since each is cleaned of line breaks, and none begins
// with a fence.
func fenced(language string, lines []string, limit int) string {
	const longestLine = 500
	text := "```" + language + "\n"
	for i, line := range lines {
		if len(text) > limit {
			text += fmt.Sprintf("... and %d more lines\n", len(lines)-i)
			break
		}
		text += strings.ReplaceAll(alert.Line(line, longestLine), "```", "` ` `") + "\n"
	}
	return text + "```\n"
}
