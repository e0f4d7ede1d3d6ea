package alerts

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAlertOfADeadHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.with(func() {
			w.troubles = map[string]string{"host_down/shop.example.com": "it points only to dead machines"}
		})
		w.after(2*time.Minute, "critical host_down host shop.example.com")
		w.with(func() { w.troubles = nil })
		w.after(2 * time.Minute)
		w.episodes(1, "dead machines")
	})
}
