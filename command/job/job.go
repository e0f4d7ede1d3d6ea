// Package job implements the job commands, with run, apply and convert. Package engine/apply reads their files.
package job

import (
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
)

// following holds the options of commands that cause an evaluation and then show its progress.
type following struct {
	detach, verbose bool
	container       bool // the job is the first run of an image
}

func (f *following) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&f.detach, "detach", false, "Return at once with the evaluation's id.")
	fs.BoolVar(&f.verbose, "verbose", false, "Print whole ids.")
}

// end follows the registered job or, with -detach, prints its evaluation's id.
func (f *following) end(ctx context.Context, o *base.IO, out *api.Registered, jobID, namespace string) error {
	o.JobResult(jobID, namespace, out.EvalID)
	if out.EvalID == "" {
		o.Say("Job %q is registered; there is nothing to place now.", base.Clean(jobID))
		return nil
	}
	if f.detach {
		o.Print("Evaluation ID: %s", out.EvalID)
		return nil
	}
	if f.container {
		return follow.Container(ctx, o, jobID, namespace, out.EvalID, f.verbose)
	}
	return follow.Job(ctx, o, jobID, namespace, out.EvalID, f.verbose)
}

// warn prints the warnings of a response, which may span several lines.
func warn(o *base.IO, text string) {
	if text = strings.TrimSpace(text); text == "" {
		return
	}
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		lines[i] = base.Clean(l)
	}
	o.Say("%s %s", o.Paint(base.Yellow, "Warning:"), strings.Join(lines, "\n"))
}
