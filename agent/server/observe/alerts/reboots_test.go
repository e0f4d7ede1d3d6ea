package alerts

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model/operation"
)

func TestRebootThatStaysDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now().UTC()
		from := now.Hour()*60 + now.Minute()
		window := operation.RebootWindow{Day: now.Weekday(), From: from + 1, Until: from + 2, Zone: "UTC", SetTime: now.UnixNano()}
		due := window
		due.Due = []operation.DueMachine{{ID: "m", Name: "m1", Since: now.UnixNano()}}
		w.put(&due)
		w.after(overtime)
		w.after(4*time.Minute, "warning reboot_due the window for reboots")
		w.put(&window)
		w.after(30 * time.Second)
		w.episodes(1, "still due on m1: it was too short")
	})
}
