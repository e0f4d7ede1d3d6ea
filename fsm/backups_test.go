package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

// backingUp draws a write of backups or restores.
func (d draw) backingUp() fsm.Body {
	config := backup.Config{Destination: backup.Destination{Address: "/b"}, Sealed: d.of("x", "x", ""), CreateIndex: uint64(min(d.count(3), 1))}
	if d.yes() {
		config.Recovery = &backup.Recovery{RunID: "r", ReleasedAt: int64(d.count(1))}
	}
	nodeID := d.node()
	v := model.HostVolume{ID: d.of("v1", "v2"), Namespace: "default", Name: d.of("a", "b"),
		NodeID: d.node(), PluginID: model.VolumePlugin, State: model.VolumeReady}
	bodies := []fsm.Body{
		&fsm.PutBackupConfig{Config: config},
		&fsm.RecordBackups{ConfigIndex: config.CreateIndex, Runs: []backup.Run{{ID: d.of("r", "s")}},
			Volumes: []backup.Volume{{ID: v.ID, Problem: d.of("", "down")}}},
		&fsm.RecordBackups{ConfigIndex: config.CreateIndex, RemoveRuns: []string{"r"}, RemoveVolumes: []string{v.ID}},
		&fsm.RecordLocalCopies{Put: []backup.Local{{VolumeID: v.ID, NodeID: v.NodeID, Points: []backup.Point{{ID: "p", Local: true}}}}},
		&fsm.RecordLocalCopies{Remove: []string{v.ID}},
		&fsm.BeginRestore{Volume: v, NodeID: nodeID, Restore: backup.Restore{ID: "r"}},
		&fsm.BeginRestores{Restores: []fsm.BeginRestore{
			{Volume: v, NodeID: nodeID, Restore: backup.Restore{ID: "r", Job: "j"}},
			{Volume: v, NodeID: nodeID}, // it fails, and the first must leave nothing
		}[:1+d.count(1)]},
		&fsm.AdvanceRestore{Volume: fsm.EpochOf(&v), RestoreID: "r", NodeID: d.of("", nodeID),
			Phase: d.of(backup.Running, backup.Restored, backup.Skipped, backup.Failed)},
		&fsm.AdvanceRestore{Volume: fsm.EpochOf(&v), RestoreID: "r", Phase: backup.Running, Swapping: true, BeforeSwap: true},
		&fsm.BeginRecovery{Config: config, Points: map[string]backup.Point{v.ID: {ID: "p"}}},
		&fsm.EndRecovery{NodeIDs: []string{nodeID}},
	}
	return bodies[d.count(len(bodies)-1)]
}

func TestARestoredClusterEndsSingleSignOns(t *testing.T) {
	m, _ := replicated(t)
	for name, person := range map[string]*acl.Person{"invited": nil, "signed on": {Method: "sso"}} {
		m.must(&fsm.PutACL{Row: acl.Row{Token: &acl.Token{AccessorID: name, Digest: name, Type: acl.TokenManagement, Person: person}}})
	}
	m.must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{RestoreHold: true}})
	m.must(&fsm.BeginRecovery{Config: backup.Config{Destination: backup.Destination{Address: "/backups"}, Sealed: "key", Recovery: &backup.Recovery{}}})
	if m.snap().ACLToken("invited") == nil || m.snap().ACLToken("signed on") != nil {
		t.Errorf("the tokens are %v and %v", m.snap().ACLToken("invited"), m.snap().ACLToken("signed on"))
	}
}
