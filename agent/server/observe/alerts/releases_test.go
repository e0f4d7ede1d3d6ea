package alerts

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model/apps"
)

func TestAlertsOfReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var steps []string
		end := func(number int, status apps.Status) {
			w.put(&apps.Record{Bytes: 1, Release: apps.Release{
				Namespace: "default", App: "shop", Number: number, Status: status, Steps: steps, EndTime: time.Now().UnixNano(),
				Parts: []apps.Part{{Job: "web", Changed: true}}, Failure: "web ended", Serving: 1, Dropped: []string{"secret KEY"},
			}})
		}
		end(2, apps.Cancelled)
		w.after(30 * time.Second)
		for number := 3; number <= 4; number++ {
			end(number, apps.Failed)
			w.after(30*time.Second, "warning release_failed app shop")
		}
		end(5, apps.Live)
		w.after(30 * time.Second)
		end(6, apps.Failed)
		end(7, apps.Live)
		w.after(30 * time.Second)
		w.episodes(3, "back to v1, without secret KEY: web ended")

		steps = []string{"it stays live, although web ended"}
		end(7, apps.Live)
		w.after(30*time.Second, "warning release_failed app shop")
	})
}
