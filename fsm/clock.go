package fsm

import (
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/routing"
)

// RewindClock sets the cluster's time back to the log entry's time, after a wrong clock advanced it to From. It corrects the
// timestamps that deadlines and timers depend on, and leaves purely historical ones unchanged. No value.
type RewindClock struct{ From int64 }

func (c *RewindClock) apply(x *tx) (result, error) {
	if c.From > x.time {
		r := &redating{tx: x, by: c.From - x.time}
		r.tokens()
		r.scheduling()
		r.upkeep()
	}
	return nil, nil
}

//msgp:ignore redating

// redating is a transaction that corrects the timestamps in stored rows after the clock was wrong.
type redating struct {
	tx      *tx
	by      int64
	changed bool // a time of the current row was corrected
}

// redate calls edit on a shallow copy of each row, and stores the copy if edit corrected a timestamp.
func redate[T any](r *redating, rows iter.Seq[*T], edit func(*T)) {
	for _, row := range slices.Collect(rows) {
		next := *row
		r.changed = false
		edit(&next)
		if r.changed {
			r.tx.Put(&next)
		}
	}
}

// past caps an event's timestamp at the current time, so that a timer which counts from the event restarts now.
func (r *redating) past(at int64) int64 {
	r.changed = r.changed || at > r.tx.time
	return min(at, r.tx.time)
}

// due shifts a deadline so that the time remaining stays the same.
func (r *redating) due(at int64) int64 {
	return max(r.past(at), at-r.by)
}

func (r *redating) dueTime(at time.Time) time.Time {
	if !at.After(r.tx.now()) {
		return at
	}
	return time.Unix(0, r.due(at.UnixNano())).UTC()
}

func (r *redating) pastSecond(at int64) int64 {
	return r.past(at*int64(time.Second)) / int64(time.Second)
}

// tokens corrects the expiry of tokens created while the clock was wrong. Older tokens already have the right expiry.
func (r *redating) tokens() {
	for _, row := range slices.Collect(r.tx.ACLRows(acl.Tokens, state.Range{})) {
		if t := *row.Token; t.CreateTime.After(r.tx.now()) {
			t.CreateTime, t.ModifyIndex = r.tx.now(), r.tx.index
			if t.ExpirationTime != nil {
				t.ExpirationTime = new(r.dueTime(*t.ExpirationTime))
			}
			r.tx.Put(&t)
		}
	}
	for _, row := range slices.Collect(r.tx.ACLRows(acl.OneTimeTokens, state.Range{})) {
		r.tx.Delete(row.OneTime)
	}
	redate(r, r.tx.JoinTokens(), func(t *join.Token) {
		if t.CreateTime > r.tx.time {
			t.CreateTime, t.ExpireTime = r.past(t.CreateTime), r.due(t.ExpireTime)
		}
	})
	redate(r, r.tx.SigningKeys(), func(k *model.SigningKey) { k.CreateTime = r.past(k.CreateTime) })
}

func (r *redating) scheduling() {
	for _, job := range slices.Collect(r.tx.Jobs(state.Range{})) {
		if l := r.tx.Launches(job.Namespace, job.ID); l != nil && l.Slot > r.tx.seconds() {
			next := *l
			next.Slot, next.ModifyIndex = r.tx.seconds(), r.tx.index
			r.tx.Put(&next)
		}
	}
	redate(r, r.tx.Nodes(state.Range{}), func(n *model.Node) {
		n.StatusUpdatedAt, n.ModifyIndex = r.pastSecond(n.StatusUpdatedAt), r.tx.index
		if n.DrainStrategy != nil {
			n.DrainStrategy = new(*n.DrainStrategy)
			n.DrainStrategy.ForceDeadline = r.dueTime(n.DrainStrategy.ForceDeadline)
		}
	})
	redate(r, r.tx.Evals(state.Range{}), func(e *model.Evaluation) {
		e.CreateTime, e.ModifyTime = r.past(e.CreateTime), r.past(e.ModifyTime)
		e.WaitUntil, e.ModifyIndex = r.dueTime(e.WaitUntil), r.tx.index
	})
	redate(r, r.tx.Deployments(state.Range{}), func(d *model.Deployment) {
		*d = *d.Copy()
		d.ModifyTime, d.ModifyIndex = r.past(d.ModifyTime), r.tx.index
		for _, g := range d.TaskGroups {
			g.RequireProgressBy = r.dueTime(g.RequireProgressBy)
		}
	})
	redate(r, r.tx.Allocs(state.Range{}), func(a *model.Allocation) {
		a.CreateTime, a.ModifyTime = r.past(a.CreateTime), r.past(a.ModifyTime)
		a.ModifyIndex = r.tx.index
	})
}

func (r *redating) upkeep() {
	redate(r, r.tx.ActiveReleases(), func(release *apps.Record) {
		release.Work, release.ModifyIndex = new(*release.Work), r.tx.index
		release.CreateTime, release.Work.Began = r.past(release.CreateTime), r.past(release.Work.Began)
	})
	redate(r, r.tx.Silences(), func(s *alert.Silence) { s.Until = r.due(s.Until) })
	redate(r, r.tx.Alerts(), func(a *alert.Alert) { a.StartedAt, a.EndedAt = r.past(a.StartedAt), r.past(a.EndedAt) })
	redate(r, r.tx.Certificates(), func(c *routing.Certificate) {
		c.RetryAt, c.CheckAt, c.ModifyIndex = r.due(c.RetryAt), r.due(c.CheckAt), r.tx.index
		if c.NotBefore > r.tx.time || c.RenewAt > c.NotAfter {
			c.RenewAt = r.past(c.RenewAt)
		}
	})
	redate(r, r.tx.AllVolumeCopies(), func(c *model.VolumeCopies) {
		if c.Standby != nil {
			c.Standby = new(*c.Standby)
			c.Standby.Since = r.past(c.Standby.Since)
			if c.Standby.At > r.tx.time { // the standby must not look more recent than it is
				c.Standby.At, r.changed = c.Standby.At-r.by, true
			}
		}
	})
	if now := r.tx.BackupConfig(); now != nil {
		next := *now
		next.OverdueAt, next.ModifyIndex = r.due(next.OverdueAt), r.tx.index
		for _, a := range []*backup.Activity{&next.Saving, &next.Verifying} {
			for _, at := range []*int64{&a.Next, &a.Started, &a.Ended, &a.Succeeded} {
				*at = r.past(*at) // the next run starts at once, and then returns to the schedule
			}
		}
		r.tx.Put(&next)
	}
}
