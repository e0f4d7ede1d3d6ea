package server_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
)

const secretPath = "nomad/jobs/web"

// shop is an app on one node, for which the test speaks. The field cluster is the leader.
type shop struct {
	*cluster
	all  []*cluster
	node *model.Node
	// fate says what the instances of "JOB CODE" do: "wait", "crash", or else run or complete.
	fate map[string]string
}

func newShop(t *testing.T, servers int) *shop {
	s := &shop{all: startMany(t, servers, server.Config{LeaseTTL: time.Hour}), node: containerNode("n1"), fate: map[string]string{}}
	s.all[0].until("leader", func() bool {
		s.cluster = leader(s.all)
		return s.cluster != nil
	})
	s.join(s.node, true)
	return s
}

// containerNode is a node with ports and containers.
func containerNode(name string) *model.Node {
	n := newNode(name)
	address := model.NodeNetworkAddress{Family: "ipv4", Alias: "default", Address: "127.0.0.1"}
	n.NodeResources.NodeNetworks = []*model.NodeNetworkResource{{Mode: "host", Addresses: []model.NodeNetworkAddress{address}}}
	n.NodeResources.MinDynamicPort, n.NodeResources.MaxDynamicPort = 20000, 21000
	for _, driver := range []string{"docker", "exec"} {
		n.Drivers[driver] = &model.DriverInfo{Detected: true, Healthy: true}
	}
	return n
}

func (s *shop) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// handOver makes another server the leader.
func (s *shop) handOver() {
	next := s.all[(slices.Index(s.all, s.cluster)+1)%len(s.all)]
	s.until("other leader", func() bool {
		if now := leader(s.all); now != nil && now != next {
			_ = now.host.TransferLeadership(s.t.Context(), next.id) // it is tried again
		}
		return next.host.Leadership().Self
	})
	s.cluster = next
}

func worker(id, code string) *model.Job {
	j := job(id, 1)
	j.Namespace, j.Meta = model.DefaultNamespace, map[string]string{apps.MetaApp: "shop"}
	j.TaskGroups[0].Update = model.NewUpdateStrategy()
	j.TaskGroups[0].Update.Order = model.OrderAuto
	j.TaskGroups[0].Tasks[0].Env = map[string]string{"CODE": code}
	return j
}

// web has a route, so it starts first, and it reads a secret.
func web(code string) *model.Job {
	j := worker("web", code)
	g, template := j.TaskGroups[0], model.NewTemplate()
	template.DestPath, template.EmbeddedTmpl = "secrets/env", `{{ with nomadVar "`+secretPath+`" }}{{ .key }}{{ end }}`
	g.Tasks[0].Driver, g.Tasks[0].Templates = "exec", []*model.Template{template}
	g.Networks = []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "http"}}}}
	g.Services = []*model.Service{{Name: "web", PortLabel: "http", Routes: []*model.Route{{Hosts: []string{"shop.localhost"}, Path: "/"}}}}
	return j
}

func deploy(secret string, jobs ...*model.Job) *msg.ObjectsWriteRequest {
	return &msg.ObjectsWriteRequest{
		Release:   &apps.Intent{Namespace: model.DefaultNamespace, App: "shop", Guarded: true, Supersede: true},
		Variables: []msg.VariableRequest{{Path: secretPath, Items: map[string]string{"key": secret}}},
		Jobs:      seq.Map(jobs, func(j *model.Job) msg.JobRegisterRequest { return msg.JobRegisterRequest{Job: j, KeepScaled: true} }),
	}
}

func withCommand(r *msg.ObjectsWriteRequest) *msg.ObjectsWriteRequest {
	r.Release.Commands = map[string]string{"web": "migrate"}
	return r
}

// begin returns the number of the release that a write makes, or 0.
func (s *shop) begin(r *msg.ObjectsWriteRequest) int {
	s.t.Helper()
	out, err := msg.ObjectsWrite.Call(s.t.Context(), s.call, r)
	if err != nil || out.Stale || len(out.Jobs) != len(r.Jobs) {
		s.t.Fatalf("got %+v, %v, want an answer for each job", out, err)
	}
	return cmp.Or(out.Release, &apps.Release{}).Number
}

func (s *shop) rollBack(to int) (int, error) {
	out, err := msg.Rollback.Call(s.t.Context(), s.call, &msg.RollbackRequest{Name: "shop", Rollback: apps.Rollback{To: to}})
	if err != nil {
		return 0, err
	}
	return out.Result.Release.Number, nil
}

func codeOf(j *model.Job) string { return j.TaskGroups[0].Tasks[0].Env["CODE"] }

// work reports what has become of the allocations.
func (s *shop) work() {
	for a := range s.store.Snapshot().Allocs(state.Range{}) {
		task := &model.TaskState{State: model.TaskRunning, StartedAt: time.Now()}
		up := &model.AllocUpdate{ID: a.ID, ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{"main": task}}
		switch fate := s.fate[a.JobID+" "+codeOf(a.Job)]; {
		case a.ClientTerminal() || !a.ServerTerminal() && (fate == "wait" || a.Healthy()):
			continue
		case a.ServerTerminal() || fate == "" && apps.RunsOnce(a.Job):
			up.ClientStatus, task.State = model.ClientComplete, model.TaskDead
			task.Events = cmp.Or(a.TaskStates["main"], task).Events
		case fate == "crash":
			task.State = model.TaskPending
			task.Events = crashEvents(time.Unix(0, 1))
			if apps.RunsOnce(a.Job) {
				up.ClientStatus = model.ClientFailed
			}
		default:
			up.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: time.Now(), ModifyIndex: a.AllocModifyIndex}
		}
		s.must(msg.NodeUpdateAllocs.Call(s.t.Context(), s.call,
			&msg.NodeUpdateAllocsRequest{NodeID: s.node.ID, SecretID: s.node.SecretID, Updates: []*model.AllocUpdate{up}}))
	}
}

func (s *shop) await(number int, want apps.Status) (r *apps.Record) {
	s.t.Helper()
	s.until(fmt.Sprintf("v%d %s", number, want), func() bool {
		s.work()
		r = s.store.Snapshot().Release(model.DefaultNamespace, "shop", number)
		return r != nil && (r.Status == want || !r.Status.Active())
	})
	if r.Status != want {
		s.t.Fatalf("got %+v, want it %s", r.Release, want)
	}
	return r
}

// instance waits for a live allocation with some code.
func (s *shop) instance(id, code string) (found *model.Allocation) {
	s.t.Helper()
	s.until(id+" with "+code, func() bool {
		s.work()
		found = seq.Find(slices.Values(s.allocs(id)), func(a *model.Allocation) bool { return !a.Terminal() && codeOf(a.Job) == code })
		return found != nil
	})
	return found
}

func (s *shop) allocs(id string) []*model.Allocation {
	return slices.Collect(s.store.Snapshot().AllocsByJob(model.DefaultNamespace, id))
}

func (s *shop) job(id string) *model.Job { return s.store.Snapshot().Job(model.DefaultNamespace, id) }

// wantSecret checks the value that an allocation sees, or with nil the stored one.
func (s *shop) wantSecret(a *model.Allocation, want string) {
	s.t.Helper()
	v, err := s.server.Secrets().Open(s.t.Context(), s.store.Snapshot().VariableFor(cmp.Or(a, &model.Allocation{}), model.DefaultNamespace, secretPath))
	if err != nil || v.Items["key"] != want {
		s.t.Fatalf("got %v, %v, want the secret %s", v, err, want)
	}
}

func (s *shop) want(what string, got, want any) {
	s.t.Helper()
	if got != want {
		s.t.Fatalf("%s = %v, want %v", what, got, want)
	}
}

func (s *shop) wantText(got any, part string) {
	s.t.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		s.t.Fatalf("got %q, want %q in it", got, part)
	}
}

func (s *shop) scale(count int) {
	s.must(s.host.Propose(s.t.Context(), proposal.Of(&fsm.ScaleJob{
		Namespace: model.DefaultNamespace, ID: "web", Group: "web", Count: count, Event: &model.ScalingEvent{},
	})))
	s.must(msg.JobEvaluate.Call(s.t.Context(), s.call, &msg.JobEvaluateRequest{JobID: "web"}))
}

func TestReleaseOutlivesItsLeaders(t *testing.T) { bubble(t, testReleaseOutlivesItsLeaders) }

func testReleaseOutlivesItsLeaders(t *testing.T) {
	s := newShop(t, 3)
	s.await(s.begin(withCommand(deploy("one", web("a"), worker("mail", "a")))), apps.Live)

	s.fate["web-release b"], s.fate["web b"] = "wait", "wait"
	second := withCommand(deploy("two", web("b")))
	second.RequestID = "second"
	s.begin(second)
	s.wantSecret(s.instance("web-release", "b"), "two")
	s.wantSecret(s.instance("web", "a"), "one")
	s.wantSecret(nil, "one")
	s.handOver()
	s.want("the release of a retry", s.begin(second), 2)
	_, err := msg.ObjectsWrite.Call(t.Context(), s.call, deploy("two", web("x")))
	s.wantText(err, "one release at a time")
	s.scale(2)

	s.fate["web-release b"] = ""
	s.wantSecret(s.instance("web", "b"), "two")
	s.handOver()
	s.wantSecret(s.instance("web", "a"), "one")
	s.fate["web b"] = ""
	s.await(2, apps.Live)
	s.want("the runs of the command", len(s.allocs("web-release")), 2)
	s.want("the count", s.job("web").TaskGroups[0].Count, 2)
	s.want("the release of the same files", s.begin(withCommand(deploy("two", web("b")))), 0)

	serving := s.instance("web", "b")
	s.fate["web c"], s.fate["mail c"], s.fate["mail a"] = "wait", "crash", "wait"
	s.await(s.begin(deploy("three", web("c"), worker("mail", "c"), worker("extra", "c"))), apps.TakingBack)
	s.handOver()
	s.fate["mail a"] = ""
	failed := s.await(3, apps.Failed)
	s.want("the failure", failed.Failure, "mail ended with exit code 3")
	s.want("the release that serves", failed.Serving, 2)
	s.want("the instance that serves", s.instance("web", "b").ID, serving.ID)
	s.want("the added job is gone", s.job("extra") == nil, true)
	s.wantSecret(nil, "two")

	s.must(s.rollBack(0))
	s.handOver()
	s.await(4, apps.Live)
	s.wantSecret(s.instance("web", "a"), "one")
	s.want("the count", s.job("web").TaskGroups[0].Count, 2)
	s.want("the runs of the command", len(s.allocs("web-release")), 2)
}

func withGate(secret, code string) *msg.ObjectsWriteRequest {
	site := web(code)
	gate := apps.Derive(worker("migrate", code), "web", "main", "migrate", []string{"migrate"})
	gate.ActsFor = nil
	site.DependsOn = []*model.Dependency{{Name: "migrate", Job: "migrate", Condition: model.ConditionCompleted}}
	r := deploy(secret, gate, site)
	r.Release.Gates = []string{"migrate"}
	return r
}

func TestFailedMigrationChangesNothing(t *testing.T) { bubble(t, testFailedMigrationChangesNothing) }

func testFailedMigrationChangesNothing(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(withGate("one", "a")), apps.Live)
	s.fate["migrate b"] = "crash"
	s.want("the release that serves", s.await(s.begin(withGate("two", "b")), apps.Failed).Serving, 1)
	s.want("the version", s.job("web").Version, uint64(0))
	s.wantSecret(nil, "one")

	// The failed migration does not keep the old code from starting again.
	s.report(s.node, s.instance("web", "a").ID, model.ClientFailed)
	s.must(msg.JobEvaluate.Call(t.Context(), s.call, &msg.JobEvaluateRequest{JobID: "web", ForceReschedule: true}))
	s.instance("web", "a")

	s.fate["migrate b"] = ""
	s.await(s.begin(withGate("two", "b")), apps.Live)
	s.await(s.begin(withGate("three", "b")), apps.Live)
	s.must(s.rollBack(1))
	s.await(5, apps.Live)
	s.want("the runs of the migration", len(s.allocs("migrate")), 3)
	_, err := s.rollBack(2)
	s.wantText(err, "has never been live")
}

// addData makes the volume data, whose backups fail.
func (s *shop) addData() {
	volume := model.HostVolume{ID: "v", Namespace: model.DefaultNamespace, Name: "data",
		NodeID: s.node.ID, PluginID: model.VolumePlugin, State: model.VolumeReady}
	config := backup.Config{Destination: backup.Destination{Address: s.t.TempDir()}, Sealed: "unreadable", Saving: backup.Activity{Next: 1 << 62}}
	s.must(s.host.Propose(s.t.Context(), proposal.Of(&fsm.PutVolume{Volume: volume}), proposal.Of(&fsm.PutBackupConfig{Config: config})))
}

func withData(j *model.Job) *model.Job {
	j.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: model.VolumeTypeHost, Source: "data"}}
	return j
}

func TestFailedBackupStopsTheRelease(t *testing.T) { bubble(t, testFailedBackupStopsTheRelease) }

func testFailedBackupStopsTheRelease(t *testing.T) {
	s := newShop(t, 3)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	hold := func(on bool) fsm.Command { // it keeps the first leader from ending the phase
		config := *s.store.Snapshot().SchedulerConfig()
		config.RestoreHold = on
		return proposal.Of(&fsm.SchedulerConfig{Config: &config})
	}
	s.must(s.host.Propose(t.Context(), hold(true)))
	s.addData()
	site := withData(web("b"))
	private := site.Copy()
	private.TaskGroups[0].Volumes["data"].PerAlloc = true
	_, err := msg.ObjectsWrite.Call(t.Context(), s.call, withCommand(deploy("two", private)))
	s.wantText(err, "would run without the volume data")
	s.await(s.begin(withCommand(deploy("two", site))), apps.BackingUp)
	s.handOver()
	s.must(s.host.Propose(t.Context(), hold(false)))
	s.wantText(s.await(2, apps.Failed).Failure, "the backup of volume data failed")
	s.want("the runs of the command", len(s.allocs("web-release")), 0)

	s.wantText(s.await(2, apps.Failed).Failure, "add -no-backup")
	anyway := withCommand(deploy("two", withData(web("b"))))
	anyway.NoBackup = true
	live := s.await(s.begin(anyway), apps.Live)
	s.want("the release without a backup", [2]bool{live.NoBackup, live.Migrated != 0}, [2]bool{true, true})
	s.handOver()
	s.until("backup after the release", func() bool { return s.store.Snapshot().BackupConfig().Saving.Started >= live.Migrated })
}

func TestReleaseWithoutRoom(t *testing.T) { bubble(t, testReleaseWithoutRoom) }

func testReleaseWithoutRoom(t *testing.T) {
	s := newShop(t, 1)
	large := func(code string, memory int) *msg.ObjectsWriteRequest {
		j := web(code)
		j.TaskGroups[0].Tasks[0].Resources.MemoryMB = memory
		return deploy("one", j)
	}
	s.await(s.begin(large("a", 5000)), apps.Live)
	s.wantText(s.await(s.begin(large("b", 5000)), apps.Live).Steps, "the old one stops first")
	serving := s.instance("web", "b")
	failed := s.await(s.begin(large("c", 9000)), apps.Failed)
	s.wantText(failed.Failure, "no node can run web: exhausted: memory")
	s.want("the instance that serves", s.instance("web", "b").ID, serving.ID)
	s.fate["web d"] = "crash"
	s.want("the release that serves", s.await(s.begin(large("d", 5000)), apps.Failed).Serving, 2)
	s.instance("web", "b")
}

func TestTakeBackDoesWithoutTheCanariesOfItsFile(t *testing.T) {
	bubble(t, testTakeBackDoesWithoutTheCanariesOfItsFile)
}

func testTakeBackDoesWithoutTheCanariesOfItsFile(t *testing.T) {
	s := newShop(t, 1)
	earlier, next := web("a"), web("b")
	earlier.TaskGroups[0].Tasks[0].Resources.MemoryMB, next.TaskGroups[0].Tasks[0].Resources.MemoryMB = 5000, 5000
	update := earlier.TaskGroups[0].Update
	update.Order, update.Canary, update.AutoPromote = "", 1, true
	s.await(s.begin(deploy("one", earlier)), apps.Live)
	s.fate["web b"] = "wait"
	number := s.begin(deploy("one", next))
	s.instance("web", "b")
	s.must(s.rollBack(0))
	cancelled := s.await(number, apps.Cancelled)
	s.want("the release that serves", cancelled.Serving, 1)
	s.instance("web", "a")
}

func TestSupersededReleaseIsTakenBackToo(t *testing.T) {
	bubble(t, testSupersededReleaseIsTakenBackToo)
}

func testSupersededReleaseIsTakenBackToo(t *testing.T) {
	s := newShop(t, 1)
	plain := deploy("one", web("a"))
	plain.Release = nil
	s.begin(plain)
	serving := s.instance("web", "a")
	s.work()
	s.fate["web b"], s.fate["web c"] = "wait", "wait"
	s.want("the release after the baseline", s.begin(deploy("two", web("b"))), 2)
	setting := deploy("other")
	setting.Release.Supersede = false
	_, err := msg.ObjectsWrite.Call(t.Context(), s.call, setting)
	s.wantText(err, "one release at a time")
	s.begin(deploy("three", web("c")))
	s.await(2, apps.Cancelled)
	s.wantSecret(serving, "one")
	s.must(s.rollBack(0))
	s.want("the release that serves", s.await(3, apps.Cancelled).Serving, 1)
	s.want("the instance that serves", s.instance("web", "a").ID, serving.ID)
	s.wantSecret(nil, "one")

	s.must(msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "web", Purge: true}))
	s.want("the releases of a deleted app", len(s.store.Snapshot().Releases(model.DefaultNamespace, "shop")), 0)
	s.must(msg.TrashUndo.Call(t.Context(), s.call, &msg.TrashRequest{Noun: "job", Name: "web"}))
	s.want("a reason after the undo", s.await(2, apps.Cancelled).Reason, "web changed, with new variables")
	s.must(msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "web", Purge: true}))
	s.want("the first release of a new app of the name", s.begin(deploy("one", web("a"))), 1)
	s.must(msg.TrashErase.Call(t.Context(), s.call, &msg.TrashRequest{Noun: "job", Name: "web"}))
	s.want("the stored releases", s.store.Snapshot().Count(state.TableReleases), 1)
}

func TestRepairsOfABrokenAppStay(t *testing.T) { bubble(t, testRepairsOfABrokenAppStay) }

func testRepairsOfABrokenAppStay(t *testing.T) {
	s := newShop(t, 1)
	s.fate["web a"] = "crash"
	s.await(s.begin(deploy("one", web("a"), worker("mail", "a"))), apps.Failed)
	s.instance("mail", "a")
	s.work()
	s.want("the release that serves", s.await(s.begin(deploy("two")), apps.Failed).Serving, 0)
	s.wantSecret(nil, "two")
	s.want("the first live release", s.await(s.begin(deploy("two", web("b"))), apps.Live).Number, 3)
}

func TestReleaseWaitsForANewDatabase(t *testing.T) { bubble(t, testReleaseWaitsForANewDatabase) }

func testReleaseWaitsForANewDatabase(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	db, attach := worker("db", "a"), deploy("url")
	db.Meta, attach.Release.Gates, s.fate["db a"] = nil, []string{"db"}, "wait"
	s.register(db)
	s.await(s.begin(attach), apps.Migrating)
	s.wantSecret(nil, "one")
	s.fate["db a"] = ""
	s.await(2, apps.Live)
	s.wantSecret(s.instance("web", "a"), "url")
}

func TestReleaseFailsWithItsDatabase(t *testing.T) { bubble(t, testReleaseFailsWithItsDatabase) }

func testReleaseFailsWithItsDatabase(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	db, attach := worker("db", "a"), deploy("url")
	db.Meta, attach.Release.Gates, s.fate["db a"] = nil, []string{"db"}, "wait"
	s.register(db)
	starting := s.instance("db", "a")
	s.begin(attach)
	_, err := msg.ObjectsWrite.Call(t.Context(), s.call, deploy("two", web("b")))
	s.wantText(err, "still waiting for db")
	s.report(s.node, starting.ID, model.ClientFailed)
	s.wantText(s.await(2, apps.Failed).Failure, "db has failed")
}

func TestEachRollbackGoesFurtherBack(t *testing.T) { bubble(t, testEachRollbackGoesFurtherBack) }

func testEachRollbackGoesFurtherBack(t *testing.T) {
	s := newShop(t, 1)
	back := func(want string) {
		t.Helper()
		number, err := s.rollBack(0)
		s.must(nil, err)
		s.await(number, apps.Live)
		s.want("the code", codeOf(s.job("web")), want)
	}
	for _, code := range []string{"a", "b", "c"} {
		s.await(s.begin(deploy("one", web(code))), apps.Live)
	}
	back("b")
	s.await(s.begin(deploy("one", web("d"))), apps.Live)
	back("b")
	back("a")
	_, err := s.rollBack(0)
	s.wantText(err, "no earlier release")
}

func TestFirstReleaseBacksUpAnEarlierDatabase(t *testing.T) {
	bubble(t, testFirstReleaseBacksUpAnEarlierDatabase)
}

func testFirstReleaseBacksUpAnEarlierDatabase(t *testing.T) {
	s := newShop(t, 1)
	s.addData()
	db, site := withData(worker("db", "a")), web("a")
	db.Meta = nil
	s.register(db)
	apps.Units(site)[0].SetSecret("DATABASE_URL", "db")
	s.wantText(s.await(s.begin(withCommand(deploy("one", site))), apps.Failed).Failure, "the backup of volume data failed")
	s.want("the runs of the command", len(s.allocs("web-release")), 0)
}

func TestRollbackDropsAVolumeOnlyByNumber(t *testing.T) {
	bubble(t, testRollbackDropsAVolumeOnlyByNumber)
}

func testRollbackDropsAVolumeOnlyByNumber(t *testing.T) {
	s := newShop(t, 1)
	s.addData()
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	idle := withData(web("b"))
	idle.TaskGroups[0].Count = 0
	s.await(s.begin(deploy("one", idle)), apps.Live)
	_, err := s.rollBack(0)
	s.wantText(err, "does not mount the volume data in v1")
	s.must(s.rollBack(1))
}

func TestDomainDoesNotGetAroundTags(t *testing.T) { bubble(t, testDomainDoesNotGetAroundTags) }

func testDomainDoesNotGetAroundTags(t *testing.T) {
	s := newShop(t, 1)
	s.must(s.host.Propose(t.Context(), proposal.Of(&fsm.IngressSettings{Settings: routing.Settings{Tags: true}})))
	open := []string{"traefik.enable=true", "traefik.http.routers.web.rule=Host(`shop.test`)"}
	guard := []string{"traefik.http.routers.web.middlewares=office", "traefik.http.middlewares.office.ipallowlist.sourcerange=10.0.0.0/8"}
	for want, tags := range map[string][]string{"would end with": open, "would get around": slices.Concat(open, guard)} {
		site := web("a")
		service := site.TaskGroups[0].Services[0]
		service.Routes, service.Tags = nil, tags
		s.must(nil, apps.Units(site)[0].AddDomain("new.test", 0))
		_, err := msg.ObjectsWrite.Call(t.Context(), s.call, deploy("one", site))
		s.wantText(err, want)
	}
}

func TestOversizedChangesAreRefused(t *testing.T) { bubble(t, testOversizedChangesAreRefused) }

func testOversizedChangesAreRefused(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	values := map[string]string{}
	for i := range 20 {
		values[fmt.Sprint("A", i)] = strings.Repeat("x", apps.MaxValueBytes)
	}
	for want, change := range map[string]apps.Change{
		"512 bytes":      {RemoveCron: strings.Repeat("x", 513)},
		"1 MiB together": {Env: values},
		"1000 words":     {AddCron: &apps.Cron{Schedule: "@daily", Command: slices.Repeat([]string{"a"}, 1001)}},
		"1000 bytes":     {AddCron: &apps.Cron{Schedule: strings.Repeat("1,", 500) + "1 * * * *", Command: []string{"a"}}},
	} {
		_, err := msg.AppChange.Call(t.Context(), s.call, &msg.AppChangeRequest{Name: "shop", Change: change})
		s.wantText(err, want)
	}
}

func TestRollbackDropsADatabaseURLOnlyByNumber(t *testing.T) {
	bubble(t, testRollbackDropsADatabaseURLOnlyByNumber)
}

func testRollbackDropsADatabaseURLOnlyByNumber(t *testing.T) {
	s := newShop(t, 1)
	attached, outside := web("a"), web("b")
	apps.Units(attached)[0].SetSecret("DATABASE_URL", "db")
	apps.Units(outside)[0].SetEnv("DATABASE_URL", "postgres://elsewhere")
	s.await(s.begin(deploy("one", attached)), apps.Live)
	s.await(s.begin(deploy("one", outside)), apps.Live)
	_, err := s.rollBack(0)
	s.wantText(err, "web would have no DATABASE_URL")
}

func TestRevertedDatabaseAdmitsItsPresentApps(t *testing.T) {
	bubble(t, testRevertedDatabaseAdmitsItsPresentApps)
}

func testRevertedDatabaseAdmitsItsPresentApps(t *testing.T) {
	s := newShop(t, 1)
	network := s.store.Snapshot().MeshConfig().OrDefault()
	network.Mode = mesh.On
	s.must(s.host.Propose(t.Context(), proposal.Of(&fsm.SetMesh{Config: network})))
	for _, app := range []string{"detached", "attached"} {
		db := worker("db", app)
		db.Meta = map[string]string{apps.MetaDatabase: "postgres"}
		db.TaskGroups[0].Networks = []*model.NetworkResource{{Mode: model.NetworkBridge}}
		db.TaskGroups[0].NetworkPolicy = &model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Job: app}}}}
		s.register(db)
	}
	s.must(msg.JobRevert.Call(t.Context(), s.call, &msg.JobRevertRequest{JobID: "db"}))
	s.want("the code", codeOf(s.job("db")), "detached")
	s.want("the app that it admits", s.job("db").TaskGroups[0].NetworkPolicy.Inbound.Allow[0].Job, "attached")
}

func TestReleasesOutliveALaterAppOfTheirName(t *testing.T) {
	bubble(t, testReleasesOutliveALaterAppOfTheirName)
}

func testReleasesOutliveALaterAppOfTheirName(t *testing.T) {
	s := newShop(t, 1)
	purge := func() uint64 {
		s.must(msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "web", Purge: true}))
		var newest uint64
		for item := range s.store.Snapshot().Trash(model.DefaultNamespace) {
			newest = max(newest, item.Index)
		}
		return newest
	}
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	s.await(s.begin(deploy("one", web("b"))), apps.Live)
	first := purge()
	s.await(s.begin(deploy("one", web("c"))), apps.Live)
	purge()
	s.fate["web-release d"] = "crash"
	s.await(s.begin(withCommand(deploy("one", web("d")))), apps.Failed)

	s.must(msg.TrashUndo.Call(t.Context(), s.call, &msg.TrashRequest{Noun: "job", Name: "web", Index: first}))
	s.want("the code of v1", codeOf(s.await(1, apps.Replaced).Job("web")), "a")
	s.want("the releases of the later app", len(s.store.Snapshot().TrashedReleases(model.DefaultNamespace, "shop")), 1)
}
