package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// UpdateAlerts ends alerts, begins new ones, rewords those that fire, and removes ended ones. It is idempotent, so it can safely be
// proposed twice. No value.
type UpdateAlerts struct {
	End     []AlertEnd     `msg:",omitempty"`
	Begin   []*alert.Alert `msg:",omitempty"`
	Reword  []AlertText    `msg:",omitempty"`
	Collect []string       `msg:",omitempty"`
}

// AlertText has the present Cause and Next of an alert that fires.
type AlertText struct{ ID, Cause, Next string }

// AlertEnd names an alert that ends, with its EndReason.
type AlertEnd struct{ ID, Reason string }

func (c *UpdateAlerts) apply(x *tx) (result, error) {
	for _, end := range c.End {
		if now := x.Alert(end.ID); now != nil && now.Fires() {
			next := *now
			next.EndedAt = max(x.time, now.StartedAt+1)
			next.EndReason = end.Reason
			next.EndedSilent = alert.SilencedUntil(now, x.Silences(), x.time) > 0
			next.ModifyIndex = x.index
			x.Put(&next)
		}
	}
	for _, a := range c.Begin {
		if a == nil || a.ID == "" || a.Key == "" {
			return nil, model.Errorf(model.CodeInvalid, "an alert needs an id and a key")
		}
		same := func(b *alert.Alert) bool { return b.Fires() && b.Kind == a.Kind && b.Covers(a.Severity) }
		if x.Alert(a.ID) == nil && !seq.Any(x.AlertsAbout(a.Key), same) {
			a.StartedAt, a.NamespaceID = x.time, x.NamespaceID(a.Namespace)
			a.CreateIndex, a.ModifyIndex = x.index, x.index
			x.Put(a)
		}
	}
	for _, text := range c.Reword {
		if now := x.Alert(text.ID); now != nil && now.Fires() {
			next := *now
			next.Cause, next.Next, next.ModifyIndex = text.Cause, text.Next, x.index
			x.Put(&next)
		}
	}
	for _, id := range c.Collect {
		if a := x.Alert(id); a != nil && !a.Fires() {
			x.Delete(a)
		}
	}
	return nil, nil
}

// AlertDelivery records an attempt to notify a receiver: either the Problem that made it fail, or the alerts whose Status was
// delivered. It does nothing if the receiver has been removed since. No value.
type AlertDelivery struct {
	Receiver    string
	CreateIndex uint64   // the receiver's CreateIndex
	Status      string   `msg:",omitempty"`
	Alerts      []string `msg:",omitempty"`
	Problem     string   `msg:",omitempty"`
}

func (c *AlertDelivery) apply(x *tx) (result, error) {
	r := x.Receiver(c.Receiver)
	if r == nil || r.CreateIndex != c.CreateIndex {
		return nil, nil
	}
	if r.Problem != c.Problem {
		next := *r
		next.Problem = c.Problem
		next.FailingSince = cmp.Or(r.FailingSince, x.time)
		if c.Problem == "" {
			next.FailingSince = 0
		}
		x.Put(&next)
	}
	for _, id := range c.Alerts {
		now := x.Alert(id)
		if now == nil {
			continue
		}
		next := *now
		told := &next.ToldBegin
		if c.Status == alert.Resolved {
			told = &next.ToldEnd
		}
		if !slices.Contains(*told, r.Name) {
			*told = append(slices.Clip(*told), r.Name)
			x.Put(&next)
		}
	}
	return nil, nil
}

// PutReceiver adds a receiver. It fails with conflict if the name is taken, unless Replace is set. If Reseal is set, only
// Sealed is updated, and only if its stored value still equals Reseal. No value.
type PutReceiver struct {
	Receiver alert.Receiver
	Replace  bool   `msg:",omitempty"`
	Reseal   string `msg:",omitempty"`
}

func (c *PutReceiver) apart() string { return "receiver " + c.Receiver.Name }

func (c *PutReceiver) apply(x *tx) (result, error) {
	next := c.Receiver
	now := x.Receiver(next.Name)
	switch {
	case next.Name == "" || next.Sealed == "" || next.URL != "" || next.Secret != "":
		return nil, model.Errorf(model.CodeInvalid, "a receiver needs a name, and its secrets must be sealed")
	case c.Reseal != "" && (now == nil || now.Sealed != c.Reseal):
		return nil, changedMeanwhile("receiver " + next.Name)
	case c.Reseal != "":
		next = *now
		next.Sealed = c.Receiver.Sealed
	case now != nil && !c.Replace:
		return nil, model.Errorf(model.CodeConflict, "receiver %q exists already: choose another name with -name, or add -replace", next.Name)
	case now != nil:
		next.CreateTime, next.CreateIndex = now.CreateTime, now.CreateIndex
	case x.Count(state.TableReceivers) >= alert.MaxReceivers:
		return nil, model.Errorf(model.CodeInvalid, "a cluster has at most %d receivers: remove one first", alert.MaxReceivers)
	default:
		next.CreateTime, next.CreateIndex = x.time, x.index
	}
	next.ModifyIndex = x.index
	x.bindReceiver(&next)
	x.Put(&next)
	return nil, nil
}

// DeleteReceiver removes a receiver, and the record of the notifications sent to it. No value.
type DeleteReceiver struct{ Name string }

func (c *DeleteReceiver) apart() string { return "receiver " + c.Name }

func (c *DeleteReceiver) apply(x *tx) (result, error) {
	r := x.Receiver(c.Name)
	if r == nil {
		return nil, model.Errorf(model.CodeNotFound, "there is no receiver %q: see steppe alert receiver list", c.Name)
	}
	x.Delete(r)
	other := func(name string) bool { return name != c.Name }
	for _, a := range slices.Collect(x.Alerts()) {
		if slices.Contains(a.ToldBegin, c.Name) {
			next := *a
			next.ToldBegin = seq.Select(a.ToldBegin, other)
			next.ToldEnd = seq.Select(a.ToldEnd, other)
			x.Put(&next)
		}
	}
	return nil, nil
}

// PutSilence adds a silence. Its value is the *alert.Silence.
type PutSilence struct{ Silence alert.Silence }

func (c *PutSilence) apply(x *tx) (result, error) {
	next := c.Silence
	if next.ID == "" || next.Namespace != model.AllNamespaces && x.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "a silence needs an id and a namespace that exists, not %q", next.Namespace)
	}
	count := seq.Count(x.Silences(), func(s *alert.Silence) bool { return s.Namespace == next.Namespace })
	if count >= alert.MaxSilences {
		return nil, model.Errorf(model.CodeInvalid, "namespace %q has %d silences, which is the limit: remove one with steppe alert silence delete",
			next.Namespace, count)
	}
	next.CreateIndex = x.index
	x.Put(&next)
	return new(next), nil
}

// DeleteSilences removes silences, ignoring any that do not exist. No value.
type DeleteSilences struct{ IDs []string }

func (c *DeleteSilences) apply(x *tx) (result, error) {
	for _, id := range c.IDs {
		x.Delete(&alert.Silence{ID: id})
	}
	return nil, nil
}
