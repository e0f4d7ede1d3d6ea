package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/workload"
)

const (
	// scheduleRecovery is how long after the last fault a due periodic launch may remain neither launched nor skipped.
	scheduleRecovery = 2 * time.Minute
	// maxSlotDelay is how late a periodic launch may be made or skipped when there are no faults. It allows for a leader election.
	maxSlotDelay = 15 * time.Second
	// launchWindow is the period, after periodic jobs have recovered from the faults, during which every scheduled launch must happen.
	launchWindow = 40 * time.Second
	// hangupInterval is the time between checks of whether the periodic schedules have recovered.
	hangupInterval = 2 * time.Second
)

// dispatchTokens are the idempotency tokens for dispatches. There are only a few, so that they get reused.
var dispatchTokens = []string{"", "", "t1", "t2", "t3"}

// launchConfig configures a launchUser, the simulated user of periodic and parameterized jobs.
type launchConfig struct {
	write writeFunc
	// state is the newest committed state.
	state func() *state.Snapshot
	// clock returns the leader's view of the cluster's time, or false if there is no leader.
	clock func() (time.Time, bool)
	// launched reports whether a periodic job was ever launched for a scheduled time.
	launched func(parent string, slot time.Time) bool
	// mark is the meta key that holds each job version's unique marker.
	mark string
}

// launchUser is a simulated user that registers, dispatches, force-launches and stops periodic and parameterized jobs while
// faults happen. Afterwards it checks that the schedules recover in time, and then miss no launch. Finally it stops the
// periodic jobs, so that the cluster can settle.
type launchUser struct {
	*engine.Engine
	cfg      launchConfig
	n        int
	acts     bool
	over     bool // the faults have ended
	checking bool // the final check is under way
	open     bool // a write is under way
}

func newLaunchUser(e *engine.Engine, cfg launchConfig) *launchUser {
	return &launchUser{Engine: e, cfg: cfg}
}

// busy tells whether a write or the final check is under way.
func (u *launchUser) busy() bool { return u.checking || u.open }

// begin starts the user, which acts until end is called.
func (u *launchUser) begin() {
	u.acts = true
	u.After(u.Between(0, 3*time.Second), u.act)
}

var launchJobs = []string{"p1", "p2", "d1"}

// act makes one random write, and schedules the next when the outcome is known.
func (u *launchUser) act() {
	if u.over {
		return
	}
	next := func() { u.After(u.Between(500*time.Millisecond, 6*time.Second), u.act) }
	id := launchJobs[u.Rand.IntN(len(launchJobs))]
	row := u.cfg.state().Job(model.DefaultNamespace, id)
	switch roll := u.Rand.IntN(100); {
	case row == nil || roll < 20:
		u.register(id, next)
	case roll < 28:
		u.deregister(id, roll < 24, next)
	case id == "d1":
		u.dispatch(id, next)
	case roll < 45:
		u.write(sending(msg.JobForce, msg.JobForceRequest{JobID: id}), next)
	default:
		next()
	}
}

func (u *launchUser) register(id string, next func()) {
	u.n++
	job := workload.Job(u.Rand, id, map[string]string{u.cfg.mark: fmt.Sprintf("launches-%d", u.n)})
	u.write(sending(msg.JobRegister, msg.JobRegisterRequest{Job: job}), next)
}

func (u *launchUser) deregister(id string, purge bool, next func()) {
	u.write(sending(msg.JobDeregister, msg.JobDeregisterRequest{JobID: id, Purge: purge}), next)
}

// dispatch launches a child. A request with a token has no request id: the token alone must make a
// retry return the same child.
func (u *launchUser) dispatch(id string, next func()) {
	token := dispatchTokens[u.Rand.IntN(len(dispatchTokens))]
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		r := &msg.JobDispatchRequest{JobID: id, Payload: []byte(token), Meta: map[string]string{"input": token}, Token: token}
		if token == "" {
			r.RequestID = rid
		}
		_, err := msg.JobDispatch.Call(ctx, to, r)
		return err
	}, next)
}

// write sends a write and ignores a refusal, since the job may be stopped.
func (u *launchUser) write(handle func(ctx context.Context, to rpc.Caller, rid string) error, next func()) {
	u.open = true
	u.cfg.write(handle, func(error) {
		u.open = false
		next()
	})
}

// end stops the user's writes and starts the final check. It is called once, when the faults end.
func (u *launchUser) end() {
	u.over, u.checking = true, u.acts
	if u.acts {
		u.await(u.Now.Add(scheduleRecovery))
	}
}

// periodic yields the jobs whose schedules are active.
func (u *launchUser) periodic(yield func(*model.Job, *cron.Schedule)) {
	for _, id := range launchJobs {
		job := u.cfg.state().Job(model.DefaultNamespace, id)
		if job == nil || job.Periodic == nil || job.Stop || !job.Periodic.Enabled {
			continue
		}
		schedule, err := cron.Of(job.Periodic)
		if err != nil {
			u.Fail("%s: %v", id, err)
			return
		}
		yield(job, schedule)
	}
}

// undecided describes an overdue periodic run that was neither launched nor skipped, or returns "".
func (u *launchUser) undecided(now time.Time) (out string) {
	u.periodic(func(job *model.Job, schedule *cron.Schedule) {
		row := u.cfg.state().Launches(job.Namespace, job.ID)
		if row == nil {
			out = job.ID + " has no schedule"
		} else if slot := schedule.Last(time.Unix(row.Slot, 0), now.Add(-maxSlotDelay)); !slot.IsZero() {
			out = fmt.Sprintf("%s is due since %v, and it is %v", job.ID, slot, now)
		}
	})
	return out
}

// await waits until every periodic run that is due has been launched or skipped.
func (u *launchUser) await(until time.Time) {
	now, led := u.cfg.clock()
	why := u.undecided(now)
	switch {
	case !led:
		why = "nobody leads"
	case u.open:
		why = "a write is under way"
	}
	switch {
	case why == "":
		u.After(launchWindow, func() { u.checkSlots(now) })
	case !u.Now.Before(until):
		u.Fail("%s after the last fault, %s", scheduleRecovery, why)
	default:
		u.After(hangupInterval, func() { u.await(until) })
	}
}

// checkSlots checks that every periodic run scheduled since a given time was launched, and then stops the periodic jobs.
func (u *launchUser) checkSlots(since time.Time) {
	if now, led := u.cfg.clock(); led {
		u.periodic(func(job *model.Job, schedule *cron.Schedule) {
			row := u.cfg.state().Launches(job.Namespace, job.ID)
			for _, slot := range schedule.Slots(since, now.Add(-maxSlotDelay), 1000) {
				skipped := job.Periodic.ProhibitOverlap && row.Slot >= slot.Unix()
				if !skipped && !u.cfg.launched(job.ID, slot) {
					u.Fail("%s was not launched at %v, and it is %v", job.ID, slot, now)
				}
			}
		})
	}
	u.deregister("p1", false, func() { u.deregister("p2", false, func() { u.checking = false }) })
}
