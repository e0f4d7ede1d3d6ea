package node

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// drainDeadline is the default deadline of a drain.
	drainDeadline = time.Hour
	// drainPoll is how often a drain is polled. If a poll is slow because the node has many allocations, the pause
	// grows to drainRest times its duration, up to drainMaxPoll.
	drainPoll    = 500 * time.Millisecond
	drainRest    = 20
	drainMaxPoll = 5 * time.Second
	// reasonEvery is how often to check why an allocation has not moved.
	reasonEvery = 3 * time.Second
	// maxLeft bounds the instances that are named in one line.
	maxLeft = 5
)

// Drain is "node drain".
var Drain = &base.Command{
	Name: "node drain", Synopsis: "Move all work off a node", Args: "[NODE]", MaxArgs: 1,
	Long: `With -enable, the node takes no new work and its allocations are moved away. ` +
		`Services move as fast as their migrate blocks allow, each instance once another node has room for it. ` +
		`An instance that serves a route, and has no volume or fixed port, runs on until its successor is healthy. ` +
		`Batch jobs are left to finish, and system jobs are stopped last. Anything that is still on the node at the deadline is stopped. ` +
		`The command follows the drain until all tasks on the node have ended and their replacements serve. ` +
		`Interrupting the command does not cancel the drain.
Host volumes stay on the node, and so do their jobs until the deadline. ` +
		`With -move-volumes, each volume that Steppe made is copied to a node that has room for its job, and the job follows it. ` +
		`The drain then lasts until they have moved.
With -disable, the drain is cancelled and the node takes new work again. This also reopens a node whose drain is complete.
Exit codes: 0 the drain is complete or, with -detach, has begun; 1 an error occurred, the drain was cancelled, or a volume could not move; 130 interrupted.`,
	Example: "steppe node drain -enable -deadline 30m -m 'new disk' node-3\nsteppe node drain -enable -move-volumes node-3\n" +
		"steppe node drain -enable -self\nsteppe node drain -monitor node-3\nsteppe node drain -disable node-3",
	New: func() base.Runner { return &drain{} },

	WarnsOfRisks: true,
}

type drain struct {
	enable, disable, monitor, detach, self bool
	force, noDeadline, ignoreSystem        bool
	keepIneligible, moveVolumes, yes       bool
	deadline                               time.Duration
	message                                string
	flags                                  *flag.FlagSet
	meta                                   base.Strings
}

func (d *drain) Flags(fs *flag.FlagSet) {
	d.flags = fs
	fs.BoolVar(&d.enable, "enable", false, "Start a drain, or change the deadline of a running one.")
	fs.BoolVar(&d.disable, "disable", false, "Cancel a drain; the node takes new work again unless -keep-ineligible is given.")
	fs.BoolVar(&d.monitor, "monitor", false, "Follow a drain that has begun.")
	fs.BoolVar(&d.detach, "detach", false, "Do not follow the drain.")
	fs.BoolVar(&d.self, "self", false, "Use the node of the agent that the command connects to.")
	fs.DurationVar(&d.deadline, "deadline", drainDeadline, "The `duration` after which the remaining tasks are stopped, such as 30m.")
	fs.BoolVar(&d.force, "force", false, "Stop everything now.")
	fs.BoolVar(&d.noDeadline, "no-deadline", false, "Never stop tasks by force, however long the drain takes.")
	fs.BoolVar(&d.ignoreSystem, "ignore-system", false, "Let system jobs stay.")
	fs.BoolVar(&d.moveVolumes, "move-volumes", false, "Move the volumes that Steppe made on the node, so that their jobs can leave too.")
	fs.BoolVar(&d.keepIneligible, "keep-ineligible", false, "With -disable: keep the node closed for new work.")
	fs.BoolVar(&d.yes, "yes", false, "Do not ask if a database's switch to its replica loses unlogged tables or logical slots.")
	fs.StringVar(&d.message, "m", "", "A `text` that gives the reason; it is stored with the drain.")
	fs.Var(&d.meta, "meta", "`Key=value` that is kept with the drain; may be given many times.")
}

func (d *drain) Run(ctx context.Context, o *base.IO, args []string) error {
	spec, meta, err := d.wanted()
	if err != nil {
		return err
	}
	n, err := chosen(ctx, o, d.self, args)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s (%s)", base.Clean(n.Name), base.ShortID(n.ID, false))
	switch {
	case d.monitor && n.DrainStrategy == nil:
		o.Say("Node %s is not being drained", name)
		return nil
	case d.disable && n.DrainStrategy == nil && d.keepIneligible:
		o.Say("Node %s is not being drained; nothing is changed", name)
		return nil
	case d.disable:
		if err := o.Client.Nodes().Drain(ctx, n.ID, api.DrainOptions{MarkEligible: !d.keepIneligible, Meta: meta}); err != nil {
			return err
		}
		if n.DrainStrategy == nil {
			o.Say("Node %s is not being drained; it is open for new work", name)
			return nil
		}
		o.Say("Drain of node %s is called off", name)
		return nil
	case d.enable:
		accepted, err := confirmSwitches(ctx, o, n, d.yes || d.force)
		if err != nil {
			return err
		}
		if err := o.Client.Nodes().Drain(ctx, n.ID, api.DrainOptions{DrainSpec: spec, Meta: meta, AcceptLoss: accepted}); err != nil {
			return err
		}
		o.Say("Node %s is being drained, %s", name, limit(spec))
		if !d.moveVolumes {
			mentionVolumes(ctx, o, n)
			warnOfOutages(ctx, o, n, spec)
		}
	}
	if d.detach {
		return nil
	}
	w := &drainWatch{o: o, id: n.ID, name: name, keeps: d.ignoreSystem, moves: d.moveVolumes}
	w.volumes = drainVolumes{o: o, nodeID: n.ID, said: map[string]string{}}
	return w.follow(ctx)
}

// wanted builds the drain spec and metadata from the options.
func (d *drain) wanted() (*model.DrainSpec, map[string]string, error) {
	chosen := seq.Count(slices.Values([]bool{d.enable, d.disable, d.monitor}), func(on bool) bool { return on })
	switch {
	case chosen != 1:
		return nil, nil, model.Errorf(model.CodeInvalid, "give one of -enable, -disable and -monitor")
	case d.moveVolumes && !d.enable:
		return nil, nil, model.Errorf(model.CodeInvalid, "-move-volumes needs -enable")
	case d.force && d.noDeadline:
		return nil, nil, model.Errorf(model.CodeInvalid, "-force and -no-deadline exclude each other")
	case base.Given(d.flags, "deadline") && (d.force || d.noDeadline):
		return nil, nil, model.Errorf(model.CodeInvalid, "-deadline cannot be combined with -force or -no-deadline")
	case d.deadline <= 0:
		return nil, nil, model.Errorf(model.CodeInvalid, "-deadline %s: give a duration above 0, or use -force or -no-deadline", d.deadline)
	}
	meta := map[string]string{}
	for _, kv := range d.meta {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return nil, nil, model.Errorf(model.CodeInvalid, "-meta %q is not key=value", kv)
		}
		meta[k] = v
	}
	if d.message != "" {
		meta["message"] = d.message
	}
	spec := &model.DrainSpec{Deadline: d.deadline, IgnoreSystemJobs: d.ignoreSystem, MoveVolumes: d.moveVolumes}
	switch {
	case d.force:
		spec.Deadline = -1
	case d.noDeadline:
		spec.Deadline = 0
	}
	return spec, meta, nil
}

func limit(s *model.DrainSpec) string {
	switch {
	case s.Deadline < 0:
		return "by force"
	case s.Deadline == 0:
		return "without a deadline"
	}
	return "within " + s.Deadline.String()
}

// drainWatch follows a drain.
type drainWatch struct {
	o        *base.IO
	id, name string
	keeps    bool // the drain leaves system jobs running
	moves    bool // the drain also moves host volumes
	volumes  drainVolumes
	said     map[string]string // the state last printed for each instance
	waiting  string
	reasoned time.Time // when the reasons for stuck allocations were last checked
}

func (w *drainWatch) follow(ctx context.Context) error {
	w.said, w.reasoned = map[string]string{}, time.Now()
	reads := base.Poll(w.o, 0, w.read)
	for {
		began := time.Now().Add(reads.Pause)
		now, err := reads.Next(ctx)
		if err != nil {
			return w.interrupted(err)
		}
		if s := now.node.DrainStrategy; s != nil {
			w.keeps, w.moves = s.IgnoreSystemJobs, s.MoveVolumes
		}
		if w.moves {
			w.volumes.tell(ctx, now.node)
		}
		w.tell(now.node, now.allocs)
		if now.node.DrainStrategy == nil {
			return w.conclude(ctx, now)
		}
		if time.Since(w.reasoned) > reasonEvery {
			w.reason(ctx, now.allocs)
			w.tellSuccessors(ctx, now)
			w.reasoned = time.Now()
		}
		reads.Pause = max(drainPoll, min(drainRest*time.Since(began), drainMaxPoll))
	}
}

// drained is a snapshot of a node and its allocations.
type drained struct {
	node   *model.Node
	allocs []*model.Allocation
}

func (w *drainWatch) read(ctx context.Context) (now drained, err error) {
	if now.node, _, err = w.o.Client.Nodes().Get(ctx, w.id, nil); err != nil {
		return now, err
	}
	now.allocs, _, err = w.o.Client.Nodes().Allocations(ctx, w.id, &api.Query{Namespace: model.AllNamespaces})
	return now, err
}

func (w *drainWatch) interrupted(err error) error {
	if model.CodeOf(err) != model.CodeNotFound {
		w.o.Say("No longer following; the drain continues. See: steppe node drain -monitor %s", base.ShortID(w.id, false))
	}
	return err
}

func (w *drainWatch) conclude(ctx context.Context, now drained) error {
	if n := now.node; n.LastDrain != nil && n.LastDrain.Status == model.DrainStatusComplete {
		what := "every task on it has ended"
		if w.keeps {
			what = "every task on it has ended but those of system jobs"
		}
		w.o.Say("%s", w.o.Paint(base.Green, "Drain of node "+w.name+" is complete: "+what))
		for _, text := range w.unready(ctx, now) { // only after a deadline
			w.o.Say("Warning: %s", text)
		}
		if names := w.volumes.unprotected; len(names) > 0 {
			w.o.Say("These volumes have no whole standby on another node yet: %s\n"+
				"To keep them protected, leave the machine on until steppe volume list shows one.", some(names))
		}
		if left := w.volumes.left; len(left) > 0 {
			return &base.Exit{Code: base.ExitError, Text: "These volumes are still on the node: " + some(left)}
		}
		return nil
	}
	w.o.Say("%s", w.o.Paint(base.Yellow, "Drain of node "+w.name+" was called off"))
	return &base.Exit{Code: base.ExitError}
}

// tell prints the changes since the last call, and what the drain is waiting for.
func (w *drainWatch) tell(n *model.Node, allocs []*model.Allocation) {
	slices.SortFunc(allocs, func(a, b *model.Allocation) int { return strings.Compare(a.Name+a.ID, b.Name+b.ID) })
	var left []string
	for _, a := range allocs {
		now, name := w.state(a), base.Clean(w.o.Name(a.Namespace, a.Name))
		if a.ClientStatus == model.ClientLost && n.Status == model.NodeStatusDown {
			now = lost
		}
		if n.DrainStrategy == nil && now != ended && now != stays {
			continue // the drain was called off
		}
		before, known := w.said[a.ID]
		w.said[a.ID] = now
		if now == ended && !known {
			continue // it ended before the drain began
		}
		if now != before {
			w.o.Say("  %s  %s  %s", base.ShortID(a.ID, false), name, now)
		}
		if now != ended && now != stays {
			left = append(left, name)
		}
	}
	w.wait(n, left)
}

// What a drain does with an instance.
const (
	ended   = "has ended"
	lost    = "is lost with its node, and may still run"
	stays   = "stays: a system job"
	runsOut = "ends by itself, or at the deadline"
	waits   = "waits until others of its group are healthy elsewhere"
	looks   = "leaves when it has a place elsewhere"
	bound   = "cannot leave its volume, and is stopped at the deadline: -move-volumes would take the volume along"
	paired  = "stops once the database's other server is the primary; a switch interrupts connections for some seconds"
	yields  = "leaves when its successor serves"
	pulls   = "leaves when its image has arrived elsewhere"
	follows = "leaves when its volume has moved"
	spare   = ", and its disruption_budget can spare it"
	stops   = "is being stopped"
)

func (w *drainWatch) state(a *model.Allocation) string {
	g := a.Job.Group(a.TaskGroup)
	budgeted := g != nil && g.DisruptionBudget != nil
	system := a.Job != nil && a.Job.OnEveryNode()
	switch {
	case a.ClientTerminal():
		return ended
	case a.ServerTerminal():
		return stops
	case system && w.keeps:
		return stays
	case apps.Replicated(a.Job):
		return paired
	case !system && a.Job != nil && a.Job.Type != model.JobTypeBatch &&
		slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool { return c.ID != "" && !c.IsCSI() }):
		if w.moves {
			return follows
		}
		return bound
	case a.AwaitedPull() != nil && a.AwaitedPull().Error != "":
		return "stays, because its image cannot be pulled: " + base.Clean(a.AwaitedPull().Error)
	case a.AwaitedPull() != nil:
		return pulls
	case a.Migrating() && a.MovesStartFirst(a.Job) && verdict.Reported(a).Reaches(verdict.Passing):
		return yields
	case a.Migrating() && budgeted:
		return looks + spare
	case a.Migrating():
		return looks
	case a.Job != nil && a.Job.RunsToCompletion():
		return runsOut
	case system:
		return "stops after all other allocations have left"
	case budgeted:
		return waits + spare
	case g != nil && g.Count == 1:
		return looks
	}
	return waits
}

// wait prints the allocations that the drain is waiting for, if they have changed.
func (w *drainWatch) wait(n *model.Node, left []string) {
	if n.DrainStrategy == nil || len(left) == 0 {
		return
	}
	text := fmt.Sprintf("Waiting for %d: %s", len(left), some(left))
	if n.Status == model.NodeStatusDown {
		text = "The node is down: its allocations are replaced. " +
			"The drain completes when the node comes back and reports that they have ended, or when it is purged"
	}
	if text != w.waiting {
		w.waiting = text
		w.o.Say("%s", text)
	}
}

// some names the first few of a list.
func some(names []string) string {
	text := strings.Join(names[:min(len(names), maxLeft)], " ")
	if len(names) > maxLeft {
		text += " ..."
	}
	return text
}

// reason prints, for each group that must move but cannot be placed elsewhere, the command that explains why.
func (w *drainWatch) reason(ctx context.Context, allocs []*model.Allocation) {
	asked := 0
	for _, a := range allocs {
		key := "reason " + a.Namespace + "/" + a.JobID + "/" + a.TaskGroup
		if a.Terminal() || !a.Migrating() || w.said[key] != "" || w.said[a.ID] == follows || w.said[a.ID] == paired {
			continue
		}
		asked++
		if asked > maxLeft {
			return
		}
		evals, _, err := w.o.Client.Jobs().Evaluations(ctx, a.JobID, &api.Query{Namespace: a.Namespace})
		if err != nil {
			return // the next poll reports the error
		}
		if !slices.ContainsFunc(evals, func(e *model.Evaluation) bool { return unplaceable(e, a.TaskGroup) }) {
			continue
		}
		job := base.InNamespace(a.Namespace, a.JobID)
		w.said[key] = "no place"
		w.o.Say("There is no place elsewhere for %s; why, and what would help: steppe explain %s", base.Clean(w.o.Name(a.Namespace, a.Name)), job)
	}
}

// unplaceable reports whether an evaluation is blocked because a group cannot be placed.
func unplaceable(e *model.Evaluation, group string) bool {
	m := e.FailedTGAllocs[group]
	return e.Status == model.EvalBlocked && m != nil && len(m.Waits) == 0
}
