package agent

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/gossip"
)

func TestAMachineIsListedOnce(t *testing.T) {
	member := func(id, name, addr string, status gossip.Status) gossip.Member {
		return gossip.Member{ID: id, Addr: addr, Status: status, Meta: gossip.Meta{Name: name}}
	}
	var ids []string
	for _, m := range gossip.WithoutReplaced([]gossip.Member{
		member("lost", "m1", "a:1", gossip.StatusFailed),
		member("rejoined", "m1", "a:1", gossip.StatusAlive),
		member("namesake", "m1", "b:1", gossip.StatusFailed),
		member("off", "m2", "c:1", gossip.StatusFailed),
		member("reset", "m2", "c:1", gossip.StatusLeft),
	}) {
		ids = append(ids, m.ID)
	}
	if want := []string{"rejoined", "namesake", "off"}; !slices.Equal(ids, want) {
		t.Errorf("listed: %v, want %v", ids, want)
	}
}
