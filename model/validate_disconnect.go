package model

import (
	"time"
)

// MaxLostAfter limits lost_after. To wait longer, a group can set replace = false and omit lost_after, which waits indefinitely.
const MaxLostAfter = 31 * 24 * time.Hour

// DisconnectProblem is a validation error in a disconnect policy. Attr names an attribute of the disconnect block
// or, if Old is set, a deprecated attribute of the group.
type DisconnectProblem struct {
	Attr, Message, Hint string
	Old                 bool
}

// DisconnectProblems validates the group's disconnect policy.
func (g *TaskGroup) DisconnectProblems() []DisconnectProblem {
	var out []DisconnectProblem
	add := func(attr string, old bool, message, hint string) {
		out = append(out, DisconnectProblem{Attr: attr, Message: message, Hint: hint, Old: old})
	}
	if d := g.Disconnect; d != nil {
		if d.LostAfter > 0 && g.MaxClientDisconnect > 0 {
			add("max_client_disconnect", true, "disconnect has lost_after: only one of them may be written", "it is the old form of disconnect")
		}
		if d.Replace && g.PreventRescheduleOnLost {
			add("prevent_reschedule_on_lost", true, "it says the opposite of replace = true in disconnect", "write replace = false in disconnect alone")
		}
	}
	attr, old := "lost_after", false
	if g.Disconnect == nil || g.Disconnect.LostAfter == 0 {
		attr, old = "max_client_disconnect", true
	}
	p := g.DisconnectPolicy()
	switch {
	case p.LostAfter < 0:
		add(attr, old, "must not be negative, but is "+p.LostAfter.String(), "")
	case p.LostAfter > MaxLostAfter:
		add(attr, old, "must not be longer than "+MaxLostAfter.String()+", but is "+p.LostAfter.String(), "replace = false without it waits without an end")
	case p.LostAfter > 0 && g.Stateful != nil:
		add(attr, old, "an ordinal of a stateful group is there once at most, and its node stops what is cut off: nothing would go on when the node is back",
			"delete it, or the stateful block")
	case p.LostAfter > 0 && g.Gang != nil:
		add(attr, old, "a gang runs whole or not at all: an instance that nobody hears of is not there",
			"delete it, or the gang block; max_partial says how long the rest goes on")
	case p.LostAfter > 0 && g.StopAfter() > 0:
		add(attr, old, "stop_on_client_after has the node stop what is cut off: nothing would go on when the node is back", "delete one of the two")
	}
	if !p.Replace && (g.Stateful != nil || g.Gang != nil) {
		attr, old = "replace", false
		if g.PreventRescheduleOnLost {
			attr, old = "prevent_reschedule_on_lost", true
		}
		what := "a stateful group"
		if g.Gang != nil {
			what = "a gang"
		}
		add(attr, old, "what is lost of "+what+" is always replaced: nothing that waits for it would go on", "delete it")
	}
	return out
}
