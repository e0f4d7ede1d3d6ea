package alloc

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps/listening"
)

const (
	// openPatience is how long a service without checks stays pending while nothing listens on its port. The wait
	// is limited because a third-party driver may forward the port without a socket that the agent can see.
	openPatience = 10 * time.Second
	// openPause is the initial delay between probes of a service's port. The delay grows by a quarter each time.
	openPause = 10 * time.Millisecond
	// watchPause is the delay between probes of a route's port that is open.
	watchPause = 5 * time.Second
)

func (s *service) awaitsPort() bool {
	portDecides := s.spec.mustOpen || len(s.spec.checks) == 0
	return !s.open && (portDecides || s.closed != nil)
}

// probePort follows a service's port in the background, until the service ends or gets another spec.
func (r *Runner) probePort(s *service) {
	if s.stopProbing != nil {
		s.stopProbing()
	}
	spec, awaits := s.spec, s.awaitsPort()
	watches := spec.watched && spec.port != nil
	if !awaits && !watches {
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	s.stopProbing = cancel
	r.wg.Go(func() {
		reportedOpen := !awaits || r.awaitPort(ctx, s, spec)
		if watches {
			r.watchPort(ctx, s, spec, reportedOpen)
		}
	})
}

// awaitPort keeps a service pending until its port is open, or need not open. It returns false if it has reported a remark on the port.
func (r *Runner) awaitPort(ctx context.Context, s *service, spec *serviceSpec) bool {
	due, said := time.Now().Add(openPatience), ""
	for wait := openPause; !spec.port.Open() && wake.Sleep(ctx, wait); wait = min(wait+wait/4, time.Second) {
		if time.Now().Before(due) {
			continue
		}
		if !spec.mustOpen {
			r.awaitSlowPort(ctx, s, spec, due.Add(-openPatience))
			break
		}
		why := whyClosed(spec.port)
		if accepts(ctx, spec.port) { // it may have opened since
			break
		}
		if why != said {
			closed := closedPort(why, due)
			r.postWhile(ctx, func() { r.seePort(s, closed, "waits: "+why) })
		}
		due, said = due.Add(openPatience), why
	}
	isDeaf := spec.watched && !spec.mustOpen && !accepts(ctx, spec.port)
	r.postWhile(ctx, func() {
		r.seePort(s, nil, "listens now")
		if isDeaf { // in the same report, or the instance would pass for one that serves
			s.silent = portRemark(spec.port)
		}
	})
	return !isDeaf
}

// watchPort reports a route's port that has closed while its task runs on, which takes the instance out of the route. A port that need
// not open, and never has, is only reported.
func (r *Runner) watchPort(ctx context.Context, s *service, spec *serviceSpec, wasOpen bool) {
	hasOpened, watch := spec.mustOpen, network.Watch{Target: spec.port}
	defer watch.Close()
	for ctx.Err() == nil {
		open := watch.Listens() || accepts(ctx, spec.port)
		hasJustClosed := !open && wasOpen && hasOpened
		if hasJustClosed && wake.Sleep(ctx, time.Second) { // a program may close its port briefly in order to reload
			open = accepts(ctx, spec.port)
		}
		switch {
		case open == wasOpen:
		case open:
			r.postWhile(ctx, func() { r.seePort(s, nil, "listens now") })
		case hasOpened:
			closed := closedPort(fmt.Sprintf("%s:%d any more", errtext.PortClosed, spec.port.Port), time.Now())
			r.postWhile(ctx, func() {
				r.seePort(s, closed, "has stopped listening")
				s.open = false
			})
		default:
			r.postWhile(ctx, func() { s.silent, r.services.dirty = portRemark(spec.port), true })
		}
		wasOpen, hasOpened = open, hasOpened || open
		pause := time.Until(time.Now().Truncate(watchPause).Add(watchPause)) // all ports at once, so that an idle agent wakes rarely
		if !open {
			pause = time.Second
		}
		wake.Sleep(ctx, pause)
	}
}

// accepts also tries to connect, because a third-party driver may forward the port without a socket that the agent can see.
func accepts(ctx context.Context, port *network.Target) bool {
	if port.Open() {
		return true
	}
	conn, err := port.Dial(ctx)
	return err == nil && conn.Close() == nil
}

func closedPort(why string, since time.Time) *model.CheckState {
	return &model.CheckState{Name: listening.PortCheck, Status: model.CheckCritical, Output: why, Since: since.UnixNano(), Unmet: true}
}

// portRemark reports a route's port that has never opened, without keeping connections away.
func portRemark(port *network.Target) *model.CheckState {
	why := fmt.Sprintf("%s:%d", errtext.PortClosed, port.Port)
	return &model.CheckState{Name: listening.PortCheck, Status: model.CheckCritical, Output: why, Since: time.Now().UnixNano(), Ignored: true}
}

func whyClosed(port *network.Target) string {
	why := fmt.Sprintf("%s:%d yet", errtext.PortClosed, port.Port)
	if others := port.Listeners(); len(others) > 0 {
		why += ", only on " + strings.Join(seq.Abridge(others, 3), ", ") + ": have the program listen there, or change the port"
	}
	return why
}

// awaitSlowPort reports a container that listens nowhere, for long enough that its release sees how the wait has ended.
func (r *Runner) awaitSlowPort(ctx context.Context, s *service, spec *serviceSpec, began time.Time) {
	listensNowhere := func() bool { return spec.port.Silent() && !spec.port.Open() }
	for spec.slow && time.Since(began) < 2*listening.Time && listensNowhere() {
		state := &model.CheckState{Name: listening.PortCheck, Status: model.CheckPending, Output: whyClosed(spec.port), Since: began.UnixNano(), Ignored: true}
		r.postWhile(ctx, func() {
			open := s.open || !spec.published || time.Since(began) > listening.Time
			if s.silent == nil || open != s.open {
				s.silent, s.open, r.services.dirty = state, open, true
			}
		})
		if !wake.Sleep(ctx, time.Second) {
			return
		}
	}
}

// seePort records the state of a service's port. As with checks, the first failure and the recovery from it become events.
func (r *Runner) seePort(s *service, closed *model.CheckState, news string) {
	if (s.closed == nil) != (closed == nil) {
		r.addEvent(s.Owner, task.Event(model.EventService, time.Now(), fmt.Sprintf("The service %q %s", s.spec.Name, news)))
	}
	s.open = s.open || closed == nil
	s.closed, s.silent, r.services.dirty = closed, nil, true
}
