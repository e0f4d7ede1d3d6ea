package upgrade

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Reboot is "node reboot".
var Reboot = &base.Command{
	Name: "node reboot", Synopsis: "Reboot machines in turn, and move their work away first", Args: "[NODE...]", MaxArgs: -1, StopsSlowly: true,
	Long: `Run it as root on a server, with a management token. It first names the databases and other instances that cannot move, and asks. ` +
		`Then it drains one machine within the disruption budgets, stops what cannot move, reboots the machine, ` +
		`and waits until it and its services are back. This server goes last, and takes work again by itself.
After a failure or Ctrl-C, the machine is opened for work again, and the command names those that are left.`,
	Example: "sudo steppe node reboot -all\nsudo steppe node reboot -all -if-required -yes\nsudo steppe node reboot node-3",
	New:     func() base.Runner { return &rebootCmd{} },
}

const drainMessage = "steppe node reboot"

type rebootCmd struct {
	fleet
	all, ifRequired, yes, force bool
	// drains holds the machines that are open for work. The others have none, and stay closed.
	drains map[*machine]bool
}

func (c *rebootCmd) Flags(fs *flag.FlagSet) {
	c.fleet.Flags(fs)
	fs.BoolVar(&c.all, "all", false, "Reboot all machines of the region.")
	fs.BoolVar(&c.ifRequired, "if-required", false, "Only those that have the file /run/reboot-required.")
	fs.BoolVar(&c.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&c.force, "force", false, "Stop what has not left a machine within -timeout, even against its budget.")
	fs.DurationVar(&c.patience, "timeout", 15*time.Minute, "The `duration` that each drain and each boot may take.")
}

func (c *rebootCmd) Run(ctx context.Context, o *base.IO, names []string) error {
	if c.all == (len(names) > 0) {
		return errors.New("give either nodes or -all")
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGPIPE) // a lost terminal must not leave a node closed
	defer stop()
	if err := cmp.Or(c.survey(ctx, o, answerPatience), c.checkNames(names)); err != nil {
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
	c.drains = map[*machine]bool{}
	if err := errors.Join(seq.Map(todo, func(m *machine) error { return m.blame(c.plan(ctx, m)) })...); err != nil {
		return fmt.Errorf("%w\nNothing was changed. -skip NAME leaves a machine out", err)
	}
	o.Say("These machines reboot in turn: %s", namesOf(todo))
	if !c.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	for i, m := range todo {
		if err := c.reboot(ctx, m); err != nil {
			o.Say("To go on later: steppe node reboot %s", namesOf(todo[i:]))
			return m.blame(err)
		}
	}
	return nil
}

// plan refuses a machine that cannot be rebooted, and names what its reboot interrupts.
func (c *rebootCmd) plan(ctx context.Context, m *machine) error {
	if why := cmp.Or(m.Trouble, m.Refusal, m.RebootRefusal); why != "" {
		return errors.New(why)
	}
	if m.Voter && len(seq.Select(c.machines, func(m *machine) bool { return m.Voter })) < 3 {
		c.o.Say("The cluster has no leader while %s reboots.", base.Clean(m.Name))
	}
	if err := c.spare(ctx, m, 0); err != nil || !m.Node {
		return err
	}
	node, _, nodeErr := c.o.Client.Nodes().Get(ctx, m.ID, nil)
	allocs, err := c.work(ctx, m)
	if err := cmp.Or(nodeErr, err); err != nil {
		return err
	}
	c.drains[m] = node.SchedulingEligibility == model.NodeEligible || leftClosed(node)
	if !c.drains[m] {
		if len(allocs) > 0 {
			return errors.New("it is closed for work, but still has some: drain it, or open it with steppe node drain -disable")
		}
		c.o.Say("%s is closed for work, and stays so.", base.Clean(m.Name))
	}
	for _, a := range allocs {
		if !c.stays(a) && a.Job.Type == model.JobTypeService && a.Job.Group(a.TaskGroup).Count == 1 {
			c.o.Say("%s is the only instance, and may be interrupted while it moves.", base.Clean(c.o.Name(a.Namespace, a.Name)))
		}
	}
	for _, a := range seq.Select(allocs, c.stays) {
		name, g := c.o.Name(a.Namespace, a.Name), a.Job.Group(a.TaskGroup)
		promotes := slices.ContainsFunc(a.Volumes, func(v *model.VolumeClaim) bool { return v.Standby && !v.ManualPromotion })
		switch {
		case promotes && g.Disconnect != nil && g.Disconnect.StopOnClientAfter > 0:
			return fmt.Errorf("the standby of %s could take over without its last writes: first move its volume with steppe volume promote", name)
		case g.DisruptionBudget != nil && g.DisruptionBudget.Keeps(g.Count) >= g.Count && !c.force:
			return fmt.Errorf("%s cannot move, and its disruption_budget allows no interruption: change that, or give -force", name)
		case a.Job.Meta[apps.MetaDatabase] != "":
			name = "The " + a.Job.Meta[apps.MetaDatabase] + " database " + c.o.Name(a.Namespace, a.JobID)
		}
		c.o.Say("%s cannot move, and is interrupted while %s reboots.", base.Clean(name), base.Clean(m.Name))
	}
	return nil
}

// leftClosed reports whether a node was last closed for work by an earlier run, which was killed before it could open it.
func leftClosed(n *model.Node) bool {
	for _, e := range slices.Backward(n.Events) {
		if strings.Contains(e.Message, "eligible") {
			break
		}
		if strings.HasPrefix(e.Message, "Node drain") {
			return n.LastDrain != nil && n.LastDrain.Meta["message"] == drainMessage && n.LastDrain.Status != model.DrainStatusCanceled
		}
	}
	return false
}

// work returns the allocations of services and batch jobs that have not ended on a machine.
func (c *rebootCmd) work(ctx context.Context, m *machine) ([]*model.Allocation, error) {
	all, _, err := c.o.Client.Nodes().Allocations(ctx, m.ID, &api.Query{Namespace: model.AllNamespaces})
	return seq.Select(all, func(a *model.Allocation) bool {
		return !a.ClientTerminal() && a.Job.Group(a.TaskGroup) != nil && (a.Job.Type == model.JobTypeService || a.Job.Type == model.JobTypeBatch)
	}), err
}

// stays reports whether an instance of a service is tied to its machine, by a volume or because there is no other.
func (c *rebootCmd) stays(a *model.Allocation) bool {
	alone := !slices.ContainsFunc(c.machines, func(m *machine) bool { return m.Node && m.ID != a.NodeID })
	return a.Job.Type == model.JobTypeService && (alone || slices.ContainsFunc(a.Volumes, func(v *model.VolumeClaim) bool { return !v.IsCSI() }))
}

func (c *rebootCmd) reboot(ctx context.Context, m *machine) error {
	stopped, err := c.empty(ctx, m)
	if err == nil {
		err = c.spare(ctx, m, answerPatience)
	}
	boot := m.Boot
	if err == nil {
		c.o.Say("  %s reboots", base.Clean(m.Name))
		err = c.order(ctx, m, msg.UpkeepRequest{Op: msg.UpkeepReboot, Boot: boot, Reopen: m.Self && c.drains[m]})
	}
	if err == nil && m.Self {
		c.o.Say("That is this machine, and the last one. It returns to work by itself.")
		return nil
	}
	if err == nil {
		err = c.await(ctx, m, c.patience, func(m *machine) bool { return m.Boot != boot && healthy(m) })
	}
	if c.drains[m] {
		if openErr := c.drain(context.WithoutCancel(ctx), m, nil); openErr != nil {
			err = errors.Join(err, fmt.Errorf("it may still be closed for work; run steppe node drain -disable: %w", openErr))
		}
	}
	for a, count := range stopped {
		if err == nil {
			err = c.until(ctx, func() error { return c.available(ctx, a, "", count) })
		}
	}
	if err == nil {
		c.o.Say("  %s is back", base.Clean(m.Name))
	}
	return err
}

// drain starts a drain, or without a spec opens the node for work.
func (c *rebootCmd) drain(ctx context.Context, m *machine, spec *model.DrainSpec) error {
	return base.Retry(ctx, answerPatience, func() error {
		return c.o.Client.Nodes().Drain(ctx, m.ID, spec, spec == nil, map[string]string{"message": drainMessage})
	})
}

// empty moves a machine's work away, and then stops the rest in good order. For each allocation of a service that it stops,
// it returns how many instances of the group were available before.
func (c *rebootCmd) empty(ctx context.Context, m *machine) (stopped map[*model.Allocation]int, err error) {
	if !c.drains[m] {
		return nil, nil
	}
	c.o.Say("  %s is being drained", base.Clean(m.Name))
	if err := c.drain(ctx, m, new(model.DrainSpec)); err != nil {
		return nil, err
	}
	var left []*model.Allocation
	err = c.until(ctx, func() (err error) {
		left, err = c.work(ctx, m)
		for _, a := range left {
			if !c.stays(a) {
				return model.Errorf(model.CodeUnavailable, "%s has not left: see steppe explain %s", a.Name, a.JobID)
			}
			if g := a.Job.Group(a.TaskGroup); g.DisruptionBudget != nil {
				err = cmp.Or(err, c.available(ctx, a, m.ID, g.DisruptionBudget.Keeps(g.Count)))
			}
		}
		return err
	})
	if err != nil && (!c.force || !base.Passing(err)) {
		return nil, err
	}
	stopped = map[*model.Allocation]int{}
	for _, a := range seq.Select(left, c.stays) {
		if stopped[a], err = c.count(ctx, a, ""); err != nil {
			return nil, err
		}
	}
	if err := c.drain(ctx, m, &model.DrainSpec{Deadline: -1}); err != nil {
		return nil, err
	}
	return stopped, c.until(ctx, func() error {
		node, _, err := c.o.Client.Nodes().Get(ctx, m.ID, nil)
		if err == nil && node.DrainStrategy != nil {
			return model.Errorf(model.CodeUnavailable, "its last tasks have not ended")
		}
		return err
	})
}

// count returns how many instances of an allocation's group are available, without those on one node.
func (c *rebootCmd) count(ctx context.Context, of *model.Allocation, exceptNode string) (int, error) {
	all, _, err := c.o.Client.Jobs().Allocations(ctx, of.JobID, false, &api.Query{Namespace: of.Namespace})
	update := cmp.Or(of.Job.Group(of.TaskGroup).Update, new(model.UpdateStrategy))
	return len(seq.Select(all, func(a *model.AllocListStub) bool {
		for _, task := range a.TaskStates {
			if task.Warming || task.State == model.TaskRunning && time.Since(task.StartedAt) < update.MinHealthyTime {
				return false
			}
		}
		return a.TaskGroup == of.TaskGroup && a.NodeID != exceptNode && a.DesiredStatus == model.DesiredRun &&
			a.ClientStatus == model.ClientRunning && a.FailingCheck == ""
	})), err
}

func (c *rebootCmd) available(ctx context.Context, of *model.Allocation, exceptNode string, want int) error {
	got, err := c.count(ctx, of, exceptNode)
	if err == nil && got < want {
		return model.Errorf(model.CodeUnavailable, "%s.%s needs %d available instances, and has %d", of.JobID, of.TaskGroup, want, got)
	}
	return err
}

// until waits for a check to pass, and says what it waits for if that takes long.
func (c *rebootCmd) until(ctx context.Context, check func() error) error {
	began, said := time.Now(), ""
	return base.Retry(ctx, c.patience, func() error {
		err := check()
		if err != nil && time.Since(began) > answerPatience && wake.Sleep(ctx, time.Second) && err.Error() != said {
			said = err.Error()
			c.o.Say("    waiting: %s", base.Clean(said))
		}
		return err
	})
}
