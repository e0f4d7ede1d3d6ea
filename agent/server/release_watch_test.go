package server_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/probe"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

func (s *shop) release(number int) *apps.Record {
	return s.store.Snapshot().Release(model.DefaultNamespace, "shop", number)
}

func (s *shop) update(up *model.AllocUpdate) {
	up.ClientStatus = model.ClientRunning
	s.must(msg.NodeUpdateAllocs.Call(s.t.Context(), s.call,
		&msg.NodeUpdateAllocsRequest{NodeID: s.node.ID, SecretID: s.node.SecretID, Updates: []*model.AllocUpdate{up}}))
}

// exit reports that the task of an instance has ended after some events, and runs again.
func (s *shop) exit(a *model.Allocation, code int, events ...string) {
	time.Sleep(time.Millisecond) // virtual time may have stood still since the instance became healthy, or its release went live
	task := &model.TaskState{State: model.TaskRunning, StartedAt: time.Now()}
	for _, kind := range append(events, model.EventTerminated, model.EventRestarting, model.EventStarted) {
		e := &model.TaskEvent{Type: kind, Time: time.Now().UnixNano(), ExitCode: code, DisplayMessage: fmt.Sprint("Exit Code: ", code)}
		task.Events = append(task.Events, e)
	}
	s.update(&model.AllocUpdate{ID: a.ID, TaskStates: map[string]*model.TaskState{"main": task}})
}

// afterWatch waits until something has ended the watch over a release.
func (s *shop) afterWatch(number int, want apps.Status) *apps.Record {
	s.t.Helper()
	s.until("end of the watch", func() bool { return s.release(number).WatchedUntil == 0 })
	return s.await(number, want)
}

func (s *shop) change(change apps.Change) {
	s.t.Helper()
	out, err := msg.AppChange.Call(s.t.Context(), s.call, &msg.AppChangeRequest{Name: "shop", Change: change})
	s.must(out, err)
	if r := out.Result.Release; r != nil {
		s.await(r.Number, apps.Live)
	}
}

// visits stands in for the ingress and for the leader's own requests.
type visits struct {
	releases.Probes
	old, fresh usage.Answers
	confirmed  bool
}

func (v *visits) Answers(*routing.Entry) []usage.Answers { return []usage.Answers{v.old, v.fresh} }

func (v *visits) Worked(probe.Page) bool { return v.fresh.BrokenPage == "" }

func (v *visits) Confirm(probe.Page, string) probe.Outcome {
	return probe.Outcome{Done: true, Failed: v.confirmed}
}

// judged returns what the leader would make of a watched release, some time after it went live.
func (s *shop) judged(number int, after time.Duration, v releases.Probes) apps.Release {
	r := s.release(number)
	s.want("the release is watched", r.WatchedUntil != 0, true)
	commands := releases.Next(s.store.Snapshot(), r, time.Unix(0, r.Work.Began).Add(after), "", v, func([]fsm.Body) error { return nil })
	if len(commands) == 0 {
		return r.Release
	}
	return commands[len(commands)-1].(*fsm.PutRelease).Release
}

// front stands in for the leader's requests to a service that has not changed.
type front struct {
	visits
	before, after probe.Outcome
}

func (f *front) Confirm(_ probe.Page, occasion string) probe.Outcome {
	if strings.HasPrefix(occasion, "before") {
		return f.before
	}
	return f.after
}

func TestAServiceIsJudgedByThePageInFrontOfIt(t *testing.T) {
	bubble(t, testAServiceIsJudgedByThePageInFrontOfIt)
}

func testAServiceIsJudgedByThePageInFrontOfIt(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"), worker("back", "a"))), apps.Live)
	s.await(s.begin(deploy("one", web("a"), worker("back", "b"))), apps.Live)
	a := s.instance("web", "a")
	service := &model.AllocService{ID: "_nomad-task-" + a.ID + "-group-web-web-http", Name: "web"}
	s.update(&model.AllocUpdate{ID: a.ID, TaskStates: a.TaskStates, Services: []*model.AllocService{service}})
	good, bad := probe.Outcome{Done: true}, probe.Outcome{Done: true, Failed: true, Text: "answers with status 500"}
	starting := probe.Outcome{Done: true, Failed: true, Starting: true, Text: "answers with status 502"}
	for name, c := range map[string]struct {
		before, after probe.Outcome
		since         time.Duration
		withdrawn     bool
	}{
		"it has broken":     {good, bad, 40 * time.Second, true},
		"it works":          {good, good, 40 * time.Second, false},
		"it was broken":     {bad, bad, 40 * time.Second, false},
		"it has just begun": {good, bad, time.Second, false},
		"it is starting":    {good, starting, 40 * time.Second, false},
	} {
		s.want(name, s.judged(2, c.since, &front{before: c.before, after: c.after}).Withdrawn, c.withdrawn)
	}
}

func TestLateCrashTakesAReleaseBack(t *testing.T) { bubble(t, testLateCrashTakesAReleaseBack) }

func testLateCrashTakesAReleaseBack(t *testing.T) {
	s := newShop(t, 3)
	s.want("the watch over a first release", s.await(s.begin(deploy("one", web("a"))), apps.Live).WatchedUntil, int64(0))
	s.change(apps.Change{AddCron: &apps.Cron{Name: "night", Schedule: "@yearly", Command: []string{"tidy"}}})
	cron := apps.Of(s.store.Snapshot().JobsIn(model.DefaultNamespace), "shop").Crons[0].ID
	site := web("b")
	apps.Units(site)[0].SetEnv("MODE", "new")
	s.await(s.begin(withCommand(deploy("two", site))), apps.Live)
	s.want("the code of the cron job", codeOf(s.job(cron)), "b")
	s.change(apps.Change{AddDomains: []string{"shop.test"}}) // it is not held up, and does not end the watch

	s.handOver()
	s.exit(s.instance("web", "b"), 3)
	failed := s.afterWatch(3, apps.Failed)
	s.wantText(failed.Failure, "web ended with exit code 3")
	s.wantText(failed.Aftermath(), "v1 serves again")
	s.wantText(failed.Dropped, "[variable MODE any new value of a secret")
	s.wantText(failed.Steps, "did to the data stays")
	s.await(2, apps.Failed)
	s.wantSecret(s.instance("web", "a"), "one")
	s.wantText(apps.Units(s.job("web"))[0].Hosts(), "shop.test")
	s.want("the code of the cron job", codeOf(s.job(cron)), "a")
	s.want("the history", s.history(), "[v3 failed v2 failed v1 live]")
}

func TestCrashTakesBackOnlyItsOwnRelease(t *testing.T) {
	bubble(t, testCrashTakesBackOnlyItsOwnRelease)
}

func testCrashTakesBackOnlyItsOwnRelease(t *testing.T) {
	s := newShop(t, 1)
	for _, code := range []string{"a", "b", "c"} {
		s.await(s.begin(deploy("one", web(code))), apps.Live)
	}
	s.exit(s.instance("web", "c"), 1)
	s.want("the release that serves", s.afterWatch(3, apps.Failed).Serving, 2)
	s.exit(s.instance("web", "b"), 1) // it had no time to prove itself
	s.want("the release that serves", s.afterWatch(2, apps.Failed).Serving, 1)

	unwatched := deploy("one", web("d"))
	unwatched.NoWatch = true
	s.want("the watch with NoWatch", s.await(s.begin(unwatched), apps.Live).WatchedUntil, int64(0))
	s.must(s.rollBack(0))
	s.want("the watch over a rollback", s.await(5, apps.Live).WatchedUntil, int64(0))
}

func TestEndsThatAreNoFaultOfARelease(t *testing.T) { bubble(t, testEndsThatAreNoFaultOfARelease) }

func testEndsThatAreNoFaultOfARelease(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"), worker("mail", "a"), worker("queue", "a"))), apps.Live)
	s.exit(s.instance("mail", "a"), 1)
	s.await(s.begin(deploy("one", web("b"), worker("mail", "b"), worker("queue", "b"))), apps.Live)
	for name, happen := range map[string]func(){
		"a worker that crashed before": func() { s.exit(s.instance("mail", "b"), 1) },
		"a worker that ends itself":    func() { s.exit(s.instance("queue", "b"), 0) },
		"a restart":                    func() { s.exit(s.instance("web", "b"), 1, model.EventRestartSignal) },
		"a drain":                      func() { s.exit(s.instance("web", "b"), 1, model.EventKilling) },
		"a reboot":                     func() { s.exit(s.instance("web", "b"), 137) },
	} {
		happen()
		r := s.judged(2, releases.WatchTime, &visits{})
		s.want("the release after "+name, r.Status, apps.Live)
		s.want("the end of the watch after "+name, r.WatchedUntil, s.release(2).WatchedUntil+int64(releases.WatchTime))
		s.wantText(r.Steps, "the watch was interrupted")
	}
	s.exit(s.instance("queue", "b"), 1)
	s.wantText(s.afterWatch(2, apps.Failed).Failure, "queue ended")
}

func TestWatchBeginsAgainAfterAnOutage(t *testing.T) { bubble(t, testWatchBeginsAgainAfterAnOutage) }

func testWatchBeginsAgainAfterAnOutage(t *testing.T) {
	s := newShop(t, 1)
	for _, code := range []string{"a", "b"} {
		s.await(s.begin(deploy("one", web(code))), apps.Live)
	}
	for after, watched := range map[time.Duration]bool{releases.WatchTime: false, 10 * time.Minute: true, 24 * time.Hour: false} {
		s.want(fmt.Sprint("the watch after ", after), s.judged(2, after, &visits{}).WatchedUntil != 0, watched)
	}
}

func TestCrashesWithAnotherCauseLeaveARelease(t *testing.T) {
	for excuse, happen := range map[string]func(*shop){
		"db was down too":            func(s *shop) { s.exit(s.instance("db", "a"), 1) },
		"taking back web":            func(*shop) {}, // the database's node has reported the crash, so it is there
		"web was changed or stopped": func(s *shop) { s.register(web("c")) },
		"a variable that it reads has changed": func(s *shop) {
			rotation := deploy("rotated")
			rotation.Release = nil
			s.begin(rotation)
		},
	} {
		runBubble(t, excuse, func(t *testing.T) {
			s := newShop(t, 1)
			db := worker("db", "a")
			db.Meta = nil
			s.register(db)
			s.instance("db", "a")
			for _, code := range []string{"a", "b"} {
				site := web(code)
				apps.Units(site)[0].SetSecret("DATABASE_URL", "db")
				s.await(s.begin(deploy("one", site)), apps.Live)
			}
			serving := s.instance("web", "b")
			happen(s)
			s.exit(serving, 1)
			s.until("end of the watch", func() bool { return s.release(2).WatchedUntil == 0 })
			s.wantText(s.release(2).Steps, excuse)
			s.want("the release is taken back", s.release(2).Withdrawn, excuse == "taking back web")
		})
	}
}

func TestBrokenWorkerDoesNotHideABadRelease(t *testing.T) {
	bubble(t, testBrokenWorkerDoesNotHideABadRelease)
}

func testBrokenWorkerDoesNotHideABadRelease(t *testing.T) {
	s := newShop(t, 1)
	s.fate["mail a"], s.fate["mail b"], s.fate["web b"] = "crash", "crash", "wait"
	s.await(s.begin(deploy("one", web("a"), worker("mail", "a"))), apps.Failed)
	serving := s.instance("web", "a")
	s.work()
	number := s.begin(deploy("one", web("b"), worker("mail", "b")))
	s.instance("mail", "b")
	s.work()
	s.fate["web b"] = "crash"
	s.wantText(s.await(number, apps.Failed).Failure, "web ended")
	s.want("the instance that serves", s.instance("web", "a").ID, serving.ID)
}

// visit adds requests of which a share fails, each for another client.
func visit(dice *rand.Rand, counts *usage.Answers, requests int, share float64) {
	for range requests {
		counts.All++
		if dice.Float64() < share {
			counts.Errors, counts.InARow, counts.OfOneClient = counts.Errors+1, counts.InARow+1, max(counts.OfOneClient, 1)
		} else {
			counts.InARow = 0
		}
	}
}

func TestOnlyAJumpInErrorsTakesAReleaseBack(t *testing.T) {
	bubble(t, testOnlyAJumpInErrorsTakesAReleaseBack)
}

func testOnlyAJumpInErrorsTakesAReleaseBack(t *testing.T) {
	s := newShop(t, 1)
	var ids []string
	for _, code := range []string{"a", "b"} {
		s.await(s.begin(deploy("one", web(code))), apps.Live)
		a := s.instance("web", code)
		service := &model.AllocService{ID: "_nomad-task-" + a.ID + "-group-web-web-http", Name: "web", Status: model.CheckPassing}
		s.update(&model.AllocUpdate{ID: a.ID, TaskStates: a.TaskStates, Services: []*model.AllocService{service}})
		ids = append(ids, service.ID)
	}
	// takenBack plays a minute of a site, with some requests and some provoked errors in each report of the ingress.
	takenBack := func(dice *rand.Rand, requests int, before, after float64, provoked uint32) bool {
		v := &visits{old: usage.Answers{Instance: ids[0]}, fresh: usage.Answers{Instance: ids[1], BrokenPage: "/"}}
		visit(dice, &v.old, 3*requests, before)
		for at := usage.Step; at <= releases.WatchTime; at += usage.Step {
			visit(dice, &v.fresh, requests, after)
			v.fresh.All, v.fresh.Errors, v.fresh.OfOneClient = v.fresh.All+provoked, v.fresh.Errors+provoked, v.fresh.OfOneClient+provoked
			v.confirmed = dice.Float64() < math.Pow(after, 10)
			if s.judged(2, at, v).Withdrawn {
				return true
			}
		}
		return false
	}
	posts := &visits{old: usage.Answers{Instance: ids[0], All: 50}, fresh: usage.Answers{Instance: ids[1], All: 50, Errors: 30, OfOneClient: 30}}
	for _, posts.confirmed = range []bool{false, true} {
		s.want("a site with one client is taken back", s.judged(2, usage.Step, posts).Withdrawn, posts.confirmed)
	}
	for seed := range uint64(50) {
		dice := rand.New(rand.NewPCG(seed, 0))
		share := dice.Float64()
		for _, requests := range []int{0, 1, 5, 50, 2000} {
			s.want(fmt.Sprint("a failing site of seed ", seed), takenBack(dice, requests, share, share, 0), false)
			s.want(fmt.Sprint("a site that was down, of seed ", seed), takenBack(dice, requests, 1, 1, 0), false)
			s.want(fmt.Sprint("a provoked site of seed ", seed), takenBack(dice, requests, share/10, share/10, 500), false)
		}
		s.want(fmt.Sprint("a busy site with new errors, of seed ", seed), takenBack(dice, 200, 0.01, 0.3, 0), true)
		s.want(fmt.Sprint("a quiet site that is broken, of seed ", seed), takenBack(dice, 1, 0, 1, 0), true)
	}
}
