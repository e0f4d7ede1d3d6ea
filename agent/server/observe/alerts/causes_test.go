package alerts

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

func TestOneCauseIsOneAlert(t *testing.T) {
	linked := func(w *world) (search, shop *model.Job) {
		search, shop = newJob("search", model.JobTypeService, 1), newJob("shop", model.JobTypeService, 1)
		search.TaskGroups[0].Services, shop.TaskGroups[0].Uses = []*model.Service{{Name: "search"}}, []*model.Use{{Name: "search"}}
		w.put(search, shop, newAlloc(search, 0, event(model.EventStarted)), newAlloc(shop, 0, event(model.EventStarted)))
		return search, shop
	}
	story(t, "the user's alert begins only if it outlasts its cause", func(w *world) {
		search, shop := linked(w)
		events := w.crash(search, 3, false)
		w.crash(shop, 3, false)
		w.after(5*time.Minute, "critical crash_loop job search")
		w.episodes(1, "exit code 1")
		mended := newAlloc(search, 0, append(events, event(model.EventStarted))...)
		mended.Services = []*model.AllocService{{Name: "search"}}
		w.put(mended)
		w.crash(shop, 12, false)
		w.after(0, "critical crash_loop job shop")
	})
	story(t, "a stopped provider has no alert, so its user's names it", func(w *world) {
		search, shop := linked(w)
		stopped := *search
		stopped.Stop = true
		w.put(&stopped)
		w.crash(shop, 3, false)
		w.after(0, "critical crash_loop job shop")
		w.episodes(1, "shop needs service search, which is down")
	})
}
