package rotate

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/trash"
)

func TestEverySealedTableHasAdvice(t *testing.T) {
	for _, table := range fsm.SealedTables {
		if _, ok := advice[table]; !ok {
			t.Errorf("got no advice for %s, want what to change after a theft", table)
		}
	}
}

func TestTheTheftOfAStandbyConcernsItsOriginal(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	x.Put(&backup.Config{Recovery: &backup.Recovery{Following: &backup.Following{}}})
	x.Publish()
	if got := outside(store.Snapshot(), rotation.Machine{Server: true})[0]; !strings.Contains(got, "of the original too") {
		t.Errorf("the advice begins with %q", got)
	}
}

func TestAdviceUsesNamesThatCommandsTake(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	x.Put(&model.Job{Namespace: "default", ID: "shop-db", Meta: map[string]string{apps.MetaDatabase: "postgres"}})
	item := &trash.Item{Variable: &model.SealedVariable{KeyID: "k", Data: []byte("x")}}
	item.Ref = trash.Ref{Namespace: "op", Kind: trash.Variable, Name: "keys", Index: 628}
	x.Put(item)
	x.Publish()
	got := strings.Join(outside(store.Snapshot(), rotation.Machine{Server: true}), "\n")
	for _, want := range []string{"deleted variables: op/keys\n", "changing their variables: default/shop-db\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}

func TestNamesInARestoredCluster(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	x.Put(&backup.Config{Recovery: &backup.Recovery{}})
	x.Put(&model.ClusterMetadata{CreateTime: 2})
	x.Put(&join.Agent{ID: "old", Name: "m1", JoinTime: 1})
	x.Publish()
	member, former := rotation.Machine{ID: "new", Name: "m1"}, rotation.Machine{ID: "old", Name: "m1"}
	for want, found := range map[string]map[string]rotation.Machine{
		"give its ID: new": {"new": member},
		"new (the present member), old (of the cluster": {"new": member, "old": former},
	} {
		_, err := choose(store.Snapshot(), &rotation.Theft{Machine: "m1", Server: true}, found, map[string]bool{"new": true})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if got := namesakes([]agent{{Machine: member, up: true}}, former); len(got) != 1 {
		t.Errorf("got %q, want a warning that m1 is still a member", got)
	}
}

func TestAdviceOfAnEarlierTheftIsMarked(t *testing.T) {
	m1 := rotation.Machine{ID: "new", Name: "m1"}
	first := append(namesakes([]agent{{Machine: m1, up: true}}, m1), "restore a", "change keys")
	got := addAdvice(first, []string{"restore b", "change keys"}, true)
	if want := []string{"restore b", "change keys", earlierAdvice + "restore a"}; !slices.Equal(got, want) {
		t.Errorf("after a second theft: got %q, want %q", got, want)
	}
	got = addAdvice(got, []string{"restore c"}, false)
	if want := []string{"restore c", "restore b", "change keys", earlierAdvice + "restore a"}; !slices.Equal(got, want) {
		t.Errorf("after a third during the second's rotation: got %q, want %q", got, want)
	}
	got = addAdvice(got, []string{"restore a", "restore b", "change keys"}, true)
	if want := []string{"restore a", "restore b", "change keys", earlierAdvice + "restore c"}; !slices.Equal(got, want) {
		t.Errorf("after a fourth: got %q, want %q", got, want)
	}
}
