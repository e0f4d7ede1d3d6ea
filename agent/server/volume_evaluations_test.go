package server_test

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

func TestANewVolumeEvaluatesOnlyTheJobsThatWantIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newNotesSite(t, notesWith("a"))
		collector := notesWith("a").Jobs[0].Job
		collector.ID, collector.Name, collector.Type, collector.Meta = "collector", "collector", model.JobTypeSystem, nil
		g := collector.TaskGroups[0]
		g.Update, g.ReschedulePolicy, g.Migrate, g.Tasks[0].Services = nil, nil, nil, nil
		g.Volumes["notes"] = &model.VolumeRequest{Name: "notes", Type: "host", Source: "spool"}
		ask(s, msg.JobRegister, &msg.JobRegisterRequest{Job: collector})
		for volume, want := range map[string][]string{"other": nil, "spool": {"collector"}} {
			before := s.state().Index()
			ask(s, msg.VolumeCreate, &msg.VolumeRequest{Volume: model.HostVolume{Name: volume, PluginID: "mkdir", NodeID: s.notesVolume().NodeID}})
			var evaluated []string
			for e := range seq.Filter(s.state().Evals(state.Range{}), func(e *model.Evaluation) bool { return e.CreateIndex > before }) {
				if e.TriggeredBy == model.TriggerNodeUpdate {
					seq.AddOnce(&evaluated, e.JobID)
				}
			}
			if !slices.Equal(evaluated, want) {
				t.Errorf("volume %s has evaluated %v", volume, evaluated)
			}
		}
	})
}
