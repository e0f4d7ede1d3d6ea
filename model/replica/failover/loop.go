package failover

import (
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/replica"
)

const (
	// silenceLimit is how long a member may be out of touch with the other before that goes on without it. A standby asks its primary
	// for a sign of life every three seconds.
	silenceLimit = 5 * time.Second
	// doubtLimit is how long something that two reports may show by chance must last.
	doubtLimit = 2 * time.Second
	// restartLimit is how long a primary that was told to restart may take for that. Replacing it would cost a new copy.
	// After a switch, commits wait as long for the former primary.
	restartLimit = 30 * time.Second
	// hungLimit is for a primary that still sends its log, but fails its health check.
	hungLimit = 30 * time.Second
	// lostLimit lets a replica's machine reboot. stuckLimit is for one that answers, but does not stream.
	lostLimit  = 3 * time.Minute
	stuckLimit = 10 * time.Minute
	// switchLimit ends a planned switch whose primary does not stop.
	switchLimit = 5 * time.Minute
	// reportLag is how long before a switch a timer may have begun to count.
	reportLag = 250 * time.Millisecond
	// copyPause lies between a failed copy and the next.
	copyPause = 2 * time.Second
	// joinBytes is how close a replica must be before commits wait for it.
	joinBytes = 16 << 20
)

// timer measures for how long a condition has held.
type timer struct {
	since time.Time
	held  time.Duration
}

func (t *timer) track(now time.Time, holds bool) {
	if !holds || t.since.IsZero() {
		t.since = now
	}
	t.held = now.Sub(t.since)
}

// Loop has the timers of one pair. A new leader begins with the zero value.
type Loop struct {
	slot    string
	problem string
	// confirmed is the primary's last Confirmed, and received the replica's last Position.
	confirmed, received uint64
	// restart is the primary's last Restart, and patientUntil the end of the time that it has for that.
	restart      int64
	patientUntil time.Time
	// settings and rules are the last that the primary is known to have had. announced is the replica's last Announced.
	settings, rules, announced string

	// unheard is about what the replica hears of the primary, and stalled about what the primary hears of the replica.
	down, unheard, stalled, ahead   timer
	away, stuck, waiting, switching timer
	hung, sameProblem, otherRules   timer
	unwritable, absent              timer
}

// step is one call of Loop.Step.
type step struct {
	*Loop
	*Facts
	now  time.Time
	pair *replica.Pair
}

// Step decides what to do about a pair. It is to be called a few times a second.
func (l *Loop) Step(now time.Time, p *replica.Pair, f *Facts) Decision {
	if l.slot != p.Slot { // the members have changed
		*l = Loop{slot: p.Slot, restart: f.Primary.Restart}
	}
	s := &step{Loop: l, Facts: f, now: now, pair: p}
	s.track()
	for _, rule := range []func() *replica.Pair{s.identify, s.takeOver, s.takeBack, s.goAlone, s.retire, s.join, s.planSwitch, s.describe} {
		if next := rule(); next != nil {
			return Decision{Next: next}
		}
	}
	return Decision{Primary: s.orderPrimary(), Replica: s.orderReplica(), Place: s.needsNode()}
}

func (s *step) track() {
	primary, standby := &s.Primary, &s.Replica
	if primary.Restart > s.restart {
		s.restart, s.patientUntil = primary.Restart, s.now.Add(restartLimit)
	}
	if standby.Announced != "" && standby.Announced != s.announced {
		s.announced = standby.Announced
		s.settings, s.rules, _ = strings.Cut(s.announced, " ")
	}
	if s.leads() {
		s.settings, s.rules = primary.Settings, primary.Rules
	}
	s.otherRules.track(s.now, s.lacksRules())
	s.down.track(s.now, !s.leads() && !s.Stopped)
	if standby.State == Standby && standby.Streams {
		s.unheard.since = s.now.Add(-standby.Quiet)
	}
	s.unheard.track(s.now, standby.State == Standby)
	behind := primary.Confirmed == 0 || primary.Confirmed == s.confirmed && primary.Confirmed < primary.Position
	asked := s.now.Add(-primary.Age) // a report that is late says nothing about the time since
	s.stalled.track(asked, s.leads() && behind && s.pair.Mode != replica.Alone)
	s.ahead.track(asked, s.replicaIsAhead())
	onlySlow := primary.Age >= doubtLimit && standby.Position != s.received // it does not answer its node, but its log grows
	s.unwritable.track(s.now, s.leads() && primary.Health == CannotWrite && !onlySlow)
	s.confirmed, s.received = primary.Confirmed, standby.Position
	s.absent.track(s.now, standby.State == Silent)
	s.hung.track(s.now, primary.Unhealthy && !standby.Unhealthy && standby.Streams && !s.pair.Switching && s.now.After(s.patientUntil))
	s.away.track(s.now, s.leads() && standby.State == Silent && primary.Confirmed == 0)
	s.stuck.track(s.now, s.leads() && standby.State != Copying && primary.Confirmed == 0)
	s.waiting.track(s.now, standby.State == Waiting)
	s.switching.track(s.now, s.pair.Switching)
	problem := s.diagnose()
	s.sameProblem.track(s.now, problem == s.problem)
	s.problem = problem
}

// leads reports whether the primary is known to run as one.
func (s *step) leads() bool { return s.Primary.State == Primary }

// replicaIsAhead reports whether the primary has lost log that it had sent, as on a disk that only pretends to flush.
func (s *step) replicaIsAhead() bool {
	return s.leads() && s.Replica.State == Standby && !s.Replica.Streams && s.Replica.Position > s.Primary.Position
}

// lacksRules reports whether the replica might admit somebody whom the primary refuses.
func (s *step) lacksRules() bool {
	return s.rules != "" && s.Replica.State == Standby && s.Replica.Rules != s.rules
}

// canTakeOver reports whether the replica has every acknowledged commit, and can be promoted now.
func (s *step) canTakeOver() bool {
	r := &s.Replica
	return s.pair.Mode == replica.InSync && r.State == Standby && r.Data == s.pair.Replica.Data && !r.Stopping && !r.Lost && !s.Stopped && !s.Restoring
}

// replicaCanWrite reports whether the replica would do better than a primary that cannot write.
func (s *step) replicaCanWrite() bool {
	return s.Replica.Health != CannotWrite && s.Replica.Age < doubtLimit && !s.Replica.Cramped
}

// identify notices that a volume has other data than the record says, or is gone.
func (s *step) identify() *replica.Pair {
	p, next := s.pair, *s.pair
	switch data := s.Primary.Data; {
	case s.Primary.Deleted && s.Successor != "":
		next = *p.WithoutReplica(true).WithoutFallbacks()
		next.Primary, next.Promoting = replica.Member{VolumeID: s.Successor}, false
	case p.Primary.Data == "" && data != "" && s.leads():
		next.Primary.Data = data
	case p.Primary.Data != "" && data != "" && data != p.Primary.Data: // it was restored, so the replica has what came before
		next = *p.WithoutReplica(true).WithoutFallbacks()
		next.Primary.Data = data
	case p.Replica.VolumeID != "" && s.Replica.Deleted:
		next = *p.WithoutReplica(false)
	case s.Replica.State != Silent && s.Replica.Data != p.Replica.Data:
		next.Replica.Data, next.Mode, next.Switching = s.Replica.Data, replica.Alone, false
	case p.CanTakeBack() && s.leads() && s.Wanted && s.mayFollow():
		next.Promoting, next.Mode = false, replica.Joining // so that no commit is on the new primary alone
	case p.Promoting && (s.leads() || !s.Wanted):
		next.Promoting = false
	default:
		return nil
	}
	return &next
}

// takeOver promotes the replica.
func (s *step) takeOver() *replica.Pair {
	if !s.canTakeOver() || s.lacksRules() {
		return nil
	}
	t := replica.Takeover{At: s.now.UnixNano(), From: s.Primary.Node, To: s.Replica.Node}
	lacksSettings := s.settings != "" && s.Replica.Settings != s.settings
	switch {
	case s.Primary.Deleted:
		t.Cause = "the primary's volume was deleted"
	case s.Primary.Lost:
		t.Cause = "the primary's node was lost"
	case s.ahead.held >= doubtLimit:
		t.Cause = "the primary had lost a part of its log"
	case s.pair.Switching && !s.leads() && !s.Replica.Streams:
		if lacksSettings {
			t.Cause = "the primary was stopped" + repeatSettings
		}
		return s.pair.Promoted(t) // a server that shuts down first sends all of its log, so it can follow later
	case s.down.held >= doubtLimit && s.unheard.held >= silenceLimit && s.now.After(s.patientUntil):
		t.Cause = "the primary did not answer"
	case s.hung.held >= hungLimit:
		t.Cause = "the primary admitted no connections"
	case s.unwritable.held >= silenceLimit && s.replicaCanWrite():
		t.Cause = "the primary could not write: " + s.Primary.Cause
	default:
		return nil
	}
	if lacksSettings {
		t.Cause += repeatSettings
	}
	if s.pair.Asynchronous {
		t.Cause += ". The newest commits may be lost, because synchronous_commit was off or local for some"
	}
	return s.pair.Promoted(t).WithoutReplica(true)
}

const repeatSettings = ". Its last ALTER SYSTEM had not arrived, and must be repeated"

// takeBack returns to the former primary if a planned switch has lost the new one before that could acknowledge anything.
func (s *step) takeBack() *replica.Pair {
	p, former := s.pair, &s.Replica
	canStart := former.State == Waiting || former.State == Primary
	isWhole := p.CanTakeBack() && canStart && former.Data == p.Replica.Data
	neverStarts := s.down.held >= restartLimit && s.Primary.State != Standby // a standby may have much log to replay
	isGone := s.Primary.Lost || s.Primary.Deleted || neverStarts
	if !isWhole || !isGone {
		return nil
	}
	t := replica.Takeover{At: s.now.UnixNano(), From: s.Primary.Node, To: former.Node, Cause: "the new primary was lost during a switch"}
	return p.Promoted(t).WithoutReplica(false)
}

// goAlone lets the primary commit without the replica.
func (s *step) goAlone() *replica.Pair {
	p := s.pair
	ignores := p.Mode == replica.InSync && s.Primary.WaitsFor != p.Slot // a superuser has changed the setting
	leaves := s.Replica.Stopping && !s.Stopped && !s.Primary.Stopping
	isGone := leaves || s.stalled.held >= silenceLimit
	if s.awaitsFormer() {
		isGone = !s.mayFollow() || s.stalled.held >= restartLimit
	}
	lacks := s.leads() && !s.replicaIsAhead() && (ignores || isGone)
	if p.Mode == replica.Alone || !lacks && !s.Restoring && s.otherRules.held < silenceLimit {
		return nil
	}
	next := *p
	next.Mode, next.Switching = replica.Alone, false
	return &next
}

// awaitsFormer reports whether commits wait for a replica that does not stream yet after a planned switch.
func (s *step) awaitsFormer() bool {
	t := s.pair.Takeover
	return s.pair.Mode == replica.Joining && t != nil && t.Cause == "" && s.Primary.Confirmed == 0
}

// mayFollow reports whether a former primary can be expected back as the replica. One on a node that is drained is replaced instead.
func (s *step) mayFollow() bool {
	r := &s.Replica
	hasDiverged := r.State == Primary || r.State == Waiting && !s.canFollow()
	return !r.Lost && !r.Draining && !hasDiverged
}

// retire gives up a replica that can never follow the primary. There is no rewinding: its data is set aside, and copied afresh.
func (s *step) retire() *replica.Pair {
	r := &s.Replica
	isEmpty := (r.State == Waiting || r.State == Copying) && r.Data == ""
	switch {
	case s.pair.Mode != replica.Alone || s.pair.Replica.VolumeID == "":
		return nil
	case isEmpty && s.Primary.Lost && !s.leads(): // its volume would keep a backup from being restored on its node
		return s.pair.WithoutReplica(true)
	case !s.leads():
		return nil
	case r.State == Primary, r.State == Waiting && r.Data != "" && !s.canFollow():
		return s.pair.WithoutReplica(true)
	case s.Primary.SlotLost && s.Primary.Slot == s.pair.Slot, r.State == Starting && s.stuck.held >= stuckLimit:
		return s.pair.WithoutReplica(false)
	}
	return nil
}

// canFollow reports whether a former primary has ended its log before the present one was promoted.
func (s *step) canFollow() bool {
	return s.Replica.Position != 0 && s.Replica.Position < s.Primary.Fork
}

// join makes commits wait for a replica that has caught up, and then records that it has them all.
func (s *step) join() *replica.Pair {
	p, next := s.pair, *s.pair
	streams := s.leads() && s.Primary.Slot == p.Slot && s.Primary.Confirmed != 0 && s.Replica.State == Standby && !s.Replica.Stopping
	switch {
	case p.Replica.VolumeID == "" || !streams || s.Restoring || s.lacksRules():
		return nil
	case p.Mode == replica.Alone && s.Primary.Confirmed+joinBytes >= s.Primary.Position:
		next.Mode = replica.Joining
	case p.Mode == replica.Joining && s.Joined == p.ModifyIndex && s.Primary.WaitsFor == p.Slot:
		next = *p.WithoutFallbacks()
		next.Mode, next.Problem = replica.InSync, ""
	default:
		return nil
	}
	return &next
}

// planSwitch hands the primary's role over before its instance or its node goes away.
func (s *step) planSwitch() *replica.Pair {
	next := *s.pair
	mayReturn := s.Replica.State == Silent && !s.Replica.Lost && s.absent.held < silenceLimit
	isHopeless := !s.canTakeOver() && !mayReturn
	isEvicted := s.Primary.Draining && !s.Replica.Draining && s.Replica.Streams
	switch {
	case next.Switching && (isHopeless || s.switching.held >= switchLimit):
		next.Switching = false
	case !next.Switching && s.canTakeOver() && (s.Primary.Stopping || isEvicted):
		next.Switching = true
	default:
		return nil
	}
	return &next
}

// describe records a problem that lasts. It leaves a joining pair alone, because a new version would make it begin again.
func (s *step) describe() *replica.Pair {
	next := *s.pair
	switch {
	case next.Mode == replica.Joining:
		return nil
	case s.leads() && s.Primary.Asynchronous != next.Asynchronous:
		next.Asynchronous = s.Primary.Asynchronous
	case s.problem != next.Problem && (s.problem == "" || s.sameProblem.held >= doubtLimit):
		next.Problem = s.problem
	default:
		return nil
	}
	return &next
}

func (s *step) diagnose() string {
	p, r := s.pair, &s.Replica
	switch {
	case s.Stopped || !s.Wanted:
		return ""
	case s.Primary.Deleted:
		return "the primary's volume was deleted"
	case s.Primary.State == Waiting && s.Primary.Data == "" && p.Primary.Data != "":
		return "the primary's volume on node " + s.Primary.Node + " has lost its data"
	case s.Primary.isUnwell():
		return "the primary " + s.Primary.ailment()
	case s.Primary.Refusal != "" && (!s.Primary.Ready || p.Mode != replica.InSync):
		return "the primary on node " + s.Primary.Node + " reports: " + s.Primary.Refusal
	case !s.leads() && s.lacksRules():
		return "the primary on node " + s.Primary.Node + " does not answer, and the replica lacks its last change of pg_hba.conf"
	case !s.leads():
		return "the primary on node " + s.Primary.Node + " does not answer"
	case r.isUnwell():
		return "the replica " + r.ailment()
	case p.Mode == replica.InSync && r.State == Standby:
		return ""
	case s.Restoring:
		return "the database is being restored"
	case p.Replica.VolumeID == "" && s.Unplaced != "":
		return s.Unplaced
	case p.Replica.VolumeID == "":
		return "a replica is being made"
	case r.Failure != "":
		return "the replica on node " + r.Node + " cannot copy the data: " + r.Failure
	case r.State == Copying:
		return "the replica on node " + r.Node + " copies the data"
	case r.State != Standby:
		return "the replica on node " + r.Node + " does not answer"
	case s.Primary.Confirmed == 0:
		return "the replica on node " + r.Node + " does not reach the primary"
	case s.lacksRules():
		return strings.TrimSuffix("the replica on node "+r.Node+" lacks the primary's pg_hba.conf: "+r.Refusal, ": ")
	}
	return "the replica on node " + r.Node + " catches up"
}

func (s *Side) isUnwell() bool { return s.Health == CannotWrite || s.Health == CannotLogIn }

func (s *Side) ailment() string {
	if s.Health == CannotLogIn {
		return "on node " + s.Node + " does not let its node log in: " + s.Cause
	}
	return "on node " + s.Node + " cannot write: " + s.Cause
}

// needsNode reports whether a new replica is to be made. That needs a primary to copy from.
func (s *step) needsNode() bool {
	if !s.Wanted || s.Stopped || s.Restoring || !s.leads() || !s.Primary.Ready || s.pair.Switching {
		return false
	}
	evicted := s.Replica.Removed || s.Replica.Draining && !s.Rebooting
	return s.pair.Replica.VolumeID == "" || evicted || s.away.held >= lostLimit || s.stuck.held >= stuckLimit
}
