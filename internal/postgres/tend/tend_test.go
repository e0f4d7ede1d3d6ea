package tend

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model/replica/failover"
)

// A frozen agent or a former leader may deliver an order at any later time.
func TestLateOrdersAreRefused(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"token": "second\n", "version": "0\n", "state": "starting\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		token, version string
		obeyed         bool
	}{{"first", "9", false}, {"second", "7", true}, {"second", "7", true}, {"second", "6", false}, {"second", "10", true}, {"second", "9", false}} {
		out, err := exec.Command("/bin/sh", "-c", orderScript, "sh", dir, string(failover.Approve), c.token, c.version, "slot", "").CombinedOutput()
		obeyed := os.Remove(filepath.Join(dir, "ready")) == nil
		if obeyed != c.obeyed || obeyed != (err == nil) || !obeyed && !strings.Contains(string(out), "out of date") {
			t.Errorf("%+v: %s %v", c, out, err)
		}
	}
}

func TestInspections(t *testing.T) {
	for text, want := range map[string]failover.Report{
		"waiting|t|12|0/60||no | room": {State: failover.Waiting, Token: "t", Data: "12", Position: 0x60, Failure: "no | room"},
		"copying|t||||":                {State: failover.Copying, Token: "t"},
		"starting|t|12||t|":            {State: failover.Starting, Token: "t", Data: "12", Ready: true},
		"":                             {}, "primary|t|12|0/90||": {}, "waiting|t|12|soon||": {},
	} {
		if got := parseInspection(text); got != want {
			t.Errorf("%q gives %+v", text, got)
		}
	}
}

func TestRows(t *testing.T) {
	for text, want := range map[string]failover.Report{
		"f|0/90": {State: failover.Primary, Position: 0x90},
		"t|1/0|t|||||250|s|h|f|s i|f|": {
			State: failover.Standby, Position: 1 << 32, Ready: true, Streams: true, Quiet: 250 * time.Millisecond, Settings: "s", Rules: "h", Announced: "s i",
		},
		"f|0/90|f|r|t|0/80|0/68||s||||t|a": {
			State: failover.Primary, Position: 0x90, Slot: "r", SlotLost: true, Confirmed: 0x80, Fork: 0x68, Settings: "s", Asynchronous: true, WaitsFor: "a",
		},
	} {
		if got, err := parseRow(strings.Split(text, "|")); err != nil || got != want {
			t.Errorf("%q gives %+v, %v", text, got, err)
		}
	}
}

func TestHealthFollowsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		answer := func() { s.publish(failover.Report{State: failover.Primary, Health: failover.Writes}, time.Now()) }
		after := func(d time.Duration, want failover.Health) {
			t.Helper()
			time.Sleep(d)
			if got := s.Report(); got.Health != want || got.State != failover.Primary {
				t.Errorf("got %+v, want %q", got, want)
			}
		}
		answer()
		s.beginQuestion()
		after(2*time.Second, failover.Writes)
		after(2*time.Second, failover.Slow)
		after(7*time.Second, failover.CannotWrite)
		answer()
		after(0, failover.Slow)
		after(slowFor, failover.Writes)
	})
}

func TestOnlyAServerWhoseLogStandsStillIsProbed(t *testing.T) {
	now := time.Now()
	p := prober{position: 1}
	for i := range 20 {
		now = now.Add(time.Second)
		if p.isDue(uint64(2+i), now) {
			t.Fatal("a busy server is probed")
		}
	}
	if !p.isDue(21, now.Add(busyPause+time.Second)) {
		t.Error("a server whose log has stopped is not probed")
	}
	p.failure = "no space"
	if !p.isDue(22, now.Add(time.Minute)) {
		t.Error("a growing log hides a failed probe")
	}
}
