package lost

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestAnInstanceWorksOnceItsServiceIsReady(t *testing.T) {
	for status, want := range map[string]bool{model.CheckPending: false, model.CheckPassing: true, model.CheckWarning: true} {
		a := &model.Allocation{DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning, Services: []*model.AllocService{{Status: status}}}
		if works(a) != want {
			t.Errorf("%s: want %v", status, want)
		}
	}
}
