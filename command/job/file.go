package job

import (
	"errors"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model"
)

// File lets commands in other packages read job files the way job run does.
type File struct{ options apply.FileOptions }

// Register registers -var and -var-file. It leaves -json free for the command's own use; JSON job files are
// detected automatically.
func (f *File) Register(fs *flag.FlagSet) {
	fs.Var((*base.Strings)(&f.options.Vars), "var", "A variable's `name=value` for job files; may be given many times.")
	fs.Var((*base.Strings)(&f.options.VarFiles), "var-file", "A `file` with name = value lines for job files; may be given many times, later ones win.")
	f.options.Strict = true
}

// Load reads and validates the job file at path.
func (f *File) Load(o *base.IO, path string) (*model.Job, error) {
	l, err := f.options.Load(session(o), path)
	if err != nil {
		return nil, err
	}
	if err := bare(l.Check(session(o))); err != nil {
		return nil, err
	}
	return l.Job, nil
}

func fileFlags(fs *flag.FlagSet, f *apply.FileOptions) {
	fs.Var((*base.Strings)(&f.Vars), "var",
		"A variable's `name=value`; may be given many times. It overrides -var-file, which overrides the environment (STEPPE_VAR_name).")
	fs.Var((*base.Strings)(&f.VarFiles), "var-file", "A `file` with name = value lines; may be given many times, later ones win.")
	fs.BoolVar(&f.JSON, "json", false, "The file is the API's JSON: a job, or {\"Job\": ...}. Without the option it is recognised too.")
	fs.BoolVar(&f.Strict, "hcl2-strict", true, "A value for a variable that the file does not declare is an error; =false makes it a warning.")
}

// session gives package apply access to the command's API client and to the user's terminal.
func session(o *base.IO) *apply.Session {
	return &apply.Session{
		Client: o.Client, Input: o.In, Log: o.Err,
		Note: func(text string) { o.Say("%s", base.Clean(text)) },
		Warn: func(text string) { warn(o, text) },
	}
}

// bare makes the errors of a job file print without a prefix, so that each line begins with its file position.
func bare(err error) error {
	if faults, ok := errors.AsType[apply.Faults](err); ok {
		return &base.Exit{Code: base.ExitError, Text: string(faults)}
	}
	return err
}
