package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/model"
)

// messageDeparture is the only custom gossip message. It says that a member is leaving on purpose, or that an
// operator or autopilot declared a failed one to have left. memberlist distinguishes dead from left, but does not
// expose that.
const messageDeparture = 1

// maxIDBytes bounds an id in a message.
const maxIDBytes = 256

// intentMemory is how long a member's announcement that it is leaving stays valid. A member that falls silent within
// that time counts as left, and one that does so later as failed.
const intentMemory = time.Minute

func encodeDeparture(id string) []byte {
	return msgp.AppendString(msgp.AppendArrayHeader([]byte{messageDeparture}, 1), id)
}

// decodeDeparture decodes a departure message. It returns "" for unknown message kinds, which later versions may send.
func decodeDeparture(b []byte) (id string, err error) {
	if len(b) == 0 {
		return "", errors.New("empty message")
	}
	if b[0] != messageDeparture {
		return "", nil
	}
	n, b, err := msgp.ReadArrayHeaderBytes(b[1:])
	if err == nil && n < 1 {
		err = errors.New("no fields")
	}
	if err == nil {
		id, _, err = msgp.ReadStringBytes(b)
	}
	if err == nil && (id == "" || len(id) > maxIDBytes) {
		err = fmt.Errorf("id of %d bytes", len(id))
	}
	return id, err
}

// ForceLeave tells all agents that a failed member has left. It fails with CodeNotFound for an unknown member, and with
// CodeConflict for a live one.
func (p *Pool) ForceLeave(id string) error {
	m, ok := p.table.get(id)
	switch {
	case !ok:
		return model.Errorf(model.CodeNotFound, "no member with id %q", id)
	case m.Status == StatusAlive:
		return model.Errorf(model.CodeConflict, "member %s (%s) is alive; stop it, or make it leave", m.Meta.Name, id)
	}
	p.departed(id, nil)
	return nil
}

// Dismiss is like ForceLeave, but accepts a member of any status. A member that is still alive is marked as leaving, so that it
// counts as left once it stops responding. An unknown ID is ignored.
func (p *Pool) Dismiss(id string, prune bool) {
	p.departed(id, nil)
	p.table.change(id, func(m *Member) EventType {
		m.pruned = prune
		return silent
	})
}

// departed records that id is leaving or has left, and broadcasts that if it is new. sent, if not nil, is closed
// when the broadcast has finished.
func (p *Pool) departed(id string, sent chan struct{}) {
	now := time.Now()
	news := p.table.change(id, func(m *Member) EventType {
		switch {
		case m.Status == StatusFailed:
			m.Status = StatusLeft
			return EventLeave
		case m.Status == StatusAlive && now.Sub(m.leaving) > intentMemory:
			m.leaving = now
			return silent
		}
		return ""
	})
	if news {
		p.queue.QueueBroadcast(&departure{id: id, sent: sent})
	} else if sent != nil {
		close(sent)
	}
}

// departure is a queued broadcast of a messageDeparture.
type departure struct {
	id   string
	sent chan struct{}
}

// Invalidates implements memberlist.Broadcast.
func (d *departure) Invalidates(other memberlist.Broadcast) bool {
	o, ok := other.(*departure)
	return ok && o.id == d.id
}

// Message implements memberlist.Broadcast.
func (d *departure) Message() []byte { return encodeDeparture(d.id) }

// Finished implements memberlist.Broadcast.
func (d *departure) Finished() {
	if d.sent != nil {
		close(d.sent)
	}
}

// NodeMeta implements memberlist.Delegate.
func (p *Pool) NodeMeta(int) []byte { return *p.meta.Load() }

// NotifyMsg implements memberlist.Delegate.
func (p *Pool) NotifyMsg(b []byte) {
	id, err := decodeDeparture(b)
	if err != nil {
		p.cfg.Logger.Warn("unreadable gossip message", "error", err)
		return
	}
	if id != "" && id != p.cfg.ID {
		p.departed(id, nil)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (p *Pool) GetBroadcasts(overhead, limit int) [][]byte {
	return p.queue.GetBroadcasts(overhead, limit)
}

// LocalState implements memberlist.Delegate.
func (p *Pool) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (p *Pool) MergeRemoteState([]byte, bool) {}
