package reboot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	windowAuthor = "the reboot window"
	// windowTimeout bounds each drain and each boot, as the command's default does.
	windowTimeout = 15 * time.Minute
	// retryEvery is the time between two attempts while the window is open.
	retryEvery = 30 * time.Second
	// maxDue and maxAccepted bound the window's row. Further machines are listed as the first ones are done.
	maxDue, maxAccepted = 200, 1000
	askedAtOnce         = 16
)

func (h *Handlers) setWindow(ctx context.Context, r *msg.RebootRequest) (*msg.RebootResponse, error) {
	h.window.Lock()
	defer h.window.Unlock()
	w, snap, out := r.Window, h.cfg.Store.Snapshot(), &msg.RebootResponse{}
	before := snap.RebootWindow()
	if w == nil && before == nil {
		return nil, model.Errorf(model.CodeNotFound, "there is no window for reboots")
	}
	if w != nil {
		if err := AdmitWindow(w, before, r.Author, h.cfg.Now()); err != nil {
			return nil, err
		}
		for _, name := range seq.Select(w.Accept, func(name string) bool { return !isKnown(snap, name) }) {
			out.Notes = append(out.Notes, fmt.Sprintf("-accept %.80q has no effect so far: there is no such app.", name))
		}
		for _, m := range h.cfg.Machines() {
			if err := unaccepted(snap, w, m); err != nil {
				out.Notes = append(out.Notes, fmt.Sprintf("As things are, %s would not be rebooted: %v", m.Name, err))
			}
		}
		out.Notes = seq.Abridge(out.Notes, 20)
	}
	_, err := h.cfg.Writer.Propose(ctx, "", &fsm.PutRebootWindow{Window: w})
	return out, err
}

// AdmitWindow checks a window, and completes it as the successor of another, which may be nil.
func AdmitWindow(w, before *operation.RebootWindow, author string, now time.Time) error {
	if err := w.Check(); err != nil {
		return err
	}
	if len(w.Accept) > maxAccepted {
		return model.Errorf(model.CodeInvalid, "a window accepts up to %d outages, or all with -accept '*'", maxAccepted)
	}
	w.Author, w.SetTime, w.Due = author, now.UnixNano(), nil
	if before != nil {
		w.Due = before.Due
	}
	return nil
}

// unaccepted refuses a machine whose reboot would cause an outage that the window does not accept.
func unaccepted(snap *state.Snapshot, w *operation.RebootWindow, m msg.RebootMachine) error {
	list, err := interruptions(snap, m, false)
	var texts, names []string
	for _, i := range list {
		if missing := seq.Select(i.down, func(name string) bool { return !w.Accepts(name) }); len(missing) > 0 {
			texts, names = append(texts, i.text), append(names, missing...)
		}
	}
	if len(names) == 0 {
		return err
	}
	slices.Sort(names)
	return fmt.Errorf("%s To allow that, set the window with -accept %s",
		strings.Join(seq.Abridge(texts, 3), " "), strings.Join(slices.Compact(names), " -accept "))
}

// isKnown reports whether a name in a window's Accept stands for something that exists.
func isKnown(snap *state.Snapshot, name string) bool {
	namespace, app, found := strings.Cut(name, "/")
	if !found {
		namespace, app = model.DefaultNamespace, name
	}
	return name == operation.AnyOutage || name == operation.IngressOutage || len(snap.Target(namespace, app).Jobs) > 0
}

// keeper is what one leader knows of the window. The operations in the state say which machines have had their turn.
type keeper struct {
	*Handlers
	surveyed, next time.Time
	setTime        int64  // that of the window at the last survey
	seen           uint64 // the index up to which it has noticed reboots that have ended
}

// LeaderTask returns the task that finds the machines which need a reboot, and begins those in the window, one at a time.
func (h *Handlers) LeaderTask() loop.Task {
	k := &keeper{Handlers: h}
	return loop.Task{
		Run: k.run, Tables: []state.Table{state.TableRebootWindow, state.TableOperations}, Due: func() time.Time { return k.next },
		Failure: "cannot keep the window for reboots",
	}
}

func (k *keeper) run(ctx context.Context) error {
	snap, now := k.cfg.Store.Snapshot(), k.cfg.Now()
	w := snap.RebootWindow()
	k.next = time.Time{}
	if w == nil {
		return nil
	}
	start, end := w.Next(now)
	isOpen, last := !now.Before(start), lastReboot(snap)
	pause := min(start.Sub(now), operation.SurveyEvery)
	if isOpen {
		pause = retryEvery
	}
	k.next = time.Now().Add(pause) // the timer has the machine's clock
	if last != nil && last.Status.Active() {
		return nil
	}
	due := slices.Clone(w.Due)
	switch {
	case now.Sub(k.surveyed) >= operation.SurveyEvery, isOpen && k.surveyed.Before(start), k.setTime != w.SetTime:
		due, k.surveyed, k.setTime = k.survey(ctx, k.cfg.Machines(), due), now, w.SetTime
	case last != nil && last.ModifyIndex > k.seen:
		due = k.survey(ctx, stillDue(k.cfg.Machines(), due), due)
	}
	k.seen = snap.Index()
	if isOpen {
		k.beginOne(rpc.AsLeader(ctx, windowAuthor), w, due, start, end)
	}
	return k.saveDue(ctx, w, due)
}

func lastReboot(snap *state.Snapshot) (last *operation.Operation) {
	for op := range snap.OperationsIn("") {
		if op.Kind == Kind && (last == nil || op.CreateIndex > last.CreateIndex) {
			last = op
		}
	}
	return last
}

func indexOf(due []operation.DueMachine, id string) int {
	return slices.IndexFunc(due, func(m operation.DueMachine) bool { return m.ID == id })
}

func stillDue(machines []msg.RebootMachine, due []operation.DueMachine) []msg.RebootMachine {
	return seq.Select(machines, func(m msg.RebootMachine) bool { return indexOf(due, m.ID) >= 0 })
}

// survey returns those of some machines that need a reboot. One that does not answer stays as it was known.
func (k *keeper) survey(ctx context.Context, machines []msg.RebootMachine, known []operation.DueMachine) (due []operation.DueMachine) {
	needs := make([]bool, len(machines))
	var asking errgroup.Group
	asking.SetLimit(askedAtOnce)
	for i, m := range machines {
		asking.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, answerPatience)
			defer cancel()
			s, err := k.cfg.Order(ctx, &msg.UpkeepRequest{AgentID: m.ID})
			needs[i] = err == nil && s.RebootRequired || err != nil && indexOf(known, m.ID) >= 0
			return nil
		})
	}
	_ = asking.Wait() // no call returns an error
	for i, m := range machines {
		switch at := indexOf(known, m.ID); {
		case !needs[i] || len(due) == maxDue:
		case at >= 0:
			due = append(due, known[at])
		default:
			due = append(due, operation.DueMachine{ID: m.ID, Name: m.Name, Since: k.cfg.Now().UnixNano()})
		}
	}
	return due
}

// beginOne starts the reboot of the first machine that nothing speaks against, and notes the obstacles of those before it.
func (k *keeper) beginOne(ctx context.Context, w *operation.RebootWindow, due []operation.DueMachine, start, end time.Time) {
	standstill := standstill(k.cfg.Store.Snapshot(), start)
	for i := range due {
		err := standstill
		if err == nil {
			err = k.begin(ctx, w, msg.RebootMachine{ID: due[i].ID, Name: due[i].Name}, start, end)
		}
		if err == nil {
			due[i].Obstacle = ""
			return
		}
		due[i].Obstacle = alert.Line(strings.ReplaceAll(err.Error(), "\n", " "), alert.MaxText)
	}
}

// standstill says why no machine may be rebooted in the window that began at a time.
func standstill(snap *state.Snapshot, start time.Time) error {
	if snap.SchedulerConfig().RestoreHold {
		return errors.New(snap.HoldText())
	}
	for a := range snap.Alerts() {
		if a.Fires() && a.Severity == alert.Critical {
			return fmt.Errorf("the critical alert %s fired for %s", a.Kind, a.Subject)
		}
	}
	last := lastReboot(snap)
	if last == nil || last.EndTime < start.UnixNano() {
		return nil
	}
	hadOrder := !slices.Contains([]string{"check", "drain", "stop"}, last.Step)
	if last.Status == operation.Cancelled || last.Status == operation.Failed && hadOrder {
		return fmt.Errorf("no reboot followed that of %s, which ended as %s: %s", last.Subject, last.Status, last.Failure)
	}
	return nil
}

func (k *keeper) begin(ctx context.Context, w *operation.RebootWindow, m msg.RebootMachine, start, end time.Time) error {
	snap, requestID := k.cfg.Store.Snapshot(), fmt.Sprintf("reboot window %d %s", start.Unix(), m.ID)
	switch op := operations.StartedBy(snap, requestID); {
	case op == nil:
	case op.Status == operation.Done:
		return errors.New("it needed another reboot after its reboot")
	default:
		return fmt.Errorf("its reboot has failed: %s", op.Failure)
	}
	if err := unaccepted(snap, w, m); err != nil {
		return err
	}
	s, err := (&turn{Config: k.cfg, m: m}).fitness(ctx)
	switch {
	case err != nil:
		return err
	case s.Phase != "":
		return errors.New("it was in the middle of steppe upgrade")
	case !s.RebootRequired:
		return errors.New("it no longer needs one")
	}
	request := &msg.RebootRequest{Machines: []msg.RebootMachine{m}, Timeout: windowTimeout, Author: windowAuthor, RequestID: requestID, BeginBy: end}
	_, err = k.Start(ctx, request)
	return err
}

// saveDue stores the machines that need a reboot, unless root has changed the window since it was read.
func (k *keeper) saveDue(ctx context.Context, read *operation.RebootWindow, due []operation.DueMachine) error {
	k.window.Lock()
	defer k.window.Unlock()
	if slices.Equal(due, read.Due) || k.cfg.Store.Snapshot().RebootWindow() != read {
		return nil
	}
	next := *read
	next.Due = due
	_, err := k.cfg.Writer.Propose(ctx, "", &fsm.PutRebootWindow{Window: &next})
	return err
}
