package base

import (
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/tenantspec"
)

// Endpoint is the API of one kind of resource.
type Endpoint[T any] interface {
	List(ctx context.Context, q *api.Query) ([]*T, api.Meta, error)
	Get(ctx context.Context, name string, q *api.Query) (*T, api.Meta, error)
	Apply(ctx context.Context, item *T) error
	Delete(ctx context.Context, name string) error
}

// Resource describes a kind of named object that is defined in a file. Its methods build the Runners for
// Command.New.
type Resource[T any] struct {
	Noun  string // as the commands spell it: "node pool"
	API   func(*api.Client) Endpoint[T]
	Parse func(file string, src []byte) (*T, error)
	Name  func(*T) string
	// Stored, if set, is called after a resource was applied.
	Stored func(context.Context, *IO, *T)
	// Replaced, if set, is called after that if the resource existed before.
	Replaced func(ctx context.Context, o *IO, before, after *T)

	// Columns and Row make the table of List. Paged adds -filter and the flags for pages.
	Columns []string
	Row     func(*T) []string
	Paged   bool
	// Empty, if set, is the message that is printed instead of a table without rows.
	Empty string
}

// Apply returns the command that creates or changes a resource from a file.
func (r Resource[T]) Apply() Runner {
	return verb{run: func(ctx context.Context, o *IO, args []string) error {
		src, err := o.ReadFile(args[0], tenantspec.MaxFileBytes)
		if err != nil {
			return err
		}
		item, err := r.Parse(args[0], src)
		if err != nil {
			return err
		}
		return r.Store(ctx, o, item)
	}}
}

// Store sends a resource to the servers and prints a confirmation.
func (r Resource[T]) Store(ctx context.Context, o *IO, item *T) error {
	var before *T
	if r.Replaced != nil {
		if now, _, err := r.API(o.Client).Get(ctx, r.Name(item), nil); err == nil { // Apply reports any trouble
			before = now
		}
	}
	if err := r.API(o.Client).Apply(ctx, item); err != nil {
		return err
	}
	o.Result("Applied", item)
	o.Say("%s %s is applied", r.title(), Clean(r.Name(item)))
	if r.Stored != nil {
		r.Stored(ctx, o, item)
	}
	if before != nil {
		r.Replaced(ctx, o, before, item)
	}
	return nil
}

func (r Resource[T]) title() string { return strings.ToUpper(r.Noun[:1]) + r.Noun[1:] }

// Delete returns the command that deletes a resource by name.
func (r Resource[T]) Delete() Runner {
	return verb{run: func(ctx context.Context, o *IO, args []string) error {
		if err := r.API(o.Client).Delete(ctx, args[0]); err != nil {
			return err
		}
		o.Say("%s %s is deleted", r.title(), Clean(args[0]))
		return nil
	}}
}

// Init returns the command that writes an example definition. The argument file is the default file name.
func (r Resource[T]) Init(file, example string) func() Runner {
	return Plain(func(_ context.Context, o *IO, args []string) error {
		name := file
		if len(args) == 1 {
			name = args[0]
		}
		if err := WriteNew(name, example); err != nil {
			return err
		}
		o.Say("Wrote %s. Apply it with: steppe %s apply %s", name, r.Noun, name)
		return nil
	})
}

// List returns the command that lists the resources.
func (r Resource[T]) List() Runner {
	var data DataOptions
	var page ListOptions
	flags := func(fs *flag.FlagSet) {
		data.DataFlags(fs)
		if r.Paged {
			page.ListFlags(fs)
		}
	}
	return verb{flags, func(ctx context.Context, o *IO, _ []string) error {
		all, meta, err := r.API(o.Client).List(ctx, page.Query())
		if err != nil {
			return err
		}
		defer o.More(meta)
		if done, err := o.Data(data, all); done {
			return err
		}
		o.TableOr(r.Empty, r.Columns, Rows(all, r.Row))
		return nil
	}}
}

// View converts a resource to the data that -json and -t print. A nil View prints the resource itself.
type View[T any] func(context.Context, *IO, *T) (any, error)

func (v View[T]) print(ctx context.Context, o *IO, how DataOptions, item *T) (err error) {
	var data any = item
	if v != nil {
		if data, err = v(ctx, o, item); err != nil {
			return err
		}
	}
	_, err = o.Data(how, data)
	return err
}

// Status returns the command that prints one resource. It calls show for human-readable output, and view for -json
// and -t.
func (r Resource[T]) Status(show func(context.Context, *IO, *T) error, view View[T]) func() Runner {
	return func() Runner {
		var data DataOptions
		return r.read(data.DataFlags, func(ctx context.Context, o *IO, item *T) error {
			if data.JSON || data.Template != "" {
				return view.print(ctx, o, data, item)
			}
			return show(ctx, o, item)
		})
	}
}

// Inspect returns the command that prints one resource as JSON or through a template.
func (r Resource[T]) Inspect(view View[T]) func() Runner {
	return func() Runner {
		var template string
		flags := func(fs *flag.FlagSet) { fs.StringVar(&template, "t", "", "Print through a Go `template`.") }
		return r.read(flags, func(ctx context.Context, o *IO, item *T) error {
			return view.print(ctx, o, DataOptions{JSON: template == "", Template: template}, item)
		})
	}
}

// read returns a command that acts on the resource named by the command's argument.
func (r Resource[T]) read(flags func(*flag.FlagSet), use func(context.Context, *IO, *T) error) Runner {
	return verb{flags, func(ctx context.Context, o *IO, args []string) error {
		item, _, err := r.API(o.Client).Get(ctx, args[0], nil)
		if err != nil {
			return err
		}
		return use(ctx, o, item)
	}}
}
