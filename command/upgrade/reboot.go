//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/operation"
)

// Reboot is "node reboot".
var Reboot = &base.Command{
	Name: "node reboot", Synopsis: "Reboot machines in turn, and move their work away first", Args: "[NODE...]", MaxArgs: -1, StopsSlowly: true,
	Long: `Run it as root on a server, with a management token. It first names the databases and other instances that cannot move, and asks. ` +
		`Then the leader drains one machine within the disruption budgets, stops what cannot move, reboots the machine, ` +
		`and waits until it and its services are back. This server goes last. The reboots go on if the command is killed.
After a failure or Ctrl-C, the machine is opened for work again, and the command names those that are left.`,
	Example: "sudo steppe node reboot -all\nsudo steppe node reboot -all -if-required -yes\nsudo steppe node reboot node-3",
	New:     func() base.Runner { return &rebootCmd{} },
}

type rebootCmd struct {
	fleet
	all, ifRequired, yes, force, detach bool
}

func (c *rebootCmd) Flags(fs *flag.FlagSet) {
	c.fleet.Flags(fs)
	fs.BoolVar(&c.all, "all", false, "Reboot all machines of the region.")
	fs.BoolVar(&c.ifRequired, "if-required", false, "Only those that have a new kernel, or the file /run/reboot-required.")
	fs.BoolVar(&c.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&c.force, "force", false, "Stop what has not left a machine within -timeout, even against its budget, "+
		"and let a database switch that loses unlogged tables.")
	fs.BoolVar(&c.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
	fs.DurationVar(&c.patience, "timeout", 15*time.Minute, "The `duration` that each drain and each boot may take.")
}

func (c *rebootCmd) Run(ctx context.Context, o *base.IO, names []string) error {
	if c.all == (len(names) > 0) {
		return errors.New("give either nodes or -all")
	}
	if err := c.survey(ctx, o, answerPatience); err != nil {
		return err
	}
	if err := c.checkNames(names); err != nil {
		return err
	}
	todo := c.chosen(func(m *machine) bool {
		return (c.all || slices.ContainsFunc(names, m.is)) && (!c.ifRequired || m.RebootRequired || m.Boot == "")
	})
	if len(todo) == 0 {
		o.Say("No machine needs a reboot.")
		return nil
	}
	slices.SortStableFunc(todo, func(a, b *machine) int { return bit(a.Self) - bit(b.Self) })
	request := &msg.RebootRequest{Force: c.force, Timeout: c.patience, Token: o.CurrentToken(), RequestID: rand.Text(), DryRun: true}
	request.Machines = seq.Map(todo, func(m *machine) msg.RebootMachine { return msg.RebootMachine{ID: m.ID, Name: m.Name} })
	if err := c.plan(ctx, todo, request); err != nil {
		return fmt.Errorf("%w\nNothing was changed. -skip NAME leaves a machine out", err)
	}
	o.Say("These machines reboot in turn: %s", namesOf(todo))
	if !c.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	request.DryRun = false
	out, err := c.send(ctx, request)
	if err != nil {
		return err
	}
	if c.detach || !todo[len(todo)-1].Self {
		return follow.Operation(ctx, o, out.Operation, c.detach)
	}
	goesDown := func(op *operation.Operation) bool {
		return op.Final && op.Status == operation.Running && op.Step == msg.RebootStepBoot
	}
	if err := follow.OperationUntil(ctx, o, out.Operation, goesDown); err != nil || !out.Operation.Status.Active() {
		return err
	}
	o.Say("That is this machine, and the last one. The leader opens it for work again.")
	return nil
}

// plan refuses machines that cannot be rebooted, and names what the reboots interrupt.
func (c *rebootCmd) plan(ctx context.Context, todo []*machine, request *msg.RebootRequest) error {
	refusal := func(m *machine) error {
		if why := cmp.Or(m.Trouble, m.Refusal, m.RebootRefusal); why != "" {
			return m.blame(errors.New(why))
		}
		return m.blame(c.spare(ctx, m, 0))
	}
	if err := errors.Join(seq.Map(todo, refusal)...); err != nil {
		return err
	}
	out, err := c.send(ctx, request)
	if err != nil {
		return err
	}
	votes := func(m *machine) bool { return m.Voter }
	if voters := seq.Select(todo, votes); len(voters) > 0 && len(seq.Select(c.machines, votes)) < 3 {
		c.o.Say("The cluster has no leader while %s reboots.", strings.ReplaceAll(namesOf(voters), " ", " or "))
	}
	for _, note := range out.Notes {
		c.o.Say("%s", base.Clean(note))
	}
	return nil
}

func (f *fleet) send(ctx context.Context, request *msg.RebootRequest) (*msg.RebootResponse, error) {
	var out msg.RebootResponse
	err := base.Retry(ctx, answerPatience, func() error {
		_, err := f.socket.Put(ctx, admin.RebootPath, nil, request, &out)
		return err
	})
	return &out, err
}
