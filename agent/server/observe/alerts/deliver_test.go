package alerts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/observe/alerts/notify"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/tenancy"
)

// node sets the status of node n1, and waits until its alert has been sent.
func (w *world) node(status string) {
	w.put(newNode("n1", status))
	time.Sleep(2 * time.Minute)
}

func TestEachNotificationArrivesOnce(t *testing.T) {
	story(t, "many nodes, several leaders", func(w *world) {
		w.receiver(alert.Receiver{Name: "all"})
		w.receiver(alert.Receiver{Name: "team", Namespaces: []string{"team"}})
		for _, status := range []string{model.NodeStatusDown, model.NodeStatusReady} {
			for i := range 100 {
				w.put(newNode(fmt.Sprint("n", i), status))
				time.Sleep(150 * time.Millisecond)
			}
			time.Sleep(2 * time.Minute)
			w.elect()
			time.Sleep(2 * time.Minute)
		}
		w.told("all", "firing 100", "resolved 100")
		w.told("team")
	})
	story(t, "a log that takes no confirmation", func(w *world) {
		w.answer["chat"] = func(context.Context) error {
			w.with(func() { w.diskFull = true })
			return nil
		}
		w.receiver(alert.Receiver{Name: "chat"})
		w.node(model.NodeStatusDown)
		w.with(func() { w.diskFull = false })
		time.Sleep(time.Minute)
		w.elect()
		time.Sleep(time.Minute)
		w.told("chat", "firing 1")
	})
}

func TestFailingReceivers(t *testing.T) {
	story(t, "one hangs", func(w *world) {
		w.answer["hangs"] = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		w.receiver(alert.Receiver{Name: "hangs"})
		w.receiver(alert.Receiver{Name: "works"})
		w.node(model.NodeStatusDown)
		w.told("works", "firing 1")
		w.with(func() { clear(w.answer) })
		w.elect()
		time.Sleep(time.Minute)
		w.told("works", "firing 1")
		if sent := w.sentTo("hangs"); len(sent) != 2 || sent[0].ID != sent[1].ID {
			w.t.Errorf("the new leader did not repeat the message under its id: %v", sent)
		}
	})
	story(t, "one is down for the whole episode", func(w *world) {
		w.answer["chat"] = func(context.Context) error { return errors.New("refused") }
		w.receiver(alert.Receiver{Name: "chat"})
		w.node(model.NodeStatusDown)
		w.node(model.NodeStatusReady)
		time.Sleep(time.Hour)
		attempts := len(w.sentTo("chat"))
		most := 8 + int(time.Hour/(lastRetry*3/4)) // the delay doubles at first, and jitter takes up to a quarter off it
		w.with(func() {
			if problem := w.store.Snapshot().Receiver("chat").Problem; problem != "refused" || attempts > most || w.entries != 4 {
				w.t.Errorf("problem %q after %d attempts and %d entries", problem, attempts, w.entries)
			}
			clear(w.answer)
			w.sent = nil
		})
		time.Sleep(2 * lastRetry)
		w.told("chat", "firing 1", "resolved 1")
		if r := w.store.Snapshot().Receiver("chat"); r.Problem != "" || r.FailingSince != 0 {
			w.t.Errorf("it still fails: %+v", r)
		}
	})
	story(t, "one refuses an address", func(w *world) {
		w.answer["mail"] = func(context.Context) error { return notify.PartialError("refused b") }
		w.receiver(alert.Receiver{Name: "mail"})
		w.node(model.NodeStatusDown)
		w.elect()
		w.node(model.NodeStatusReady)
		w.told("mail", "firing 1", "resolved 1")
		problem := w.store.Snapshot().Receiver("mail").Problem
		if got, err := w.handlers.test(w.t.Context(), &msg.NameRequest{}); err != nil || got.Results[0].Error != problem || problem != "refused b" {
			w.t.Errorf("problem %q, test %v, %v", problem, got, err)
		}
	})
	story(t, "one asks for a pause", func(w *world) {
		w.answer["chat"] = func(context.Context) error {
			return &notify.RetryError{Err: errors.New("429"), After: 10 * time.Minute}
		}
		w.receiver(alert.Receiver{Name: "chat"})
		w.node(model.NodeStatusDown)
		time.Sleep(10 * time.Minute)
		if sent := w.sentTo("chat"); len(sent) != 2 || sent[1].at.Sub(sent[0].at) != 10*time.Minute {
			w.t.Errorf("attempts: %v", sent)
		}
	})
}

func TestSilences(t *testing.T) {
	silence := func(w *world) {
		if _, err := w.handlers.putSilence(w.t.Context(), &msg.SilenceRequest{Kind: alert.NodeDown, For: time.Hour}); err != nil {
			w.t.Fatal(err)
		}
	}
	story(t, "what outlasts it is sent", func(w *world) {
		w.receiver(alert.Receiver{Name: "chat"})
		silence(w)
		w.node(model.NodeStatusDown)
		w.node(model.NodeStatusReady)
		w.node(model.NodeStatusDown)
		w.told("chat")
		time.Sleep(time.Hour)
		w.told("chat", "firing 1")
		if left := slices.Collect(w.store.Snapshot().Silences()); len(left) > 0 {
			w.t.Errorf("an expired silence stays: %v", left)
		}
	})
	story(t, "a job's name is no id", func(w *world) {
		if _, err := w.handlers.putSilence(w.t.Context(), &msg.SilenceRequest{AlertID: "web", For: time.Hour}); !strings.Contains(fmt.Sprint(err), "-job") {
			w.t.Errorf("no hint: %v", err)
		}
	})
	story(t, "an end follows its beginning", func(w *world) {
		w.receiver(alert.Receiver{Name: "chat"})
		w.node(model.NodeStatusDown)
		silence(w)
		w.node(model.NodeStatusReady)
		w.told("chat", "firing 1", "resolved 1")
	})
}

func TestHeartbeatNeedsAQuorum(t *testing.T) {
	story(t, "lost and regained", func(w *world) {
		w.receiver(alert.Receiver{Name: "beat", Kind: alert.Heartbeat, Interval: time.Minute})
		for _, step := range []struct {
			noQuorum bool
			want     int
		}{{false, 3}, {true, 3}, {false, 6}} {
			w.with(func() { w.noQuorum = step.noQuorum })
			time.Sleep(151 * time.Second)
			if got := len(w.sentTo("beat")); got != step.want {
				w.t.Fatalf("%d heartbeats, want %d", got, step.want)
			}
		}
	})
}

func TestTokensKeepToTheirAlerts(t *testing.T) {
	story(t, "read and silence", func(w *world) {
		w.resign() // these alerts have no subjects
		alerts := []*alert.Alert{{ID: "team", Namespace: "team"}, {ID: "other", Namespace: "default"}, {ID: "node", NodeID: "n"}, {ID: "server", ServerID: "s"}}
		w.put(&tenancy.Namespace{Name: "team"}, alerts[0], alerts[1], alerts[2], alerts[3])
		all := []acl.Capability{acl.ReadJob, acl.SubmitJob, acl.Read, acl.Write}
		for own, rule := range map[string]acl.Rule{"team": {Resource: acl.Namespace, Name: "team"},
			"node": {Resource: acl.Node}, "server": {Resource: acl.Operator}} {
			rule.Capabilities = all
			who := &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{rule}}
			ctx := rpc.WithPrincipal(w.t.Context(), who)
			for _, a := range alerts {
				made, err := w.handlers.putSilence(ctx, &msg.SilenceRequest{AlertID: a.ID, For: time.Hour})
				if may := a.ID == own; a.VisibleTo(who) != may || (err == nil) != may || may && !made.Silence.Matches(a) {
					w.t.Errorf("the token of %s, the alert of %s: visible %v, silence: %v", own, a.ID, a.VisibleTo(who), err)
				}
			}
			_, err := w.handlers.putSilence(ctx, &msg.SilenceRequest{WriteOptions: msg.WriteOptions{Namespace: "*"}, For: time.Hour})
			if (err == nil) != (own == "server") {
				w.t.Errorf("the token of %s silences everything: %v", own, err)
			}
		}
		team := rpc.WithPrincipal(w.t.Context(), &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: all}}})
		for s := range w.store.Snapshot().Silences() {
			if _, err := w.handlers.deleteSilence(team, &msg.NameRequest{Name: s.ID}); (err == nil) != (s.Namespace == "team") {
				w.t.Errorf("the team removes a silence of %s: %v", s.Namespace, err)
			}
		}
	})
}

func TestPagerDutyGetsOneAlertAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.receiver(alert.Receiver{Name: "pager", Kind: alert.PagerDuty})
		w.put(newNode("n1", model.NodeStatusDown), newNode("n2", model.NodeStatusDown))
		time.Sleep(2 * time.Minute)
		w.told("pager", "firing 1", "firing 1")
	})
}

func TestAChangingIDInAnAnswerIsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.with(func() {
			w.answer["beat"] = func(context.Context) error { return fmt.Errorf("it answered 500 (request a%d)", time.Now().Unix()) }
		})
		w.receiver(alert.Receiver{Name: "beat", Kind: alert.Heartbeat, Interval: time.Minute})
		time.Sleep(time.Hour)
		w.with(func() {
			if w.entries != 2 {
				t.Errorf("%d writes, want 2: the receiver and its problem", w.entries)
			}
		})
	})
}
