package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestCrashWhileAFirstReleaseWaits(t *testing.T) {
	for _, process := range []string{"mail", ""} {
		runBubble(t, process, func(t *testing.T) {
			s := newShop(t, 1)
			s.fate["web a"] = "wait"
			mail := worker("mail", "a")
			mail.Meta[apps.MetaProcess] = process
			s.begin(deploy("one", web("a"), mail))
			s.until("healthy worker", func() bool {
				s.work()
				return s.job("mail").Stable
			})
			s.exit(s.instance("mail", "a"), 3)
			if process != "" {
				s.wantText(s.await(1, apps.Failed).Failure, "mail ended with exit code 3")
				return
			}
			s.until("word of the crash", func() bool { return strings.Contains(fmt.Sprint(s.release(1).Steps), "mail ended with exit code 3") })
			delete(s.fate, "web a")
			s.await(1, apps.Live)
		})
	}
}

func TestFirstReleaseRecoversFromALateCrash(t *testing.T) {
	bubble(t, testFirstReleaseRecoversFromALateCrash)
}

func testFirstReleaseRecoversFromALateCrash(t *testing.T) {
	s := newShop(t, 1)
	s.fate["web a"] = "wait"
	mail := worker("mail", "a")
	mail.Meta[apps.MetaProcess] = "mail"
	s.begin(deploy("one", web("a"), mail))
	awaitStable := func(id string) {
		s.until("healthy "+id, func() bool {
			s.work()
			return s.job(id).Stable
		})
	}
	awaitStable("mail")
	s.exit(s.instance("mail", "a"), 3)
	s.await(1, apps.Failed)
	delete(s.fate, "web a")
	awaitStable("web")
	status := func() apps.Status {
		return releases.HistoryOf(s.store.Snapshot(), model.DefaultNamespace, "shop").Present.Status
	}
	s.want("just after the crash", status(), apps.Failed)

	a := s.instance("mail", "a")
	task := *a.TaskStates["main"]
	task.StartedAt = time.Now().Add(-2 * releases.WatchTime)
	s.update(&model.AllocUpdate{ID: a.ID, TaskStates: map[string]*model.TaskState{"main": &task}})
	s.want("after a steady run", status(), apps.Live)
}
