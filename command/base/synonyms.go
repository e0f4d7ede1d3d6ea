package base

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"strings"
)

// sameAs is the prefix of the usage string of an option that is an alias of another. Help omits such aliases, but the manual lists them.
const sameAs = "The same as -"

// synonyms maps, for each command, the option names of Docker and kubectl to Steppe's names for the same options.
var synonyms = map[string]map[string]string{
	"run":           {"env": "e", "volume": "v", "publish": "p", "user": "u", "workdir": "w", "net": "network", "replicas": "count"},
	"ps":            {"all": "a", "quiet": "q", "no-trunc": "verbose"},
	"alloc logs":    {"follow": "f", "t": "timestamps", "container": "task"},
	"alloc fs":      {"follow": "f"},
	"alloc exec":    {"interactive": "i", "tty": "t", "container": "task"},
	"alloc signal":  {"signal": "s"},
	"build":         {"tag": "t", "file": "f", "m": "memory", "platform": "arch"},
	"apply":         {"remove-orphans": "prune"},
	"node list":     {"q": "quiet"},
	"image delete":  {"f": "force"},
	"volume delete": {"f": "force"},
}

// clearerNames maps, for each command, options whose names mean something else in other commands to the names that its help shows.
var clearerNames = map[string]map[string]string{
	"run":        {"m": "memory"},
	"node drain": {"m": "reason"},
}

func (c *Command) synonymFlags(fs *flag.FlagSet) {
	for name, clearer := range clearerNames[cmp.Or(c.Alias, c.Name)] {
		f := fs.Lookup(name)
		fs.Var(synonym{fs, name}, clearer, f.Usage)
		f.Usage = sameAs + clearer + "."
	}
	for other, name := range synonyms[cmp.Or(c.Alias, c.Name)] {
		fs.Var(fs.Lookup(name).Value, other, sameAs+name+".")
	}
	// Every command gets these aliases, unless it uses the name for another option.
	for other, name := range map[string]string{"d": "detach", "y": "yes", "n": "namespace"} {
		if fs.Lookup(name) != nil && fs.Lookup(other) == nil {
			fs.Var(synonym{fs, name}, other, Unlisted)
		}
	}
	for _, other := range []string{"o", "format"} {
		if fs.Lookup("json") != nil && fs.Lookup(other) == nil {
			fs.Func(other, Unlisted, func(format string) error { return setFormat(fs, format) })
		}
	}
}

// synonym is an alias of an option. Setting it sets the original option, so that Given reports the original as given.
type synonym struct {
	fs   *flag.FlagSet
	name string
}

func (s synonym) String() string         { return "" }
func (s synonym) Set(value string) error { return s.fs.Set(s.name, value) }
func (s synonym) IsBoolFlag() bool       { return isBool(s.fs.Lookup(s.name)) }

func isBool(f *flag.Flag) bool {
	b, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

func setFormat(fs *flag.FlagSet, format string) error {
	switch {
	case format != "json":
		return errors.New("the only format is json; lists also take a Go template with -t")
	case fs.Lookup("json-output") != nil:
		return fs.Set("json-output", "true")
	}
	return fs.Set("json", "true")
}

// A Rewriter is a Runner that accepts a form of an option which package flag cannot parse.
type Rewriter interface {
	// Rewrite returns the command line to parse in place of args.
	Rewrite(args []string) []string
}

// Without returns the Command.New of a variant of c that lacks the listed options. An option listed as name=value is fixed to that value.
func (c *Command) Without(options ...string) func() Runner {
	return func() Runner {
		r := c.New()
		all := flag.NewFlagSet(c.Name, flag.ContinueOnError)
		r.Flags(all)
		lacks := map[string]bool{}
		var err error
		for _, option := range options {
			name, value, fixed := strings.Cut(option, "=")
			lacks[name] = true
			if fixed {
				err = errors.Join(err, all.Set(name, value))
			}
		}
		flags := func(fs *flag.FlagSet) {
			all.VisitAll(func(f *flag.Flag) {
				if !lacks[f.Name] {
					fs.Var(f.Value, f.Name, f.Usage)
				}
			})
		}
		return verb{flags, func(ctx context.Context, o *IO, args []string) error {
			if err != nil {
				return err
			}
			return r.Run(ctx, o, args)
		}}
	}
}

func isSynonym(f *flag.Flag) bool { return strings.HasPrefix(f.Usage, sameAs) }
