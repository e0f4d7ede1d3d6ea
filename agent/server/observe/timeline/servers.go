package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/timeline"
)

const (
	// lookEvery is how often the leader looks for changes among the servers.
	lookEvery = 2 * time.Second
	// notePatience and auditPatience are how long another server may take to answer.
	notePatience  = 2 * time.Second
	auditPatience = 15 * time.Second

	serverRemoved = "was removed from the cluster"
	// everyApp in Event.Hit puts an event of the cluster into the timelines of all apps.
	everyApp = "*"
)

// Server is a member of Raft.
type Server struct {
	ID, Name, Build string
	Self, Down      bool
	Caller          rpc.Caller
}

// LeaderTask tells all servers of the election, and of servers that come and go. The state holds neither.
func (h *Handlers) LeaderTask() loop.Task {
	var known []Server
	return loop.Task{Interval: lookEvery, Run: func(ctx context.Context) error {
		now := h.Servers()
		if len(now) == 0 {
			return nil
		}
		for _, e := range serverEvents(known, now) {
			e.Time = h.Now().UnixNano()
			h.announce(ctx, now, &e)
		}
		known = now
		return nil
	}}
}

// serverEvents compares two looks at the servers. before is empty at the first look of a new leader.
func serverEvents(before, after []Server) (events []timeline.Event) {
	add := func(kind string, s *Server, text string) {
		events = append(events, timeline.Event{
			Kind: kind, Node: s.Name, Object: s.ID, Subject: "server " + s.Name, Text: text, Problem: s.Down && text != serverRemoved,
		})
	}
	find := func(servers []Server, id string) *Server {
		if i := slices.IndexFunc(servers, func(s Server) bool { return s.ID == id }); i >= 0 {
			return &servers[i]
		}
		return nil
	}
	for i := range after {
		s := &after[i]
		switch was := find(before, s.ID); {
		case len(before) == 0 && s.Self:
			add(timeline.Server, s, "became the leader")
		case len(before) == 0 && s.Down:
			add(timeline.Server, s, "was down at the election")
		case len(before) == 0:
		case was == nil:
			add(timeline.Server, s, "joined the cluster")
		case s.Down && !was.Down:
			add(timeline.Server, s, "went down")
		case s.Down:
		case s.Build != was.Build && was.Build != "":
			add(timeline.Upgrade, s, "went from Steppe "+was.Build+" to "+s.Build)
		case was.Down:
			add(timeline.Server, s, "came back")
		}
	}
	for i := range before {
		if find(after, before[i].ID) == nil {
			add(timeline.Server, &before[i], serverRemoved)
		}
	}
	return events
}

// Restored tells all servers who has restored a snapshot. The state cannot, because it is the snapshot's.
func (h *Handlers) Restored(ctx context.Context, saved time.Time) {
	h.announce(context.WithoutCancel(ctx), h.Servers(), &timeline.Event{
		Time: h.Now().UnixNano(), Kind: timeline.Backup, Author: rpc.AuthorOf(ctx), Reason: rpc.CredentialOf(ctx).Reason, Hit: []string{everyApp},
		Subject: "the cluster", Text: "was restored from a snapshot of " + moment(saved.UnixNano()) + ", which undid the changes since",
	})
}

// announce does not try again: a server that was down reads that time from the others.
func (h *Handlers) announce(ctx context.Context, servers []Server, e *timeline.Event) {
	ctx, cancel := context.WithTimeout(ctx, notePatience)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range servers {
		if s.Down {
			continue
		}
		wg.Go(func() {
			if _, err := msg.TimelineNote.Call(ctx, s.Caller, e); err != nil {
				h.Logger.Debug("a server's timeline lacks an event", "server", s.Name, "error", err)
			}
		})
	}
	wg.Wait()
}

// audit merges the records of all servers.
func (h *Handlers) audit(ctx context.Context, r *msg.AuditQuery) (*timeline.Audit, error) {
	q := r.Query
	var err error
	if q.Range, err = complete(q.Range, time.Now()); err != nil { // audit logs have the machines' time
		return nil, err
	}
	servers := h.Servers()
	parts := make([]*timeline.Audit, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() { parts[i] = auditOf(ctx, s, &q) })
	}
	wg.Wait()
	out := &timeline.Audit{}
	for _, part := range parts {
		out.Records = append(out.Records, part.Records...)
		out.Missing = append(out.Missing, part.Missing...)
		out.CutAt = max(out.CutAt, part.CutAt)
	}
	slices.SortStableFunc(out.Records, func(a, b timeline.Record) int { return cmp.Compare(a.Time, b.Time) })
	if over := len(out.Records) - q.Limit; over > 0 {
		out.CutAt = max(out.CutAt, out.Records[over-1].Time)
		out.Records = out.Records[over:]
	}
	_, err = h.History.Events(ctx, q.Since, h.Now().UnixNano(), func(e *timeline.Event) bool {
		if e.Kind == timeline.Server && e.Text == serverRemoved && !seq.Any(slices.Values(servers), func(s Server) bool { return s.ID == e.Object }) {
			out.Missing = append(out.Missing, timeline.Missing{Server: e.Node, Reason: "was removed at " + moment(e.Time) + ", and its records are gone"})
		}
		return true
	})
	if err != nil {
		h.Logger.Debug("cannot tell which servers were removed", "error", err)
	}
	slices.SortStableFunc(out.Missing, func(a, b timeline.Missing) int { return cmp.Compare(a.Server, b.Server) })
	return out, nil
}

func auditOf(ctx context.Context, s Server, q *timeline.AuditQuery) *timeline.Audit {
	ctx, cancel := context.WithTimeout(ctx, auditPatience)
	defer cancel()
	part := &timeline.Audit{Missing: []timeline.Missing{{Reason: "is down, and only it has its records"}}}
	if !s.Down {
		var err error
		if part, err = msg.AuditRead.Call(ctx, s.Caller, q); err != nil {
			part = &timeline.Audit{Missing: []timeline.Missing{{Reason: fmt.Sprintf("did not answer, and only it has its records (%v)", err)}}}
		}
	}
	for i := range part.Records {
		part.Records[i].Server = s.Name
	}
	for i := range part.Missing {
		part.Missing[i].Server = s.Name
	}
	return part
}
