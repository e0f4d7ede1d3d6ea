// Package files has the commands that make files for steppe apply, export and seal, and what apply and plan do for a watched repository.
package files

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"path"
	"path/filepath"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/layout"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Export is "export".
var Export = &base.Command{
	Name: "export", Synopsis: "Write everything that was set up as files", Args: "DIR", MinArgs: 1, MaxArgs: 1,
	Long: `Writes the apps, databases, jobs, teams and settings that the token may read into a directory, with one folder for each namespace. ` +
		`With -namespace, it writes only that one. Secrets are sealed, and so is what looks like one in a command or a template. ` +
		`Files that were applied come back as they were written, if they still describe the cluster. Tokens, data and history are not exported.
A file that somebody has changed is never overwritten. The command names it, writes the others, and exits with 1.`,
	Example: "steppe export cluster/\nsteppe export -namespace shop shop/",
	New:     func() base.Runner { return &exporter{} },
}

type exporter struct{ json bool }

func (e *exporter) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&e.json, "json", false, "Print what became of each file, and the warnings, as JSON.")
}

func (e *exporter) Run(ctx context.Context, o *base.IO, args []string) error {
	namespace := cmp.Or(o.Client.Config().Namespace, model.AllNamespaces)
	set := layout.SetIn(args[0])
	exported, err := o.Client.Declared().Export(ctx, &api.Query{Namespace: namespace, Params: map[string]string{"set": path.Join(set.Namespace, set.Name)}})
	if err != nil {
		return err
	}
	checker := apply.NewChecker(o.Client)
	files, err := layout.Files(exported, layout.Cluster{
		Plan: func(c *api.Change) (*kinds.Result, error) {
			return o.Client.Declared().Plan(ctx, c, &api.Query{Namespace: model.DefaultNamespace})
		},
		Check: func(project kinds.Source, folder string) (apply.Project, error) {
			return checker.Check(ctx, project, folder)
		},
		HasProject: func(folder string) bool { return len(apply.ComposeFiles(filepath.Join(args[0], folder))) > 0 },
	})
	if err != nil {
		return err
	}
	report, err := layout.Write(args[0], files)
	if err != nil {
		return fmt.Errorf("writing into %s: %w", args[0], err)
	}
	if e.json {
		o.Answer(struct {
			layout.Report
			Warnings []string
		}{report, exported.Warnings})
	} else {
		printReport(o, args[0], report)
	}
	for _, text := range exported.Warnings {
		o.Say("Warning: %s", base.Clean(text))
	}
	if namespace != model.AllNamespaces {
		o.Say("This is only the namespace %s. For all: -namespace '*'", base.Clean(namespace))
	}
	if len(report.Kept) > 0 {
		return &base.Exit{Code: base.ExitError, Text: "Changed files are kept. See how they differ with steppe plan, or remove them and export again."}
	}
	return nil
}

func printReport(o *base.IO, dir string, report layout.Report) {
	list := func(word string, names []string, remark string) {
		for _, name := range names {
			o.Print("%-10s %s%s", word, base.Clean(filepath.Join(dir, name)), remark)
		}
	}
	list("written", report.Written, "")
	list("kept", report.Kept, ": it has been changed here")
	list("left", report.Left, ": this export does not have it, so remove it, or apply brings its objects back")
	if len(report.Unchanged) > 0 {
		o.Print("%-10s %s", "unchanged", english.Plural(len(report.Unchanged), "file", ""))
	}
}
