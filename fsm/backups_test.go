package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// backingUp draws a write of backups or restores. Most name a volume as it is in s, or they would all be refused.
func (d draw) backingUp(s *state.Snapshot) fsm.Body {
	config := backup.Config{Destination: backup.Destination{Address: "/b"}, Sealed: d.of("x", "x", "")}
	if now := s.BackupConfig(); now != nil {
		config.ModifyIndex, config.CreateIndex = now.ModifyIndex, now.CreateIndex*uint64(min(d.count(5), 1))
	}
	if d.yes() {
		config.Recovery = &backup.Recovery{RunID: "r", ReleasedAt: int64(d.count(1))}
	}
	v := model.HostVolume{ID: d.one("restored", 2), Namespace: "default", Name: d.of("a", "b"), PluginID: model.VolumePlugin, State: model.VolumeReady}
	for other := range s.Volumes(state.Range{}) {
		if d.yes() {
			v = *other
		}
	}
	nodeID := ""
	for n := range s.Nodes(state.Range{}) {
		if nodeID == "" || d.yes() {
			nodeID = n.ID
		}
	}
	bodies := []fsm.Body{
		&fsm.PutBackupConfig{Config: config},
		&fsm.RecordBackups{ConfigIndex: config.CreateIndex, Runs: []backup.Run{{ID: d.of("r", "s")}}, Volumes: []backup.Volume{{ID: v.ID, Problem: d.of("", "down")}}},
		&fsm.RecordBackups{ConfigIndex: config.CreateIndex, RemoveRuns: []string{"r"}, RemoveVolumes: []string{v.ID}},
		&fsm.BeginRestore{Volume: v, NodeID: nodeID, Restore: backup.Restore{ID: "r"}},
		&fsm.AdvanceRestore{Volume: fsm.EpochOf(&v), RestoreID: "r", NodeID: d.of("", nodeID), Phase: d.of(backup.Running, backup.Restored, backup.Skipped, backup.Failed)},
		&fsm.BeginRecovery{Config: config, Points: map[string]backup.Point{v.ID: {ID: "p"}}},
		&fsm.EndRecovery{NodeIDs: []string{nodeID}},
	}
	return bodies[d.count(len(bodies)-1)]
}

func addBackupRows(s *state.Snapshot, rows map[row]any) {
	if c := s.BackupConfig(); c != nil {
		rows[row{state.TableBackupConfig, "config"}] = c
	}
	for r := range s.BackupRuns() {
		rows[row{state.TableBackupRuns, r.ID}] = r
	}
	for v := range s.BackupVolumes() {
		rows[row{state.TableBackupVolumes, v.ID}] = v
	}
}
