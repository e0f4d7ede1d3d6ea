package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
)

// replicating draws a change of a database's replica or log.
func (d draw) replicating() fsm.Body {
	p := replica.Pair{Namespace: "default", Name: d.of("a", "b"), Primary: replica.Member{VolumeID: d.of("a", "b")}}
	p.ModifyIndex = uint64(d.count(1) * d.count(40))
	switch d.count(5) {
	case 4:
		job := testJob(p.Name, 2)
		job.Meta, job.TaskGroups[0].Tasks[0].Env = map[string]string{apps.MetaDatabase: "postgres"}, map[string]string{replica.Env: d.of(p.Name, "")}
		return &fsm.RegisterJob{Job: job}
	case 5:
		return &fsm.PutBackupConfig{Config: backup.Config{Destination: backup.Destination{Address: "/backups"}, Sealed: "key", CreateIndex: 1}}
	case 0:
		return &fsm.PutPair{Pair: p}
	case 1:
		return &fsm.AddReplica{Pair: *p.WithReplica(d.of("b", "c")), NodeID: d.of("node1", "none")}
	case 2:
		return &fsm.DeletePair{Namespace: p.Namespace, Name: p.Name, ModifyIndex: p.ModifyIndex}
	}
	return &fsm.RecordLogs{ConfigIndex: uint64(1 - d.count(1)), Logs: []backup.Log{{ID: d.of("a", "")}}, Remove: []string{d.of("b", "a")}}
}

// replicated has the database a, with the instances one and two on the volumes of its primary and its replica.
func replicated(t *testing.T) (*machine, *replica.Pair) {
	m := volumeCluster(t, func(j *model.Job, g *model.TaskGroup) {
		j.Meta, g.Tasks[0].Env = map[string]string{apps.MetaDatabase: "postgres"}, map[string]string{replica.Env: j.ID}
		g.Volumes = map[string]*model.VolumeRequest{"data": {Source: j.ID + apps.DataSuffix, Create: true, AccessMode: model.AccessSingleWriter}}
	})
	m.must(&fsm.FeatureLevel{Level: levelPostgres})
	m.tryPlace("one", "a", 0, 0, "")
	primary := replica.Member{VolumeID: m.snap().VolumesNamed("default", "a-data")[0].ID}
	m.must(&fsm.PutPair{Pair: replica.Pair{Namespace: "default", Name: "a", Primary: primary, Mode: replica.Alone}})
	m.must(&fsm.AddReplica{Pair: *m.snap().Pair("default", "a").WithReplica("second"), NodeID: testNode(1).ID})
	if refusal := m.tryPlace("two", "a", 1, 1, ""); refusal != "" {
		t.Fatal(refusal)
	}
	for _, id := range []string{"one", "two"} {
		m.must(reportOf(id, model.ClientRunning, &model.AllocService{ID: "s", Name: "a", Status: model.CheckPassing}))
	}
	synced := *m.snap().Pair("default", "a")
	synced.Mode = replica.InSync
	m.must(&fsm.PutPair{Pair: synced})
	return m, m.snap().Pair("default", "a")
}

func (m *machine) listed() (ids string) {
	for _, id := range []string{"one", "two"} {
		if r := m.snap().Registration("default", "a", id+"-s"); r != nil && r.Route.Sole {
			ids += id
		}
	}
	return ids
}

func TestOnlyThePrimaryIsListed(t *testing.T) {
	m, p := replicated(t)
	if got := m.listed(); got != "one" {
		t.Fatalf("listed: %q", got)
	}
	m.must(&fsm.PutPair{Pair: *p.Promoted(replica.Takeover{}).WithoutReplica(true)})
	alone := *p
	alone.Mode = replica.Alone
	m.fails(model.CodeConflict, &fsm.PutPair{Pair: alone}) // the other decision has won
	former, a := m.snap().Volume(p.Primary.VolumeID), m.snap().Alloc("one")
	if m.listed() != "" || former.Name == "a-data" || former.BackedUp() || !a.ServerTerminal() || a.Volumes[0].Name != former.Name {
		t.Fatalf("listed: %q; the former primary has %+v, and its instance is to %s", m.listed(), former, a.DesiredStatus)
	}
	serving := *m.snap().Pair("default", "a")
	serving.Promoting = false
	m.must(&fsm.PutPair{Pair: serving})
	if got := m.restored().listed(); got != "two" {
		t.Errorf("listed after the promotion: %q", got)
	}
}

// The server of such a job does not wait for the replica, however the job came to be.
func TestAJobWithoutAReplicaEndsThePair(t *testing.T) {
	for name, change := range map[string]func(*model.Job) fsm.Body{
		"edited": func(j *model.Job) fsm.Body {
			j.TaskGroups[0].Tasks[0].Env = nil
			return &fsm.RegisterJob{Job: j}
		},
		"deleted": func(*model.Job) fsm.Body { return &fsm.DeregisterJob{Namespace: "default", ID: "a", Purge: true} },
	} {
		m, before := replicated(t)
		m.must(change(m.snap().Job("default", "a").Copy()))
		p := m.snap().Pair("default", "a")
		if p.Mode != replica.Alone || p.Replica.VolumeID != "" || len(m.snap().VolumesNamed("default", "a-data")) != 1 {
			t.Errorf("%s: %+v", name, p)
		}
		again := *before
		again.ModifyIndex = p.ModifyIndex
		m.fails(model.CodeConflict, &fsm.PutPair{Pair: again})
	}
}

func TestAForcedPromotionBeginsItsOperation(t *testing.T) {
	m, p := replicated(t)
	steps, err := fsm.Steps([]fsm.Body{&fsm.PutPair{Pair: *p.Promoted(replica.Takeover{})}})
	if err != nil {
		t.Fatal(err)
	}
	m.must(&fsm.BeginOperation{Operation: operation.Operation{ID: "switch", Namespace: "default"}, Steps: steps})
	if got := m.snap().Pair("default", "a").Primary; got != p.Replica {
		t.Errorf("the primary is %+v", got)
	}
}

func TestARestoredClusterKnowsTheBackupsOfFormerPrimaries(t *testing.T) {
	m, p := replicated(t)
	config := backup.Config{Destination: backup.Destination{Address: "/backups"}, Sealed: "key"}
	m.must(&fsm.PutBackupConfig{Config: config})
	v := m.snap().Volume(p.Primary.VolumeID)
	saved := backup.Volume{ID: v.ID, Namespace: v.Namespace, Name: v.Name, Record: v}
	m.must(&fsm.RecordBackups{ConfigIndex: m.snap().BackupConfig().CreateIndex, Volumes: []backup.Volume{saved}})
	m.must(&fsm.PutPair{Pair: *p.Promoted(replica.Takeover{})})
	m.must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{RestoreHold: true}})
	config.Recovery, config.ModifyIndex = &backup.Recovery{}, m.snap().BackupConfig().ModifyIndex
	m.must(&fsm.BeginRecovery{Config: config})
	if got := m.snap().BackupsOfDatabase("default", "a"); m.snap().Volume(v.ID) != nil || len(got) != 2 {
		t.Errorf("the database has the backups of %d volumes", len(got))
	}
}

func TestRecoveryAfterATakeoverUsesTheFormerPrimarysBackup(t *testing.T) {
	for name, c := range map[string]struct {
		openLog  string
		withLogs bool
		phase    string
	}{
		"the log continues it": {"first", true, backup.Waiting},
		"the log has a gap":    {"second", true, backup.Missing},
		"no log is applied":    {"first", false, backup.Missing},
	} {
		m, p := replicated(t)
		config := backup.Config{Destination: backup.Destination{Address: "/backups"}, Sealed: "key"}
		m.must(&fsm.PutBackupConfig{Config: config})
		v, index, base := m.snap().Volume(p.Primary.VolumeID), m.snap().BackupConfig().CreateIndex, &backup.LogBase{LogID: "first"}
		saved := backup.Volume{ID: v.ID, Namespace: v.Namespace, Name: v.Name, Record: v, Points: []backup.Point{{At: 2, Base: base}, {At: 1, Base: base}}}
		m.must(&fsm.RecordBackups{ConfigIndex: index, Volumes: []backup.Volume{saved}})
		m.must(&fsm.RecordLogs{ConfigIndex: index, Logs: []backup.Log{{ID: c.openLog, Namespace: "default", Name: "a", Source: &backup.LogSource{}}}})
		m.must(&fsm.PutPair{Pair: *p.Promoted(replica.Takeover{})})
		m.must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{RestoreHold: true}})
		config.Recovery, config.ModifyIndex = &backup.Recovery{}, m.snap().BackupConfig().ModifyIndex
		m.must(&fsm.BeginRecovery{Config: config, WithLogs: c.withLogs})
		r := m.snap().BackupVolume(p.Replica.VolumeID).Restore
		if r.Phase != c.phase || r.Phase == backup.Waiting && (r.Source != v.ID || r.Point.At != 2 || r.Until != backup.EndOfLog) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestAFormerPrimaryStillBelongsToItsDatabase(t *testing.T) {
	m, p := replicated(t)
	m.must(&fsm.PutPair{Pair: *p.Promoted(replica.Takeover{}).WithoutReplica(true)})
	if v := m.snap().Volume(p.Primary.VolumeID); v.Name == "a-data" || m.snap().PairOn(v) == nil {
		t.Errorf("volume %s belongs to %+v", v.Name, m.snap().PairOn(v))
	}
}
