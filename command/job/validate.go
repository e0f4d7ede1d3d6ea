package job

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model/rules"
)

// Validate is "job validate".
var Validate = &base.Command{
	Name: "job validate", Synopsis: "Check a job file", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "Reads a job file (- is standard input) and reports every error with its line and column, including errors in the settings of built-in drivers. " +
		"It also warns about things that are valid but probably unintended, such as a duration without a unit. No agent is needed.",
	Example: "steppe job validate web.hcl", Offline: true,
	New: func() base.Runner { return &validate{} },
}

type validate struct{ file apply.FileOptions }

func (v *validate) Flags(fs *flag.FlagSet) { fileFlags(fs, &v.file) }

func (v *validate) Run(ctx context.Context, o *base.IO, args []string) error {
	if apply.IsBundle(&o.In, args[0]) {
		b, err := apply.ConvertFiles(ctx, session(o), apply.Options{Files: v.file}, args)
		if err == nil {
			err = report(o, b, false)
		}
		if err == nil {
			o.Print("Job validation successful")
		}
		return err
	}
	l, err := v.file.Load(session(o), args[0])
	if err != nil {
		return err
	}
	if err := bare(l.Check(session(o))); err != nil {
		return err
	}
	l.Caution(session(o), rules.Cautions(l.Job))
	o.Print("Job validation successful")
	return nil
}
