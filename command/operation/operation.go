// Package operation has the commands that show and cancel what the leader drives: restores, new passwords, promotions and reboots.
package operation

import (
	"cmp"
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

// Commands lists the commands of this package.
func Commands() []*base.Command { return []*base.Command{list, status, cancel} }

var list = &base.Command{
	Name: "operation list", Synopsis: "List restores, new passwords, promotions and reboots, newest first",
	Long:    "The leader drives these, so they go on when their command has ended. Each namespace keeps the last 50 that have ended.",
	Example: "steppe operation list", New: base.WithData(listOperations),
}

func listOperations(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, _, err := o.Client.Operations().List(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No operations", []string{"ID", "Kind", "Of", "Status", "By", "Started", "Note"}, base.Rows(all, func(op *operation.Operation) []string {
		note := op.Failure
		if op.Status == operation.Running {
			note = cmp.Or(op.Progress, op.Step)
		}
		subject := op.Subject
		if op.Namespace != "" {
			subject = o.Name(op.Namespace, op.Subject)
		}
		return []string{base.ShortID(op.ID, false), op.Kind, subject, string(op.Status), base.Dash(op.Author), base.Ago(op.CreateTime), base.Dash(note)}
	}))
	return nil
}

// find takes the beginning of an ID, or a subject for its newest operation.
func find(ctx context.Context, o *base.IO, name string) (*operation.Operation, error) {
	all, _, err := o.Client.Operations().List(ctx, nil)
	if err != nil {
		return nil, err
	}
	if named := seq.Select(all, func(op *operation.Operation) bool { return op.Subject == name }); len(named) > 0 {
		return named[0], nil
	}
	switch found := seq.Select(all, func(op *operation.Operation) bool { return name != "" && strings.HasPrefix(op.ID, name) }); len(found) {
	case 0:
		return nil, model.Errorf(model.CodeNotFound, "there is no operation %q: see steppe operation list", name)
	case 1:
		return found[0], nil
	default:
		return nil, model.Errorf(model.CodeInvalid, "the IDs of %d operations begin with %q: give more of one", len(found), name)
	}
}

var status = &base.Command{
	Name: "operation status", Synopsis: "Show what an operation has done so far", Args: "OPERATION", MinArgs: 1, MaxArgs: 1,
	Long:    "Give the beginning of an operation's ID, or the name of a database, job or volume for its newest operation.",
	Example: "steppe operation status shop-db\nsteppe operation status -follow 5e1f0a2c",
	New:     func() base.Runner { return &showing{} },
}

type showing struct {
	data   base.DataOptions
	follow bool
}

func (s *showing) Flags(fs *flag.FlagSet) {
	s.data.DataFlags(fs)
	fs.BoolVar(&s.follow, "follow", false, "Wait for its end, and fail unless it succeeds. Ctrl-C does not cancel it.")
}

func (s *showing) Run(ctx context.Context, o *base.IO, args []string) error {
	op, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	var outcome error
	if s.follow {
		outcome = follow.WatchOperation(ctx, o, op)
		if op.Status.Active() {
			return outcome
		}
	}
	if done, err := o.Data(s.data, op); err != nil {
		return err
	} else if done || s.follow {
		return outcome
	}
	o.Fields("ID", op.ID, "Operation", op.Name(), "Status", string(op.Status), "Step", op.Step, "By", base.Dash(op.Author),
		"Started", base.Time(time.Unix(0, op.CreateTime)), "Note", base.Dash(cmp.Or(op.Failure, op.Progress)))
	if len(op.Log) > 0 {
		o.Title("Log")
	}
	for _, line := range op.Log {
		o.Print("%s", base.Clean(line))
	}
	return nil
}

var cancel = &base.Command{
	Name: "operation cancel", Synopsis: "End an operation, and undo what it has prepared", Args: "OPERATION", MinArgs: 1, MaxArgs: 1,
	Long: "An operation can be cancelled until it begins to replace data or passwords. From then on it runs to its end. " +
		"Cancelling needs the permission that starting it needs.",
	Example: "steppe operation cancel shop-db",
	New:     func() base.Runner { return &cancelling{} },
}

type cancelling struct{ force, yes bool }

func (c *cancelling) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.force, "force", false, "Abandon an operation that cannot end, at whatever step it is, without cleaning up.")
	fs.BoolVar(&c.yes, "yes", false, "Do not ask.")
}

func (c *cancelling) Run(ctx context.Context, o *base.IO, args []string) error {
	op, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	if c.force && !c.yes && op.Status.Active() {
		o.Say("This abandons %s at the step %s. What it has begun stays half done.", base.Clean(op.Name()), base.Clean(op.Step))
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	if op, err = o.Client.Operations().Cancel(ctx, op, c.force); err != nil {
		return err
	}
	o.Result("Operations", op)
	err = follow.WatchOperation(ctx, o, op)
	if op.Status != operation.Cancelled {
		return err
	}
	o.Say("%s is cancelled.", base.Clean(op.Name()))
	return nil
}
