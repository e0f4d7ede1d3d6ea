package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// A stored job without an address gets one, and no leader's setting changes it.
func TestAddressesFollowTheSetting(t *testing.T) {
	log := memlog.New()
	log.Must(&fsm.RegisterJob{Job: &model.Job{ID: "j", Namespace: "default", TaskGroups: []*model.TaskGroup{{Services: []*model.Service{{Name: "web"}}}}}})
	for _, c := range []struct {
		setting, want string
		commands      int
	}{
		{"", "240.96.0.0/16", 1}, {"10.0.0.0/16", "240.96.0.0/16", 0}, {"240.96.0.0/24", "240.96.0.0/16", 0},
		{"240.96.0.0/12", "240.96.0.0/12", 1}, {"240.96.0.0/12", "240.96.0.0/12", 0}, {"", "240.96.0.0/12", 0},
	} {
		cmds, _ := NewAddresses(c.setting).Step(time.Now(), log.Store.Snapshot())
		for _, cmd := range cmds {
			if out, err := log.Propose(t.Context(), cmd); err != nil || out[0].Err != nil {
				t.Fatal(err, out)
			}
		}
		snap := log.Store.Snapshot()
		if a := snap.ServiceAddress("default", "web", ""); len(cmds) != c.commands || snap.ServiceNetwork().Range != c.want || a.Address != "240.96.0.1" {
			t.Errorf("setting %q: %d commands, %v, %v", c.setting, len(cmds), snap.ServiceNetwork(), a)
		}
	}
}

// The name of a Compose service that is gone is marked long before the next regular survey.
func TestAddressesOfProjectsAreMarkedSoon(t *testing.T) {
	log := memlog.New()
	k := NewAddresses("")
	now := time.Now()
	k.Step(now, log.Store.Snapshot())
	k.Observe([]state.Change{{Before: &model.Job{Meta: map[string]string{model.MetaSearch: "x_default"}}}})
	if _, next := k.Step(now, log.Store.Snapshot()); next.Sub(now) != projectInterval {
		t.Errorf("the next survey is in %v", next.Sub(now))
	}
}
