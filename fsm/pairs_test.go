package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/replica"
)

// replicating draws a change of a database's replica or log.
func (d draw) replicating() fsm.Body {
	p := replica.Pair{Namespace: "default", Name: d.of("a", "b"), Primary: replica.Member{VolumeID: d.of("a", "b")}, ModifyIndex: uint64(d.count(8))}
	switch d.count(3) {
	case 0:
		return &fsm.PutPair{Pair: p}
	case 1:
		return &fsm.AddReplica{Pair: *p.WithReplica(d.of("b", "c")), NodeID: d.of("node1", "none")}
	case 2:
		return &fsm.DeletePair{Namespace: p.Namespace, Name: p.Name, ModifyIndex: p.ModifyIndex}
	}
	return &fsm.RecordLogs{ConfigIndex: uint64(d.count(8)), Logs: []backup.Log{{ID: d.of("a", "")}}, Remove: []string{d.of("a", "b")}}
}
