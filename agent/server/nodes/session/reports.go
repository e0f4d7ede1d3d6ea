package session

import (
	"context"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// reporters is how many report calls run concurrently, so that one batch is gathered while another waits for
	// its commit.
	reporters = 2
	// reportNodes and reportUpdates bound one call, so that it takes only one or two log entries.
	reportNodes   = 512
	reportUpdates = 4096
	// oneByOne bounds the concurrent calls when reports are sent individually instead of in a batch.
	oneByOne = 32
)

// pendingReport holds the allocation updates that one session has to forward to the leader.
type pendingReport struct {
	s   *session
	req *msg.NodeUpdateAllocsRequest
	seq uint64
}

// report queues a node's allocation updates for the leader. Updates that arrive while a call is in flight are
// merged and sent with the next call.
func (s *session) report(r *msg.NodeReport) error {
	s.mu.Lock()
	for _, up := range r.Updates {
		if up != nil {
			s.reports[up.ID] = up
		}
	}
	s.reportSeq = max(s.reportSeq, r.Seq)
	count, queue := len(s.reports), !s.reporting
	s.reporting = true
	s.mu.Unlock()
	if count > maxReports {
		return model.Errorf(model.CodeInvalid, "reports on more than %d allocations at once", maxReports)
	}
	if queue {
		s.hub.wantReport(s)
	}
	return nil
}

// takeReports removes and returns the session's queued updates.
func (s *session) takeReports() pendingReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	updates := slices.SortedFunc(maps.Values(s.reports), func(a, b *model.AllocUpdate) int { return strings.Compare(a.ID, b.ID) })
	t := pendingReport{s, &msg.NodeUpdateAllocsRequest{NodeID: s.node.ID, SecretID: s.node.SecretID, Updates: updates}, s.reportSeq}
	clear(s.reports)
	s.reportSeq = 0
	return t
}

// reported acknowledges a report to the node, and queues the session again if more updates arrived meanwhile.
func (s *session) reported(seq uint64) {
	s.ack(msg.NodeDown{Reported: &msg.NodeReported{Seq: seq}})
	s.mu.Lock()
	s.reporting = len(s.reports) > 0 || s.reportSeq != 0
	queue := s.reporting
	s.mu.Unlock()
	if queue {
		s.hub.wantReport(s)
	}
}

// wantReport queues a session, so that its updates are sent with the next call.
func (h *Hub) wantReport(s *session) {
	h.reportMu.Lock()
	h.reporting = append(h.reporting, s)
	h.reportMu.Unlock()
	wake.Signal(h.reportDue)
}

// forwardReports forwards the nodes' reports to the leader until ctx ends.
func (h *Hub) forwardReports(ctx context.Context) error {
	for {
		select {
		case <-h.reportDue:
		case <-ctx.Done():
			return ctx.Err()
		}
		h.forward(ctx, h.gatherReports())
	}
}

// gatherReports takes sessions out of the queue, oldest first.
func (h *Hub) gatherReports() []pendingReport {
	h.reportMu.Lock()
	defer h.reportMu.Unlock()
	var batch []pendingReport
	updates := 0
	for len(h.reporting) > 0 && len(batch) < reportNodes && updates < reportUpdates {
		s := h.reporting[0]
		h.reporting[0] = nil
		h.reporting = h.reporting[1:]
		t := s.takeReports()
		updates += len(t.req.Updates)
		batch = append(batch, t)
	}
	if len(h.reporting) > 0 {
		wake.Signal(h.reportDue)
	}
	return batch
}

// forward sends a batch to the leader and acknowledges it to the nodes. It retries for as long as the error is
// transient.
func (h *Hub) forward(ctx context.Context, batch []pendingReport) {
	delays := retry.Backoff{First: retryMin, Max: retryMax}
	for {
		batch = pruneBatch(batch)
		if len(batch) == 0 || ctx.Err() != nil {
			return
		}
		err := h.forwardOnce(ctx, batch)
		if err == nil {
			return
		}
		if !retry.TransientOrLate(err) {
			h.forwardEach(ctx, batch)
			return
		}
		if !delays.Sleep(ctx) {
			return
		}
	}
}

// pruneBatch removes empty reports, which it acknowledges at once, and those of ended sessions, whose nodes will
// report again through another session.
func pruneBatch(batch []pendingReport) []pendingReport {
	return slices.DeleteFunc(batch, func(t pendingReport) bool {
		if len(t.req.Updates) == 0 {
			t.s.reported(t.seq)
			return true
		}
		return t.s.ctx.Err() != nil
	})
}

func (h *Hub) forwardOnce(ctx context.Context, batch []pendingReport) error {
	if len(batch) == 1 {
		_, err := msg.NodeUpdateAllocs.Call(ctx, h.cfg.Caller, batch[0].req)
		if err == nil {
			batch[0].s.reported(batch[0].seq)
		}
		return err
	}
	req := &msg.NodeReportRequest{Nodes: make([]*msg.NodeUpdateAllocsRequest, len(batch))}
	for i, t := range batch {
		req.Nodes[i] = t.req
	}
	resp, err := msg.NodeReportAt.Call(ctx, h.cfg.Caller, req)
	if err != nil {
		return err
	}
	refused := make(map[int]*msg.NodeReportRefused, len(resp.Refused))
	for _, r := range resp.Refused {
		refused[r.Place] = r
	}
	for i, t := range batch {
		if r := refused[i]; r != nil {
			t.s.end(model.Errorf(model.Code(r.Code), "%s", r.Message))
		} else {
			t.s.reported(t.seq)
		}
	}
	return nil
}

// forwardEach sends the reports individually, to find out which one the leader rejects.
func (h *Hub) forwardEach(ctx context.Context, batch []pendingReport) {
	var g errgroup.Group
	g.SetLimit(oneByOne)
	for _, t := range batch {
		g.Go(func() error {
			err := t.s.retry(func(ctx context.Context) error {
				_, err := msg.NodeUpdateAllocs.Call(ctx, h.cfg.Caller, t.req)
				return err
			})
			if err != nil {
				t.s.end(err)
			} else {
				t.s.reported(t.seq)
			}
			return nil
		})
	}
	_ = g.Wait() // errors were passed to their sessions
}
