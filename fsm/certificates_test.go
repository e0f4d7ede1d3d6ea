package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestPutCertificates(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelIngress})
	put := func(rows ...*routing.Certificate) fsm.Body { return &fsm.PutCertificates{Put: rows} }
	m.must(put(&routing.Certificate{Host: "a", Chain: []byte("1")}))
	first := *m.snap().Certificate("a")
	next := first
	next.Problem = "text"
	m.must(put(&next))
	if next = *m.snap().Certificate("a"); next.KeyIndex != first.ModifyIndex {
		t.Errorf("nodes would fetch the same key again: %+v", next)
	}
	next.Chain = []byte("2")
	m.must(put(&next))
	if next = *m.snap().Certificate("a"); next.KeyIndex != next.ModifyIndex {
		t.Errorf("nodes would miss the new chain: %+v", next)
	}
	m.must(&fsm.PutIngressAuthority{}, &fsm.PutACMEAccount{})
	for i, out := range m.apply(
		put(&routing.Certificate{Host: "b"}, &first),
		&fsm.PutCertificates{Delete: []fsm.CertificateVersion{{Host: "a", ModifyIndex: first.ModifyIndex}}},
		&fsm.PutIngressAuthority{},
		&fsm.PutACMEAccount{},
	) {
		if model.CodeOf(out.Err) != model.CodeConflict {
			t.Errorf("stale write %d: %v", i, out.Err)
		}
	}
	if m.snap().Certificate("b") != nil {
		t.Error("a part of a refused batch was written")
	}
}
