package server_test

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica/failover"
)

var errNoServer = model.Errorf(model.CodeUnavailable, "no server runs")

// membership is what a process knows as one of a pair. A single server has no role.
type membership struct {
	role        failover.State
	slot, waits string
	ready       bool
}

func (p *fakeProcess) token() string { return fmt.Sprint(p.began.UnixNano()) }

// watchServer answers msg.ClientDatabaseWatch.
func (m *fakeMachine) watchServer(ctx context.Context, stream *rpc.Stream[failover.Report, msg.ServerRequest]) error {
	r, err := stream.Recv()
	for ; err == nil && ctx.Err() == nil; wake.Sleep(ctx, 500*time.Millisecond) {
		var report *failover.Report
		m.site.locked(func() {
			if p := m.processes[r.AllocID]; p != nil {
				report = m.describe(p)
			}
		})
		if report == nil {
			return errNoServer
		}
		err = stream.Send(report)
	}
	return err
}

// partner returns the other end of a member's stream, or nil.
func (m *fakeMachine) partner(own *fakeProcess) *fakeProcess {
	streams := func(from, to *fakeProcess) bool {
		return from.role == failover.Primary && to.role == failover.Standby && from.slot == to.disk.follows
	}
	return seq.Find(m.site.processes, func(p *fakeProcess) bool { return streams(p, own) || streams(own, p) })
}

// describe returns a member's report. A standby first catches up.
func (m *fakeMachine) describe(p *fakeProcess) *failover.Report {
	d, r := p.disk, &failover.Report{State: p.role, Token: p.token()}
	other := m.partner(p)
	if other != nil && p.role == failover.Standby {
		d.Log, d.Password = other.disk.Log, other.disk.Password
	}
	if len(d.Log) > 0 {
		r.Data = fmt.Sprint(d.inode)
	}
	switch {
	case p.role == failover.Waiting && d.shutDown:
		r.Position = d.position() - 1
	case p.role == failover.Waiting:
	case !p.works():
		r.State = failover.Starting
	default:
		r.Health, r.Position, r.Ready, r.Slot, r.Fork, r.WaitsFor = failover.Writes, d.position(), p.ready, p.slot, d.fork, p.waits
		r.Streams = other != nil && p.role == failover.Standby
		if other != nil && p.role == failover.Primary {
			r.Confirmed = other.disk.position()
		}
	}
	return r
}

// orderServer answers msg.ClientDatabaseOrder.
func (m *fakeMachine) orderServer(_ context.Context, r *msg.ServerRequest) (out *failover.Answer, err error) {
	m.site.locked(func() {
		switch p, o := m.processes[r.AllocID], r.Request.Order; {
		case p == nil:
			err = errNoServer
		case o.Action == failover.Survey:
			out = &failover.Answer{Unreplicated: p.disk.unreplicated}
		case o.Token != p.token():
			err = model.Errorf(model.CodeConflict, "the order is out of date")
		default:
			out = &failover.Answer{}
			p.obey(o)
		}
	})
	return out, err
}

func (p *fakeProcess) obey(o failover.Order) {
	switch d := p.disk; o.Action {
	case failover.Lead, failover.Join:
		if p.role == failover.Standby {
			d.follows, d.fork, p.ready = "", d.position(), false
		}
		p.role, p.slot, p.waits, d.shutDown = failover.Primary, o.Slot, "", false
		if o.Waits {
			p.waits = o.Slot
		}
		p.setUp()
	case failover.Copy, failover.Follow:
		if p.role == failover.Waiting {
			p.role, d.follows = failover.Standby, o.Slot
		}
	case failover.Prepare, failover.Approve:
		p.ready = true
	}
}
