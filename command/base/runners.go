package base

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/api"
)

// verb is a Runner made of functions; flags may be nil.
type verb struct {
	flags func(*flag.FlagSet)
	run   func(context.Context, *IO, []string) error
}

// Flags implements Runner.
func (v verb) Flags(fs *flag.FlagSet) {
	if v.flags != nil {
		v.flags(fs)
	}
}

// Run implements Runner.
func (v verb) Run(ctx context.Context, o *IO, args []string) error { return v.run(ctx, o, args) }

// Plain returns the Command.New of a command that has no options of its own.
func Plain(run func(context.Context, *IO, []string) error) func() Runner {
	return func() Runner { return verb{run: run} }
}

// WithData returns the Command.New of a command whose only options are -json, -t and -verbose.
func WithData(run func(context.Context, *IO, []string, DataOptions) error) func() Runner {
	return func() Runner {
		var data DataOptions
		return verb{data.DataFlags, func(ctx context.Context, o *IO, args []string) error { return run(ctx, o, args, data) }}
	}
}

// WithCheck is like WithData for a command that shows a state, and adds the option -check. See IO.NoteTrouble.
func WithCheck(run func(context.Context, *IO, []string, DataOptions) error) func() Runner {
	return func() Runner {
		var data DataOptions
		var check bool
		flags := func(fs *flag.FlagSet) {
			data.DataFlags(fs)
			fs.BoolVar(&check, "check", false, "Exit with 1 if something needs attention, as for a monitor.")
		}
		return verb{flags, func(ctx context.Context, o *IO, args []string) error {
			if err := run(ctx, o, args, data); err != nil || !check || o.trouble == "" {
				return err
			}
			return &Exit{Code: ExitError, Text: "Not ok: " + Clean(o.trouble)}
		}}
	}
}

// NoteTrouble makes a command fail if -check was given. An empty text does nothing.
func (o *IO) NoteTrouble(text string) {
	if o.trouble == "" {
		o.trouble = text
	}
}

// ShowCluster returns the Command.New of a command that reads one value from the cluster. It prints the value as
// data if -json or -t is given, and otherwise with show.
func ShowCluster[T any](read func(api.Cluster, context.Context) (T, error), show func(o *IO, value T, verbose bool)) func() Runner {
	return WithData(func(ctx context.Context, o *IO, _ []string, data DataOptions) error {
		value, err := read(o.Client.Cluster(), ctx)
		if err != nil {
			return err
		}
		done, err := o.Data(data, value)
		if !done {
			show(o, value, data.Verbose)
		}
		return err
	})
}

// WithPages returns the Command.New of a list that has the options of WithData, and those for filters and pages.
func WithPages(run func(context.Context, *IO, []string, DataOptions, ListOptions) error) func() Runner {
	return func() Runner {
		var data DataOptions
		var page ListOptions
		flags := func(fs *flag.FlagSet) {
			data.DataFlags(fs)
			page.ListFlags(fs)
		}
		return verb{flags, func(ctx context.Context, o *IO, args []string) error { return run(ctx, o, args, data, page) }}
	}
}
