// Package access has the commands of access control: acl, login, logout and context.
package access

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// maxFile limits the size of an input file. The servers have tighter limits.
const maxFile = 1 << 20

// Commands returns the commands of this package.
func Commands() []*base.Command {
	return slices.Concat(policyCommands(), roleCommands(), tokenCommands(), methodCommands(),
		bindingCommands(), contextCommands(), []*base.Command{login, logout})
}

// action is the function that runs a command. It is a closure over the command's options.
type action func(ctx context.Context, o *base.IO, args []string) error

// runner is a command that is written as one function: it declares options and returns the action.
type runner struct {
	setup func(*flag.FlagSet) action
	run   action
}

func newRunner(setup func(*flag.FlagSet) action) func() base.Runner {
	return func() base.Runner { return &runner{setup: setup} }
}

// Flags implements base.Runner.
func (r *runner) Flags(fs *flag.FlagSet) { r.run = r.setup(fs) }

// Run implements base.Runner.
func (r *runner) Run(ctx context.Context, o *base.IO, args []string) error {
	err := r.run(ctx, o, args)
	if errtext.ACLDisabled.Begins(err) {
		return fmt.Errorf("%w: access control is off; steppe acl bootstrap -enable turns it on for good", err)
	}
	return err
}

func dataFlags(fs *flag.FlagSet) *base.DataOptions {
	data := new(base.DataOptions)
	data.DataFlags(fs)
	return data
}

func readText(o *base.IO, path string) (string, error) {
	return o.ReadText(path, maxFile)
}

// noun describes one kind of ACL object, and builds the subcommands that all kinds share.
type noun[T any] struct {
	name        acl.Noun
	about       string
	key, sample string // the key's name in usage lines, and a sample value for examples
	rows        func(api.ACL) api.ACLRows[T]
	// named, if set, looks up an object by a name other than its key.
	named func(api.ACL, context.Context, string, *api.Query) (*T, api.Meta, error)
	// fields are pairs of a label and a value. columns are the labels that a list shows.
	fields  func(*T) []string
	columns []string
	// more, if set, prints what does not fit into a field.
	more func(*base.IO, *T) error
	// options declares the options of create and update.
	options func(e *editor[T])
	// remove, if set, deletes an object, and returns what it leaves behind.
	remove func(api.ACL, context.Context, string) ([]acl.Remnant, error)
	// blank, if set, returns the initial object for -no-merge.
	blank func(*T) T
}

// editor collects the changes that the given options make to an object.
type editor[T any] struct {
	fs      *flag.FlagSet
	create  bool
	changes []func(context.Context, *base.IO, *T) error
}

// then adds a step that always runs.
func (e *editor[T]) then(change func(context.Context, *base.IO, *T) error) {
	e.changes = append(e.changes, change)
}

// on registers a change to the object that is applied only if the named option is given.
func (e *editor[T]) on(name string, change func(*T)) {
	e.then(func(_ context.Context, _ *base.IO, row *T) error {
		if base.Given(e.fs, name) {
			change(row)
		}
		return nil
	})
}

func (e *editor[T]) text(name, usage string, field func(*T) *string) {
	v := e.fs.String(name, "", usage)
	e.on(name, func(row *T) { *field(row) = *v })
}

func (e *editor[T]) many(name, usage string) *base.Strings {
	v := new(base.Strings)
	e.fs.Var(v, name, usage+" May be repeated.")
	return v
}

// command makes a command. args are its arguments, all required.
func (n noun[T]) command(verb, args, synopsis, example string, setup func(*flag.FlagSet) action) *base.Command {
	name := "acl " + string(n.name) + " " + verb
	count := len(strings.Fields(args))
	return &base.Command{
		Name: name, Synopsis: synopsis, Long: n.about, Args: args, MinArgs: count, MaxArgs: count,
		Example: strings.TrimSpace("steppe " + name + " " + example), New: newRunner(setup),
	}
}

// common returns the list, status and delete commands.
func (n noun[T]) common() []*base.Command {
	return []*base.Command{
		n.command("list", "", "List ACL "+n.name.Plural(), "", n.list(func(a api.ACL, ctx context.Context, q *api.Query) ([]*T, api.Meta, error) {
			return n.rows(a).List(ctx, q)
		})),
		n.command("status", n.key, "Show an ACL "+string(n.name), n.sample, n.info),
		n.command("delete", n.key, "Delete an ACL "+string(n.name), n.sample, n.delete),
	}
}

// editable adds create and update, each with an example of its options.
func (n noun[T]) editable(create, update string) []*base.Command {
	return append(n.common(),
		n.command("create", "", "Create an ACL "+string(n.name), create, n.edit(true)),
		n.command("update", n.key, "Change an ACL "+string(n.name), update+" "+n.sample, n.edit(false)))
}

func (n noun[T]) get(ctx context.Context, o *base.IO, key string) (*T, error) {
	if key == "" {
		return nil, errors.New(n.key + " is empty")
	}
	row, _, err := n.rows(o.Client.ACL()).Get(ctx, key, nil)
	if code := model.CodeOf(err); n.named != nil && (code == model.CodeNotFound || code == model.CodeDenied) {
		row, _, err = n.named(o.Client.ACL(), ctx, key, nil)
	}
	if model.CodeOf(err) == model.CodeNotFound { // do not echo the key: it may be a secret given by mistake
		err = fmt.Errorf("%w; steppe acl %s list shows each %s", err, n.name, n.key)
	}
	return row, err
}

func (n noun[T]) show(o *base.IO, data *base.DataOptions, row *T) error {
	if done, err := o.Data(*data, row); done {
		return err
	}
	o.Fields(n.fields(row)...)
	if n.more != nil {
		return n.more(o, row)
	}
	return nil
}

func (n noun[T]) list(fetch func(api.ACL, context.Context, *api.Query) ([]*T, api.Meta, error)) func(*flag.FlagSet) action {
	return func(fs *flag.FlagSet) action {
		data := dataFlags(fs)
		page := new(base.ListOptions)
		page.ListFlags(fs)
		return func(ctx context.Context, o *base.IO, _ []string) error {
			all, meta, err := fetch(o.Client.ACL(), ctx, page.Query())
			if err != nil {
				return err
			}
			defer o.More(meta)
			if done, err := o.Data(*data, all); done {
				return err
			}
			table := make([][]string, len(all))
			for i, row := range all {
				table[i] = make([]string, len(n.columns))
				for pair := range slices.Chunk(n.fields(row), 2) {
					if at := slices.Index(n.columns, pair[0]); at >= 0 {
						table[i][at] = pair[1]
					}
				}
			}
			o.TableOr("No "+n.name.Plural(), n.columns, table)
			return nil
		}
	}
}

func (n noun[T]) info(fs *flag.FlagSet) action {
	data := dataFlags(fs)
	if n.named != nil {
		fs.Bool("by-name", false, base.Unlisted)
	}
	return func(ctx context.Context, o *base.IO, args []string) error {
		row, err := n.get(ctx, o, args[0])
		if err != nil {
			return err
		}
		return n.show(o, data, row)
	}
}

func (n noun[T]) delete(*flag.FlagSet) action {
	return func(ctx context.Context, o *base.IO, args []string) error {
		row, err := n.get(ctx, o, args[0])
		if err != nil {
			return err
		}
		var remnants []acl.Remnant
		key := *acl.RowOf(row).Head().Key
		if n.remove != nil {
			remnants, err = n.remove(o.Client.ACL(), ctx, key)
		} else {
			err = n.rows(o.Client.ACL()).Delete(ctx, key)
		}
		if err != nil {
			return err
		}
		o.Say("ACL %s %s is deleted", n.name, base.Clean(args[0]))
		for _, r := range remnants {
			o.Say("%s", base.Clean(r.Text))
			o.Say("    %s", base.Clean(r.Command))
		}
		return nil
	}
}

func (n noun[T]) edit(create bool) func(*flag.FlagSet) action {
	return func(fs *flag.FlagSet) action {
		data := dataFlags(fs)
		e := &editor[T]{fs: fs, create: create}
		replace := false
		n.options(e)
		if !create && n.blank != nil {
			fs.BoolVar(&replace, "no-merge", false, "Clear what the options do not set.")
		}
		return func(ctx context.Context, o *base.IO, args []string) (err error) {
			row := new(T)
			if !create {
				if row, err = n.get(ctx, o, args[0]); err != nil {
					return err
				}
			}
			if replace {
				*row = n.blank(row)
			}
			for _, change := range e.changes {
				if err := change(ctx, o, row); err != nil {
					return err
				}
			}
			if row, err = n.rows(o.Client.ACL()).Put(ctx, row); err != nil {
				return err
			}
			return n.show(o, data, row)
		}
	}
}
