package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/tenancy"
)

func (d draw) declaring() fsm.Body {
	key := func(kind string) kinds.Key { return kinds.Key{Kind: kind, Namespace: d.namespace(), Name: d.job()} }
	switch d.count(9) {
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
