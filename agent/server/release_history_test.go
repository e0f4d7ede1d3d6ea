package server_test

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func (s *shop) history() string {
	out, err := msg.ReleaseList.Call(s.t.Context(), s.call, &msg.IDQuery{ID: "shop"})
	s.must(out, err)
	return fmt.Sprint(seq.Map(out.Releases, func(r *apps.Release) string { return fmt.Sprintf("v%d %s", r.Number, r.Status) }))
}

// run writes a job by itself, as job run does, and waits for its deployment.
func (s *shop) run(job *model.Job) {
	s.register(job)
	s.until("stable version", func() bool {
		s.work()
		return s.job(job.ID).Stable
	})
}

func (s *shop) wantRollback(to int, id, code string) {
	s.t.Helper()
	number, err := s.rollBack(to)
	s.must(nil, err)
	s.await(number, apps.Live)
	s.want("the code of "+id, codeOf(s.job(id)), code)
}

func TestEachRunOfAJobIsARelease(t *testing.T) { bubble(t, testEachRunOfAJobIsARelease) }

func testEachRunOfAJobIsARelease(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"), worker("mail", "a"))), apps.Live)
	s.run(web("b"))
	s.run(worker("mail", "b"))
	s.run(web("c"))
	s.scale(2)
	s.want("the history", s.history(), "[v4 live v3 replaced v2 replaced v1 replaced]")
	s.wantRollback(0, "web", "b")
	s.want("the code of mail", codeOf(s.job("mail")), "b")
	s.want("the stored history", s.history(), "[v5 live v4 replaced v3 replaced v2 replaced v1 replaced]")
	s.wantRollback(0, "mail", "a")
	s.wantRollback(0, "web", "a")
	s.wantRollback(4, "web", "c")
}

func TestNumbersOfReleasesOutlastDroppedVersions(t *testing.T) {
	bubble(t, testNumbersOfReleasesOutlastDroppedVersions)
}

func testNumbersOfReleasesOutlastDroppedVersions(t *testing.T) {
	s := newShop(t, 1)
	const runs = model.MaxKeptVersions + 3
	for i := 1; i < runs; i++ {
		s.register(worker("web", fmt.Sprint(i)))
	}
	s.run(worker("web", "last"))
	s.wantRollback(runs-2, "web", fmt.Sprint(runs-2))
}

func TestRevertBringsBackValuesAndKeepsDomains(t *testing.T) {
	bubble(t, testRevertBringsBackValuesAndKeepsDomains)
}

func testRevertBringsBackValuesAndKeepsDomains(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("right", web("a"))), apps.Live)
	s.await(s.begin(deploy("wrong", web("b"))), apps.Live)
	s.must(msg.JobRevert.Call(t.Context(), s.call, &msg.JobRevertRequest{JobID: "web", Version: 0}))
	s.wantSecret(nil, "right")
	s.want("the history", s.history(), "[v3 live v2 replaced v1 replaced]")

	s.change(apps.Change{AddDomains: []string{"shop.test"}})
	s.must(msg.JobRevert.Call(t.Context(), s.call, &msg.JobRevertRequest{JobID: "web", Version: 1, CodeAndVariables: true}))
	s.want("the code", codeOf(s.job("web")), "b")
	s.wantText(apps.Units(s.job("web"))[0].Hosts(), "shop.test")
}

func TestNewPasswordOfADatabaseIsNoRelease(t *testing.T) {
	bubble(t, testNewPasswordOfADatabaseIsNoRelease)
}

func testNewPasswordOfADatabaseIsNoRelease(t *testing.T) {
	s := newShop(t, 1)
	site := web("a")
	unit := apps.Units(site)[0]
	unit.SetSecret("DATABASE_URL", "db")
	unit.WriteTemplate()
	url := func(value string) []msg.VariableRequest {
		return []msg.VariableRequest{{Path: unit.SecretsPath(true), Items: map[string]string{"DATABASE_URL": value}}}
	}
	first := deploy("one", site)
	first.Variables = url("old")
	s.want("the variables of the release", len(s.await(s.begin(first), apps.Live).Variables), 1)
	s.begin(&msg.ObjectsWriteRequest{Variables: url("new")})
	s.want("the history", s.history(), "[v1 live]")
}

func TestSettingNamesTheRegionsThatItsReleaseMisses(t *testing.T) {
	bubble(t, testSettingNamesTheRegionsThatItsReleaseMisses)
}

func testSettingNamesTheRegionsThatItsReleaseMisses(t *testing.T) {
	s := newShop(t, 1)
	site := web("a")
	site.Multiregion = &model.Multiregion{Rollout: 1, Regions: []*model.MultiregionRegion{{Name: model.DefaultRegion}, {Name: "us"}}}
	s.await(s.begin(deploy("one", site)), apps.Live)
	for _, change := range []apps.Change{{AddCron: &apps.Cron{Schedule: "@yearly", Command: []string{"tidy"}}}, {Env: map[string]string{"A": "1"}}} {
		out, err := msg.AppChange.Call(t.Context(), s.call, &msg.AppChangeRequest{Name: "shop", Change: change})
		s.must(out, err)
		s.want("the other regions", fmt.Sprint(out.Result.OtherRegions), "[us]")
		s.wantText(out.Result.Warnings[len(out.Result.Warnings)-1], "also runs in us")
	}
}

func TestAStoppedProcessFollowsItsApp(t *testing.T) { bubble(t, testAStoppedProcessFollowsItsApp) }

func testAStoppedProcessFollowsItsApp(t *testing.T) {
	s := newShop(t, 2)
	s.answerForContainers()
	main, mail := web("a"), worker("mail", "a")
	for process, job := range map[string]*model.Job{"web": main, "mail": mail} {
		task := job.TaskGroups[0].Tasks[0]
		task.Driver, task.Config = "docker", map[string]any{"image": "shop:1"}
		job.Meta = map[string]string{model.MetaSet: "default/shop", apps.MetaProcess: process}
	}
	first := s.await(s.begin(deploy("one", main, mail)), apps.Live).Number
	s.must(msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "mail"}))
	state := func() string {
		return fmt.Sprint(s.job("mail").Stop, " ", s.job("mail").TaskGroups[0].Tasks[0].Env["MODE"])
	}
	newest := func() int { return len(s.store.Snapshot().Releases("default", "shop")) }

	s.must(nil, s.set(apps.Change{Env: map[string]string{"MODE": "off"}}))
	s.await(newest(), apps.Live)
	s.want("the process after a setting", state(), "true off")

	s.fate["web a"] = "crash"
	s.must(nil, s.set(apps.Change{Env: map[string]string{"MODE": "broken"}}))
	s.await(newest(), apps.Failed)
	s.want("the process after a failed release", state(), "true off")

	delete(s.fate, "web a")
	s.wantRollback(first, "mail", "a")
	s.want("the process after a rollback", state(), "true ")
}
