package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/tenancy"
)

func (d draw) declaring() fsm.Body {
	key := func(kind string) kinds.Key { return kinds.Key{Kind: kind, Namespace: d.namespace(), Name: d.job()} }
	labels := kinds.Labels{NodeID: d.node(), Pool: d.of("default", "other"), Meta: map[string]string{"rack": d.one("r", 2)}}
	switch d.count(17) {
	case 14:
		return &fsm.RecordMeasured{Allocs: []fsm.Measured{{AllocID: d.alloc(), MB: int64(d.count(500))}}}
	case 15:
		return &fsm.DropMeasured{}
	case 16:
		return &fsm.DropLinks{}
	case 3:
		return &fsm.LabelNode{Labels: labels}
	case 4:
		return &fsm.ForgetLabels{Labels: labels}
	case 5:
		whole, _ := fsm.NewCommand(&fsm.Declare{Put: []kinds.Record{{Key: key(kinds.KindApp)}}})
		return &fsm.StagePart{Part: kinds.Part{Change: "change", Data: whole.Body}}
	case 6:
		return &fsm.CommitParts{Change: "change", Parts: 1}
	case 7:
		return &fsm.DropParts{}
	case 0:
		return &fsm.DropDeclared{}
	case 1:
		return &fsm.AddFormerKeys{IDs: []string{d.one("key", 3)}}
	case 2:
		return &fsm.DeleteNamespace{Name: "other"}
	}
	bodies := []fsm.Body{
		&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other", Quota: d.of("", "", "missing")}},
		&fsm.RegisterJob{Job: d.spec(d.namespace())},
	}
	steps, err := fsm.Steps(bodies[:d.count(2)])
	if err != nil {
		d.Fatal(err)
	}
	return &fsm.Declare{Steps: steps, Put: []kinds.Record{{Key: key(kinds.KindJob), Set: key(kinds.KindSet)}}, Forget: []kinds.Key{key(kinds.KindJob)}}
}
