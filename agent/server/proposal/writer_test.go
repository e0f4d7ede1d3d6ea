package proposal

import (
	"testing"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func TestWriter(t *testing.T) {
	log := memlog.New()
	log.Must(&fsm.LowerLevel{Level: feature.Previous})
	w := Writer{Store: log.Store, Proposer: log}
	for _, c := range []struct {
		name      string
		requestID string
		body      fsm.Body
		code      model.Code
		logged    bool
	}{
		{"a command of the newest level stays out of the log", "", &fsm.ConfineJobs{}, model.CodeConflict, false},
		{"that level can be activated", "r", &fsm.FeatureLevel{Level: feature.Newest}, "", true},
		{"a repeated request gets its first outcome", "r", &fsm.FeatureLevel{Level: feature.Newest}, "", true},
		{"a refusal is the error", "", &fsm.FeatureLevel{Level: feature.Newest}, model.CodeConflict, true},
		{"the command passes at its level", "", &fsm.ConfineJobs{}, "", true},
	} {
		before := len(log.Entries())
		_, err := w.Propose(t.Context(), c.requestID, c.body)
		if logged := len(log.Entries()) > before; model.CodeOf(err) != c.code || logged != c.logged {
			t.Errorf("%s: error %v, in the log: %t", c.name, err, logged)
		}
	}
}
