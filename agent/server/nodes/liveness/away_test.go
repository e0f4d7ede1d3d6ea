package liveness

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestAway(t *testing.T) {
	register := func(s *scene, status string) {
		s.apply(&fsm.RegisterNode{Node: &model.Node{ID: "n", Status: status, Attributes: map[string]string{model.AttrRestartGrace: "1m"}}})
		s.step()
	}
	for name, c := range map[string]struct {
		then func(*scene) // after 30 seconds
		left time.Duration
		why  string
	}{
		"stays away": {func(*scene) {}, 34 * time.Second, "not back within 1m0s"},
		"is shut down": {func(s *scene) {
			s.l.WatchMachines(func(string) bool { return !s.now.Before(time.Unix(1_700_000_040, 0)) })
			s.step()
		}, 10 * time.Second, "no longer answers"},
		"another leader":    {func(s *scene) { s.reset(); s.step() }, 64 * time.Second, "not back within 1m0s"},
		"back and vanishes": {func(s *scene) { register(s, model.NodeStatusReady) }, 4 * time.Second, "its lease ended"},
	} {
		s := newScene()
		register(s, model.NodeStatusReady)
		register(s, model.NodeStatusAway)
		s.dead["n"] = true
		said := s.run(30 * time.Second)
		c.then(s)
		said += s.run(c.left - time.Second)
		if strings.Contains(said, "down") {
			t.Errorf("%s: too early: %s", name, said)
		}
		if said = s.run(2 * time.Second); !strings.Contains(said, c.why) {
			t.Errorf("%s: after its time: %s", name, said)
		}
	}
}
