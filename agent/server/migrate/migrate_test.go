package migrate_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/transfer"
)

// firstRelease is the feature level of 0.1.0.
const firstRelease = 21

type cluster struct {
	*fsm.FSM
	t *testing.T
}

func clusterAt(t *testing.T, level feature.Level) cluster {
	c := cluster{fsm.New(state.New()), t}
	c.must(&fsm.FeatureLevel{Level: level})
	return c
}

func (c cluster) snap() *state.Snapshot { return c.Store().Snapshot() }

func (c cluster) commit(cmds []fsm.Command, err error) {
	c.t.Helper()
	if err == nil {
		err = fsm.FirstError(c.Apply(fsm.Entry{Index: c.snap().Index() + 1, Commands: cmds}))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c cluster) must(body fsm.Body) {
	c.t.Helper()
	cmd, err := fsm.NewCommand(body)
	c.commit([]fsm.Command{cmd}, err)
}

func (c cluster) put(rows ...any) {
	x := c.Store().Begin(c.snap().Index() + 1)
	for _, row := range rows {
		x.Put(row)
	}
	x.Publish()
}

func (c cluster) saved() *bytes.Buffer {
	var b bytes.Buffer
	if _, err := c.Snapshot().WriteTo(&b); err != nil {
		c.t.Fatal(err)
	}
	return &b
}

func oldJob(driver string, config map[string]any) *model.Job {
	task := &model.Task{Name: "t", Driver: driver, Config: config, Resources: &model.Resources{}}
	return &model.Job{
		Namespace: "default", ID: "old", Type: model.JobTypeService, NodePool: "default",
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{task}}},
	}
}

func TestUngrantedPrivilegesAreObstacles(t *testing.T) {
	hostPID, granted := map[string]any{"pid_mode": "host"}, footprint.Permissions{footprint.HostPID}.String()
	for name, tc := range map[string]struct {
		config  map[string]any
		allows  [2]string // of the nodes a and b
		runsOnA bool
		want    string
	}{
		"no privilege":            {nil, [2]string{}, true, ""},
		"granted":                 {hostPID, [2]string{granted, ""}, true, ""},
		"granted on another node": {hostPID, [2]string{"", granted}, true, `node a needs plugin "exec" { config { allow_privileged = true } }`},
		"a node could run it":     {hostPID, [2]string{"", granted}, false, ""},
		"no node could":           {hostPID, [2]string{}, false, "for which a node needs plugin"},
	} {
		c := clusterAt(t, firstRelease)
		c.must(&fsm.RegisterJob{Job: oldJob("exec", tc.config)})
		for i, id := range []string{"a", "b"} {
			attributes := map[string]string{footprint.Attribute("exec"): tc.allows[i]}
			c.must(&fsm.RegisterNode{Node: &model.Node{ID: id, Name: id, Attributes: attributes}})
		}
		if tc.runsOnA {
			c.put(&model.Allocation{
				ID: "1", Namespace: "default", JobID: "old", TaskGroup: "g", NodeID: "a", Job: c.snap().Job("default", "old"),
				DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
			})
		}
		if got := strings.Join(migrate.Obstacles(c.snap()), "\n"); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
		c.must(&fsm.FeatureLevel{Level: feature.Previous})
		c.must(&fsm.RegisterJob{Job: oldJob("exec", map[string]any{"command": "changed"})})
		if remains := len(migrate.Obstacles(c.snap())) > 0; remains != (tc.runsOnA && tc.want != "") {
			t.Errorf("%s: after a change of the job, an obstacle remains: %v, want one only for an old instance", name, remains)
		}
	}
}

// The first release compared only the network of the group with the namespace's rules.
func TestBrokenRuleOfANamespace(t *testing.T) {
	c := clusterAt(t, firstRelease)
	c.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{DisabledNetworkModes: []string{"host"}}}})
	job := oldJob("docker", map[string]any{"network_mode": "host"})
	job.TaskGroups[0].Networks = []*model.NetworkResource{{Mode: "bridge"}}
	c.must(&fsm.RegisterJob{Job: job})
	if got := strings.Join(migrate.Obstacles(c.snap()), "\n"); !strings.Contains(got, `does not allow network mode "host"`) {
		t.Errorf("got the obstacles %q", got)
	}
	restored, err := migrate.Load(c.saved(), clusterAt(t, feature.Newest).Store(), time.Unix(1, 0))
	if err != nil || !restored.Snapshot().Job("default", "old").Confined {
		t.Errorf("its snapshot does not open with the job confined: %v", err)
	}
}

func TestOldJobsAreConfinedWithoutANewVersion(t *testing.T) {
	c := clusterAt(t, firstRelease)
	c.must(&fsm.RegisterJob{Job: oldJob("exec", nil)})
	c.must(&fsm.RegisterJob{Job: oldJob("exec", map[string]any{"command": "second"})})
	before := c.snap().Job("default", "old")
	c.commit(migrate.Commands(c.snap(), feature.Newest))
	if job := c.snap().Job("default", "old"); !job.Confined || job.Version != before.Version || job.JobModifyIndex != before.JobModifyIndex {
		t.Errorf("got version %d, confined: %v", job.Version, job.Confined)
	}
	c.must(&fsm.RevertJob{Namespace: "default", ID: "old", Version: 0})
	if !c.snap().Job("default", "old").Confined {
		t.Error("an old version has come back with its privileges")
	}
}

func TestLoadRefusesALevelThatIsNotActive(t *testing.T) {
	_, err := migrate.Load(clusterAt(t, feature.Newest).saved(), clusterAt(t, feature.Previous).Store(), time.Unix(1, 0))
	if model.CodeOf(err) != model.CodeConflict || !strings.Contains(err.Error(), "finish the upgrade") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestNamespacesStayAsOpenAsTheyWere(t *testing.T) {
	c := clusterAt(t, feature.Previous)
	c.put(&model.ClusterMetadata{ClusterID: "old"}, &tenancy.Namespace{Name: "team"}, &tenancy.Namespace{Name: "vault", Closed: true})
	if fsm.CheckLevel(c.snap(), &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team", ReachesAll: true}}) == nil {
		t.Error("a new setting can be written before the upgrade is finished")
	}
	c.commit(migrate.Commands(c.snap(), feature.Newest))
	c.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "later"}})
	if b := c.snap().Boundaries(); fmt.Sprint(b.Open, b.Metadata, b.ReachAll) != "[default team] [default] []" || c.snap().HasNetworkPolicies() {
		t.Errorf("got %+v", b)
	}
	founded := cluster{fsm.New(state.New()), t}
	founded.commit(migrate.Commands(founded.snap(), feature.Newest))
	if founded.snap().Namespace("default").HasExceptions() {
		t.Error("the default namespace of a new cluster is open")
	}
}

// Once this release stores something new, this test must store it too.
func TestPreviousReleaseReadsTheStateAfterBack(t *testing.T) {
	c := clusterAt(t, feature.Newest)
	linked := oldJob("exec", nil)
	g := linked.TaskGroups[0]
	g.Uses, g.Offers, g.Stateful = []*model.Use{{Name: "search"}}, []*model.Offer{{Name: "own"}}, &model.StatefulConfig{SelfReplicating: true}
	c.must(&fsm.RegisterJob{Job: linked})
	for _, name := range []string{"kept", "deleted"} {
		c.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: name, Open: true, ReachesAll: true, CloudMetadata: true}})
	}
	c.must(&fsm.DeleteNamespace{Name: "deleted"})
	back, err := migrate.Back(c.snap())
	if err != nil {
		t.Fatal(err)
	}
	c.commit(back.Commands, nil)
	trashed := slices.Collect(c.snap().Trash(model.AllNamespaces))
	if len(trashed) != 1 || trashed[0].Tenant.HasExceptions() || c.snap().Namespace("kept").HasExceptions() {
		t.Errorf("a namespace keeps settings that the previous release does not know: %v", trashed)
	}
	previous := fsm.NewAt(state.New(), feature.Previous)
	if err := previous.Restore(c.saved()); err != nil || previous.Store().Snapshot().Job("default", "old") == nil {
		t.Errorf("the job is not there: %v", err)
	}
}

func TestBackAsksForABackup(t *testing.T) {
	c := clusterAt(t, feature.Newest)
	c.must(&fsm.PutBackupConfig{Config: backup.Config{Destination: backup.Destination{Address: "/backups"}, Sealed: "key"}})
	back, err := migrate.Back(c.snap())
	if err != nil {
		t.Fatal(err)
	}
	c.commit(back.Commands, nil)
	if saving := c.snap().BackupConfig().Saving; saving.Requested <= saving.Served {
		t.Errorf("got %+v, want a request", saving)
	}
}

func TestBackWaitsForADatabaseUpgrade(t *testing.T) {
	c := clusterAt(t, feature.Newest)
	c.put(&operation.Operation{ID: "1", Kind: transfer.KindUpgrade, Namespace: "default", Subject: "db", Status: operation.Running})
	if _, err := migrate.Back(c.snap()); err == nil || !strings.Contains(err.Error(), "db upgrade db is under way") {
		t.Errorf("got %v, want a refusal", err)
	}
}
