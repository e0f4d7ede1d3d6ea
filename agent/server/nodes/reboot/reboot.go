// Package reboot takes machines through a reboot in turn, as an operation that the leader drives.
//
//	check ─► drain ─► stop ─► reboot ─► boot ─► reopen ─► the next machine
//
// Contract and invariants:
//
//   - Only root's socket on a server leads to Start. The leader begins reboots by itself only in a window that was set there.
//   - A machine reboots once, whoever leads: the order names the boot that is to end.
//   - However the operation ends, the node that it has closed for work is opened again.
package reboot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Kind is that of the operation.
const Kind = "node reboot"

const (
	drainMessage = "steppe node reboot"
	// answerPatience bounds one call of an agent, which first reads its whole binary.
	answerPatience = 15 * time.Second
	// floatPatience is how long a reboot waits for another node to take the floating address.
	floatPatience = 10 * time.Second
)

// Config is what Handlers needs.
type Config struct {
	Store  *state.Store
	Driver *operations.Driver
	// CheckSwitch fails if a database would lose something when its servers change roles.
	CheckSwitch func(ctx context.Context, namespace, name string) error
	// Order passes an order to an agent. Drain starts or ends a node's drain.
	Order func(context.Context, *msg.UpkeepRequest) (*msg.UpkeepStatus, error)
	Drain func(context.Context, *msg.NodeDrainRequest) error
	// Voters returns the servers that vote, and Machines all agents, the leader last.
	Voters, Machines func() []msg.RebootMachine
	Writer           proposal.Writer
	// Floats, if set, reports whether the floating address may still be leaving a node.
	Floats func(nodeID string) bool
	Now    func() time.Time
}

// Handlers starts reboots, and has their steps.
type Handlers struct {
	cfg    Config
	window sync.Mutex // held while the window's row is read and written
}

// New makes the handlers, and adds their kind of operation to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg}
	const noGoal = "each machine has its own: as many instances serve as before its reboot"
	cfg.Driver.Add(operations.Kind{Name: Kind, Undo: h.step((*turn).undo), NoGoal: noGoal, Steps: []operations.Step{
		{Name: "check", Run: h.step((*turn).check)},
		{Name: "drain", Run: h.step((*turn).drain)},
		{Name: "stop", Run: h.step((*turn).stop)},
		{Name: "reboot", Run: h.step((*turn).reboot)},
		{Name: msg.RebootStepBoot, Run: h.step((*turn).boot)},
		{Name: "reopen", Run: h.step((*turn).reopen)},
	}})
	return h
}

// Start answers msg.NodeReboot.
func (h *Handlers) Start(ctx context.Context, r *msg.RebootRequest) (*msg.RebootResponse, error) {
	if r.SetsWindow {
		return h.setWindow(ctx, r)
	}
	if len(r.Machines) == 0 || r.Timeout <= 0 {
		return nil, model.Errorf(model.CodeInvalid, "a reboot needs machines and a positive timeout")
	}
	request := operations.Request{
		Kind: Kind, Subject: strings.Join(seq.Abridge(namesOf(r.Machines), 5), " "), Holds: []string{"machines"}, Author: r.Author,
		Data: progress{Left: r.Machines, Force: r.Force, Timeout: r.Timeout, BeginBy: r.BeginBy}, RequestID: r.RequestID, DryRun: true,
	}
	op, err := h.cfg.Driver.Start(ctx, request)
	if err != nil || op != nil {
		return &msg.RebootResponse{Operation: op}, err
	}
	out, snap := &msg.RebootResponse{}, h.cfg.Store.Snapshot()
	var refusals []string
	for _, m := range r.Machines {
		list, err := interruptions(snap, m, r.Force)
		out.Notes = append(out.Notes, seq.Map(list, func(i interruption) string { return i.text })...)
		if err == nil && !r.Force {
			err = h.checkSwitches(ctx, snap, m)
		}
		if err != nil {
			refusals = append(refusals, m.Name+": "+err.Error())
		}
	}
	if len(refusals) > 0 {
		return nil, model.Errorf(model.CodeConflict, "%s", strings.Join(refusals, "\n"))
	}
	if !r.DryRun {
		request.DryRun = false
		out.Operation, err = h.cfg.Driver.Start(ctx, request)
	}
	return out, err
}

// checkSwitches refuses the reboot of a primary's machine if the switch would lose something.
func (h *Handlers) checkSwitches(ctx context.Context, snap *state.Snapshot, m msg.RebootMachine) error {
	for _, a := range work(snap, m.ID) {
		if !apps.Replicated(a.Job) || !snap.MayServe(a) {
			continue
		}
		if err := h.cfg.CheckSwitch(ctx, a.Namespace, a.JobID); err != nil {
			return err
		}
	}
	return nil
}

func namesOf(machines []msg.RebootMachine) []string {
	return seq.Map(machines, func(m msg.RebootMachine) string { return m.Name })
}

// interruption is something that users notice of a reboot. down names the apps that do not serve meanwhile, if there are any.
type interruption struct {
	text string
	down []string
}

// interruptions says what the reboot of a machine interrupts, or refuses it.
func interruptions(snap *state.Snapshot, m msg.RebootMachine, force bool) (list []interruption, err error) {
	n, allocs := snap.Node(m.ID), work(snap, m.ID)
	switch {
	case n == nil || takesWork(n):
	case len(allocs) > 0:
		return nil, fmt.Errorf("it is closed for work, but still has some: drain it, or open it with steppe node drain -disable %s", m.Name)
	default:
		return []interruption{{text: m.Name + " is closed for work, and stays so."}}, nil
	}
	if isOnlyIngress(snap, n) {
		list = append(list, interruption{"No node serves the routes while " + m.Name + " reboots.", []string{operation.IngressOutage}})
	}
	for _, a := range allocs {
		name, g := hint.Qualified(a.Namespace, a.Name), a.Job.Group(a.TaskGroup)
		down := []string{hint.Qualified(a.Namespace, apps.NameOf(a.Job))}
		promotes := slices.ContainsFunc(a.Volumes, func(v *model.VolumeClaim) bool { return v.Standby && !v.ManualPromotion })
		switch {
		case !stays(snap, a):
			handsOver := reconcile.StartsFirst(a, snap.Job(a.Namespace, a.JobID))
			if a.Job.Type == model.JobTypeService && g.Count == 1 && !handsOver {
				list = append(list, interruption{name + " is the only instance, and may be interrupted while it moves.", down})
			}
			continue
		case promotes && g.Disconnect != nil && g.Disconnect.StopOnClientAfter > 0:
			return nil, fmt.Errorf("the standby of %s could take over without its last writes: first move its volume with steppe volume promote", name)
		case g.DisruptionBudget != nil && g.DisruptionBudget.Keeps(g.Count) >= g.Count && !force:
			return nil, fmt.Errorf("%s cannot move, and its disruption_budget allows no interruption: change that, or give -force", name)
		case inSync(snap, groupOf(a)):
			list = append(list, interruption{text: fmt.Sprintf("The database %s goes on without its server on %s, and has one copy meanwhile. "+
				"If that is the primary, connections are interrupted for some seconds.", hint.Qualified(a.Namespace, a.JobID), m.Name)})
			continue
		case verdict.IsDatabase(a.Job):
			name = "The " + a.Job.Meta[apps.MetaDatabase] + " database " + hint.Qualified(a.Namespace, a.JobID)
		case servesElsewhere(snap, a):
			down = nil
		}
		list = append(list, interruption{fmt.Sprintf("%s cannot move, and is interrupted while %s reboots.", name, m.Name), down})
	}
	return list, nil
}

func isOnlyIngress(snap *state.Snapshot, n *model.Node) bool {
	servesToo := func(other *model.Node) bool {
		return other.ID != n.ID && other.Status == model.NodeStatusReady && routing.HasIngress(other)
	}
	return routing.HasIngress(n) && snap.HasRoutes() && !seq.Any(snap.Nodes(state.Range{}), servesToo)
}

// servesElsewhere reports whether an instance's group has another that serves, on another node.
func servesElsewhere(snap *state.Snapshot, a *model.Allocation) bool {
	count, _ := available(snap, groupOf(a), a.NodeID, time.Now())
	return count > 0
}

// takesWork reports whether a node is open for work, or was left closed by a reboot that was abandoned.
func takesWork(n *model.Node) bool {
	if n.SchedulingEligibility == model.NodeEligible {
		return true
	}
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

// work returns the allocations that have not ended on a node, apart from those of system jobs.
func work(snap *state.Snapshot, nodeID string) []*model.Allocation {
	return slices.Collect(seq.Filter(snap.AllocsByNode(nodeID), func(a *model.Allocation) bool {
		return !a.ClientTerminal() && a.Job.Group(a.TaskGroup) != nil && a.Job.Type != model.JobTypeSystem
	}))
}

// stays reports whether an instance of a service is tied to its machine, by a volume or because there is no other.
func stays(snap *state.Snapshot, a *model.Allocation) bool {
	alone := !seq.Any(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.ID != a.NodeID && n.Status != model.NodeStatusDown })
	return a.Job.Type == model.JobTypeService && (alone || slices.ContainsFunc(a.Volumes, func(v *model.VolumeClaim) bool { return !v.IsCSI() }))
}

// group names the instances that stand in for one another.
type group struct{ Namespace, Job, Name string }

func groupOf(a *model.Allocation) group { return group{a.Namespace, a.JobID, a.TaskGroup} }

// available counts the steady instances of a group, without those on one node. short says what is wrong with one of the others.
func available(snap *state.Snapshot, g group, exceptNode string, now time.Time) (count int, short verdict.Finding) {
	names := map[string]bool{}
	for a := range snap.AllocsByJob(g.Namespace, g.Job) {
		switch serving := verdict.Instance(snap, a, now); {
		case a.TaskGroup != g.Name || a.NodeID == exceptNode || a.Terminal():
		case serving.Reaches(verdict.Steady):
			names[a.Name] = true
		default:
			short = serving.Finding()
		}
	}
	return len(names), short
}

// promising counts the instances of a group that serve or are starting. A reboot has to leave as many.
func promising(snap *state.Snapshot, g group, now time.Time) int {
	names := map[string]bool{}
	for a := range snap.AllocsByJob(g.Namespace, g.Job) {
		if a.TaskGroup == g.Name && verdict.IsPromising(snap, a, now) {
			names[a.Name] = true
		}
	}
	return len(names)
}

func inSync(snap *state.Snapshot, g group) bool {
	pair := snap.Pair(g.Namespace, g.Job)
	return pair.CanTakeOver() && verdict.Replica(snap, cmp.Or(snap.Volume(pair.Primary.VolumeID), &model.HostVolume{})).Current
}

// dataWork names a release command or an operation that is at work on the data of an instance, or returns "".
func dataWork(snap *state.Snapshot, a *model.Allocation) string {
	for r := range snap.ActiveReleases() {
		if r.Namespace != a.Namespace || r.Status != apps.BackingUp && r.Status != apps.Migrating {
			continue
		}
		if r.App == apps.NameOf(a.Job) || slices.Contains(snap.UsersOf(a.Namespace, a.JobID), r.App) {
			return fmt.Sprintf("v%d of %s is %s", r.Number, hint.Qualified(r.Namespace, r.App), r.Status)
		}
	}
	for op := range snap.OperationsIn(a.Namespace) {
		if op.Status.Active() && slices.Contains(op.Apps, apps.NameOf(a.Job)) {
			return op.Name() + " is in progress"
		}
	}
	return ""
}
