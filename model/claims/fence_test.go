package claims

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

func TestNeedsNoFence(t *testing.T) {
	type volumes = []*model.VolumeClaim
	for name, c := range map[string]struct {
		volumes volumes
		after   time.Duration
		want    bool
	}{
		"a host volume":     {volumes{{ID: "v"}}, model.DefaultStateful, true},
		"a time of its own": {volumes{{ID: "v"}}, time.Minute, false},
		"no volume":         {nil, model.DefaultStateful, false},
		"only a reader":     {volumes{{ID: "v", ReadOnly: true}}, model.DefaultStateful, false},
		"a manual standby":  {volumes{{ID: "v", Standby: true, ManualPromotion: true}}, model.DefaultStateful, true},
		"auto_promote":      {volumes{{ID: "v"}, {ID: "w", Standby: true}}, model.DefaultStateful, false},
		"also a CSI volume": {volumes{{ID: "v"}, {ID: "w", PluginID: "p"}}, model.DefaultStateful, false},
	} {
		g := &model.TaskGroup{Stateful: &model.StatefulConfig{}, StopAfterClientDisconnect: c.after}
		if got := NeedsNoFence(&model.Allocation{Volumes: c.volumes}, g); got != c.want {
			t.Errorf("with %s: NeedsNoFence = %t, want %t", name, got, c.want)
		}
	}
}
