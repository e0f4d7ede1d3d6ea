// Package outcome tells how a release has ended, in the same words on the command line and in the log of a deploy from git.
package outcome

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	lastLines = 5
	// tailBytes is how much of a failed task's output is read to find its last lines, and tailTime is the timeout for that read.
	tailBytes = 4 << 10
	tailTime  = 2 * time.Second
)

// Watched is said of a release that has gone live, and is watched.
const Watched = "It is watched for a minute, and taken back if it crashes or its server errors jump."

// Explain returns the lines that follow the failure of a release: the last output, what serves now, and where to look. The caller
// has to clean them for a terminal.
func Explain(ctx context.Context, client *api.Client, r *apps.Release) []string {
	lines := slices.Concat(Output(ctx, client, r), r.Aftermath(), Files(ctx, client, r))
	if r.FailedAlloc != "" {
		id := hint.InNamespace(r.Namespace, fmt.Sprintf("%.8s", r.FailedAlloc))
		lines = append(lines, fmt.Sprintf("Look at: steppe alloc status %s; steppe logs %[1]s", id))
	}
	return lines
}

// Output returns the last lines of the task that has failed a release, marked as a quotation.
func Output(ctx context.Context, client *api.Client, r *apps.Release) (lines []string) {
	if r.FailedTask == "" {
		return nil
	}
	for _, stderr := range []bool{false, true} {
		for _, line := range LastLines(ctx, client, r.FailedAlloc, r.FailedTask, stderr) {
			lines = append(lines, "  | "+line)
		}
	}
	return lines
}

// LastLines returns the last lines of a task's stdout or stderr. It ignores errors, since the task's failure has been
// reported already.
func LastLines(ctx context.Context, client *api.Client, alloc, task string, stderr bool) []string {
	ctx, cancel := context.WithTimeout(ctx, tailTime)
	defer cancel()
	r, err := client.Allocations().Logs(ctx, alloc, api.Logs{Task: task, Stderr: stderr, FromEnd: true, Offset: tailBytes})
	if err != nil {
		return nil
	}
	defer r.Close()
	text, err := io.ReadAll(io.LimitReader(r, tailBytes))
	if err != nil {
		return nil
	}
	return ending(string(text))
}

var errorLine = lazy.Regexp(`^[\w.]*(Error|Exception|\.exceptions\.\w+)( \[\w+\])?: `)

// ending returns the last lines of an output, after its last error if a stack or a server's own messages have pushed that out.
func ending(text string) []string {
	lines := slices.Compact(strings.Split(strings.TrimRight(text, "\n"), "\n"))
	if len(lines) == 1 && lines[0] == "" {
		return nil
	}
	cut := max(0, len(lines)-lastLines)
	if causes := seq.Select(lines[:cut], errorLine().MatchString); len(causes) > 0 && !slices.ContainsFunc(lines[cut:], errorLine().MatchString) {
		return append([]string{causes[len(causes)-1], "..."}, lines[cut:]...)
	}
	return lines[cut:]
}
