package alerts

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

// serves sets the answers a second of the job web's route.
func (w *world) serves(requests, errors float64) {
	id := usage.RouteID{Namespace: model.DefaultNamespace, JobID: "web", Address: "shop.test/"}
	w.with(func() { w.rates = map[usage.RouteID]usage.RouteRates{id: {Requests: requests, Errors: errors}} })
}

func TestRouteThatAnswersWithErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		job := newJob("web", model.JobTypeService, 1)
		w.put(job, newAlloc(job, 0, event(model.EventStarted)))
		w.serves(100, 100) // a burst
		w.after(30 * time.Second)
		w.serves(100, 2)
		w.after(10 * time.Minute)
		w.episodes(0, "")

		w.serves(1.5, 0.8)
		w.after(70*time.Second, "critical route_errors routes of job web")
		w.episodes(1, "shop.test/ has answered about 48 of its last 90 requests")
		w.elect()
		w.after(10*time.Minute, "critical route_errors routes of job web")
		w.serves(1.5, 0)
		w.after(4 * time.Minute)
		w.episodes(1, "shop.test/ has answered")

		w.after(5 * time.Minute)
		w.serves(10, 1)
		w.after(70*time.Second, "warning route_errors routes of job web")
		w.remove(job)
		w.after(10 * time.Second)
	})
}

func TestAnOutageIsOneAlertAlthoughItsRouteFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		job := newJob("web", model.JobTypeService, 1)
		w.put(job, newAlloc(job, 0, event(model.EventNotRestarting)))
		w.serves(10, 10)
		w.after(10*time.Minute, "critical no_instances job web")
		w.put(newAlloc(job, 0, event(model.EventStarted)))
		time.Sleep(20 * time.Second)
		w.serves(10, 0)
		w.after(10 * time.Minute)
		w.episodes(1, "no instance")
	})
}

func TestHostWithoutACertificateOrARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		put := func(source, problem string) {
			now := time.Now()
			w.put(&routing.Certificate{Host: "a.test", Source: source, Problem: problem, NotBefore: now.UnixNano(), NotAfter: now.AddDate(0, 0, 30).UnixNano()})
		}
		put(routing.SourceCluster, "")
		w.after(5 * time.Minute)
		put(routing.SourceCluster, "the directory is down")
		w.after(70*time.Second, "warning certificate_missing host a.test")
		w.episodes(1, "the directory is down")
		put(routing.SourceACME, "the challenge failed")
		w.after(14 * time.Minute)
		w.after(2*time.Minute, "warning certificate_renewal_failed host a.test")
		put(routing.SourceACME, "")
		w.after(2 * time.Minute)
	})
}

func TestTheAlertNamesARouteThatStillFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		job := newJob("web", model.JobTypeService, 1)
		w.put(job, newAlloc(job, 0, event(model.EventStarted)))
		w.serves(10, 10)
		w.after(70*time.Second, "critical route_errors routes of job web")
		other := usage.RouteID{Namespace: model.DefaultNamespace, JobID: "web", Address: "blog.test/"}
		w.with(func() { w.rates = map[usage.RouteID]usage.RouteRates{other: {Requests: 10, Errors: 10}} })
		w.after(10*time.Minute, "critical route_errors routes of job web")
		w.episodes(2, "")
		for a := range w.store.Snapshot().Alerts() {
			if a.Fires() != strings.HasPrefix(a.Cause, "blog.test/") {
				t.Errorf("%+v", a)
			}
		}
	})
}
