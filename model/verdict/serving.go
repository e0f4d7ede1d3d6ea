package verdict

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/listening"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/standing"
)

// Level says how far an instance has come. Each level includes those before it.
type Level uint8

// The levels of Serving. Whether visitors can reach the instances is asked of their job: see Reach.
const (
	Absent    Level = iota // it has ended, is told to stop, or its node is down
	Placed                 // it has a node
	Started                // its tasks run
	Listening              // its start hooks have ended, and the ports of its services are open
	Passing                // its checks pass, so it gets connections
	Steady                 // all of that has held for its min_healthy_time
)

// The codes of Serving.
const (
	Missing      Code = "missing"
	Ended        Code = "ended"
	NodeDown     Code = "node_down"
	NotStarted   Code = "not_started"
	Restarting   Code = "restarting"
	Warming      Code = "warming"
	Unregistered Code = "unregistered"
	PortClosed   Code = "port_closed"
	CheckPending Code = "check_pending"
	CheckFails   Code = "check_fails"
	Unproven     Code = "unproven"
)

// The codes of Writing.
const (
	CannotWrite    Code = "cannot_write"
	WritesUnproven Code = "writes_unproven"
)

// Serving is the verdict on an instance. It is cheap to make, because its texts are built on demand.
type Serving struct {
	Level Level
	// Code says what keeps it from the next level.
	Code Code
	// SteadyAt is when a Passing instance becomes Steady if nothing changes, or zero for never.
	SteadyAt time.Time

	alloc   *model.Allocation
	service *model.AllocService // the one that Code is about, if any
	check   *model.CheckState
}

// Nodes is the part of the state that the verdict on an instance needs.
type Nodes interface{ Node(id string) *model.Node }

// Reaches reports whether the instance has at least a level.
func (s Serving) Reaches(level Level) bool { return s.Level >= level }

// Fails reports whether the instance has a fault, as opposed to serving, starting or having ended.
func (s Serving) Fails() bool { return s.Code == CheckFails || s.Code == Restarting }

// FailsSince returns when the check that the instance fails turned critical, by its node's clock, or zero if it fails none.
func (s Serving) FailsSince() time.Time {
	if s.Code != CheckFails {
		return time.Time{}
	}
	return time.Unix(0, s.check.Since)
}

// Reported judges an instance by its last report alone, which allows at most Passing. It is for callers that cannot read nodes.
func Reported(a *model.Allocation) Serving {
	if a.Terminal() {
		return Serving{Code: Ended, alloc: a}
	}
	return ofTasks(a)
}

// Stub returns an allocation as lists show it, with what its status needs of the verdict.
func Stub(jobs Jobs, a *model.Allocation, resources, taskStates bool) *model.AllocListStub {
	stub := a.Stub(resources, taskStates)
	stub.Spare = a.Job != nil && apps.Replicated(a.Job) && !jobs.MayServe(a)
	switch s := Reported(a); {
	case s.Code == NotStarted:
		stub.Starting = "its tasks have not started"
	case s.Reaches(Started) && !s.Fails():
		stub.Starting = s.Cause()
	}
	return stub
}

// Instance judges an instance, which is steady as its update block defines it.
func Instance(nodes Nodes, a *model.Allocation, now time.Time) Serving {
	update := cmp.Or(groupOf(a).Update, &model.UpdateStrategy{})
	return steadyAfter(nodes, a, update.MinHealthyTime, now)
}

// Successor judges an instance that takes over from one that moves. It is steady as its migrate block defines it.
func Successor(nodes Nodes, a *model.Allocation, now time.Time) Serving {
	migrate := groupOf(a).Migrate
	if migrate == nil {
		migrate = model.NewMigrateStrategy()
	}
	return steadyAfter(nodes, a, migrate.MinHealthyTime, now)
}

// Patience returns how long an instance may take from its start until it is Passing.
func Patience(a *model.Allocation) time.Duration {
	update := cmp.Or(groupOf(a).Update, &model.UpdateStrategy{})
	return cmp.Or(update.HealthyDeadline, model.NewUpdateStrategy().HealthyDeadline) + a.StartAllowance()
}

func steadyAfter(nodes Nodes, a *model.Allocation, minHealthyTime time.Duration, now time.Time) Serving {
	s, n := Reported(a), nodes.Node(a.NodeID)
	switch {
	case s.Code == Ended:
		return s
	case n == nil || n.Status == model.NodeStatusDown || a.ClientStatus == model.ClientUnknown:
		return Serving{Code: NodeDown, alloc: a}
	case !s.Reaches(Passing):
		return s
	case len(a.Services) == 0 && declaresServices(a):
		return Serving{Level: Started, Code: Unregistered, alloc: a} // a node also withdraws them before it restarts a task
	}
	s.Code = Unproven
	since, _ := StartedAt(a)
	s.SteadyAt = Later(since, checksPassSince(a)).Add(minHealthyTime)
	if !s.SteadyAt.After(now) {
		s.Level, s.Code = Steady, ""
	}
	return s
}

func groupOf(a *model.Allocation) *model.TaskGroup {
	if g := a.Job.Group(a.TaskGroup); g != nil {
		return g
	}
	return &model.TaskGroup{}
}

func declaresServices(a *model.Allocation) bool {
	g := groupOf(a)
	if g.OnSuccess == model.SuccessRepeats { // they are withdrawn between its runs
		return false
	}
	for _, t := range g.Tasks {
		if state := a.TaskStates[t.Name]; len(t.Services) > 0 && state != nil && state.State == model.TaskRunning {
			return true
		}
	}
	return len(g.Services) > 0
}

// ofTasks judges what a node has reported of an instance, even if that is told to stop.
func ofTasks(a *model.Allocation) Serving {
	_, runs := StartedAt(a)
	s := ofServices(a)
	for _, t := range a.TaskStates {
		switch {
		case t == nil:
		case !runs && t.State == model.TaskPending && (t.Restarts > 0 || !t.StartedAt.IsZero()):
			return Serving{Level: Placed, Code: Restarting, alloc: a}
		case t.Warming && s.Code != CheckFails:
			s = Serving{Level: Started, Code: Warming, alloc: a}
		}
	}
	if !runs {
		return Serving{Level: Placed, Code: NotStarted, alloc: a}
	}
	return s
}

func ofServices(a *model.Allocation) Serving {
	s := Serving{Level: Passing, alloc: a}
	var closed *model.AllocService
	for _, service := range a.Services {
		awaitsPort, isDeaf := service.Status == model.CheckPending, false
		for _, c := range service.Checks {
			pending := c.Status == model.CheckPending
			isDeaf = isDeaf || isPortRemark(c)
			awaitsPort = awaitsPort && (!pending || c.Name == listening.PortCheck)
			switch {
			case c.Ignored || s.Code == CheckFails:
			case c.Status == model.CheckCritical:
				s = Serving{Level: Listening, Code: CheckFails, alloc: a, service: service, check: c}
			case pending && s.Code == "":
				s = Serving{Level: Listening, Code: CheckPending, alloc: a, service: service, check: c}
			}
		}
		if (awaitsPort || isDeaf) && closed == nil {
			closed = service
		}
	}
	if closed != nil {
		s.Level = Started
		if s.Code == "" {
			s.Code, s.service = PortClosed, closed
		}
	}
	return s
}

// isPortRemark reports whether a check says that a route's port has never opened, although the job does not demand that.
func isPortRemark(c *model.CheckState) bool {
	return c.Name == listening.PortCheck && c.Ignored && c.Status == model.CheckCritical
}

// Writing says why an instance of PostgreSQL is not known to take writes, although it runs.
func Writing(a *model.Allocation) Finding {
	for _, service := range a.Services {
		for _, c := range service.Checks {
			if c.Name != replica.WritesCheck || !apps.IsPostgres(a.Job) {
				continue
			}
			f := Finding{Code: WritesUnproven, Cause: "its server on node " + a.NodeName + " reports " + c.Output}
			if c.Status == model.CheckCritical {
				f.Code = CannotWrite
			}
			return f
		}
	}
	return Finding{}
}

// Cause says what keeps the instance from the next level, or returns "".
func (s Serving) Cause() string {
	switch s.Code {
	case Ended, NotStarted, Restarting:
		return standing.OfAlloc(standing.Stub(s.alloc)).String()
	case NodeDown:
		return "its node " + s.alloc.NodeName + " is down"
	case Warming:
		return "its post_start or startup_check has not passed yet"
	case Unregistered:
		return "its services are not registered"
	case PortClosed:
		return fmt.Sprintf("service %q is not ready yet", s.service.Name)
	case CheckPending:
		text := fmt.Sprintf("check %q of service %q has not passed yet", s.check.Name, s.service.Name)
		if s.check.Output != "" {
			text += ": " + s.check.Output
		}
		return text
	case CheckFails:
		return s.alloc.FailingCheck()
	case Unproven:
		return "it has served for less than its min_healthy_time"
	}
	return ""
}

// Finding names the instance, and says what keeps it from the next level.
func (s Serving) Finding() Finding {
	if s.Code == "" {
		return Finding{}
	}
	return Finding{Code: s.Code, Cause: s.alloc.Name + ": " + s.Cause(), Cure: explain(s.alloc.Namespace, s.alloc.JobID)}
}

func explain(namespace, job string) string {
	return "see steppe explain " + hint.InNamespace(namespace, hint.Word(job))
}
