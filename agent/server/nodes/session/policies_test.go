package session

import (
	"testing"

	"github.com/steppe-project/steppe/agent/server/traffic/catalog"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/policy"
)

func TestANodeWaitsOnlyForPoliciesThatItGets(t *testing.T) {
	store := state.New()
	expect := func(index uint64, change func(*state.Txn, any), want uint64) {
		t.Helper()
		x := store.Begin(index)
		change(x, policy.Closed("default"))
		x.Publish()
		follower, other := &session{hub: &Hub{cfg: Config{Catalog: &catalog.Feed{}}}}, &session{hub: &Hub{}}
		if got := follower.policyIndex(store.Snapshot()); got != want || other.policyIndex(store.Snapshot()) != 0 {
			t.Errorf("got %d, want %d", got, want)
		}
	}
	expect(7, (*state.Txn).Put, 7)
	expect(8, (*state.Txn).Delete, 0)
}
