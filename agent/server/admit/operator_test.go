package admit

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestEvalDelete(t *testing.T) {
	s := newStage()
	id := s.register(t, &msg.JobRegisterRequest{Job: web()}).EvalID
	try := func(want model.Code, ids ...string) {
		t.Helper()
		_, err := msg.EvalDelete.Call(t.Context(), s.call, &msg.EvalDeleteRequest{IDs: ids})
		if gone := s.Store.Snapshot().Eval(id) == nil; model.CodeOf(err) != want || gone != (want == "") {
			t.Errorf("%v: gone %v, %v", ids, gone, err)
		}
	}
	try(model.CodeConflict, id)
	s.Must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{PauseEvalBroker: true}})
	try(model.CodeNotFound, id, "none")
	try("", id)
}
