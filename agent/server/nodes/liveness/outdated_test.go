package liveness

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func TestOutdatedNodeIsNotLost(t *testing.T) {
	for level, status := range map[string]string{"": model.NodeStatusReady, fmt.Sprint(int(feature.Previous) - 1): model.NodeStatusAway} {
		s := newScene()
		register := func(level, status string) {
			attributes := map[string]string{model.AttrSteppeVersion: "some", model.AttrLevel: level}
			s.apply(&fsm.RegisterNode{Node: &model.Node{ID: "n", Name: "old", Status: status, Attributes: attributes}})
			s.step()
		}
		register(level, status)
		s.reset()
		s.step()
		s.dead["n"] = true
		s.run(time.Second)
		if said := s.run(time.Hour); strings.TrimSpace(said) != "sleep" {
			t.Errorf("level %q: the leader goes on writing: %s", level, said)
		}
		if n := s.store.Snapshot().Node("n"); n.Status != model.NodeStatusAway || !strings.Contains(n.StatusDescription, "upgrade the agent") {
			t.Errorf("level %q: got %s (%s), want it away, with the way to upgrade it", level, n.Status, n.StatusDescription)
		}

		register(fmt.Sprint(int(feature.Previous)), model.NodeStatusReady)
		if said := s.run(time.Minute); !strings.Contains(said, "down") {
			t.Errorf("level %q: once it is upgraded and silent: got %q, want it down", level, said)
		}
	}
}
