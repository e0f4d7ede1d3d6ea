package state

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy"
)

// TestReleasedLayout pins the hash and the snapshot sections that released servers have.
// A new table must change neither.
func TestReleasedLayout(t *testing.T) {
	s := New()
	check := func(want string) {
		t.Helper()
		var buf bytes.Buffer
		size, err := s.Snapshot().WriteTo(&buf)
		if err != nil {
			t.Fatal(err)
		}
		var order []byte
		r := newBlockReader(&buf)
		for err = r.Open(); err == nil; {
			var number byte
			if number, _, err = r.Next(); err == nil {
				order = append(order, number)
			}
		}
		if got := fmt.Sprintf("%.8x %d %d", s.Snapshot().Hash(), size, order); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check("ef89595c0d7736fc 1124 [1 10 11 12 13 2]")
	x := s.Begin(2)
	for _, row := range []any{
		&model.ClusterMetadata{}, &model.SigningKey{}, &feature.Active{}, &model.Node{}, &model.Job{}, &Submission{}, &model.JobSummary{},
		&model.Evaluation{}, &model.Deployment{}, &model.Allocation{}, &Request{}, &ScalingEvents{}, &Launches{}, &tenancy.Quota{},
	} {
		x.Put(row)
	}
	x.PutVersion(&model.Job{})
	x.Publish()
	check("a444e894f002e4f0 3795 [1 10 11 12 13 14 15 26 16 17 18 19 20 21 22 24 25 27 29 23 2]")
}
