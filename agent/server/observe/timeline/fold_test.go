package timeline

import (
	"fmt"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/timeline"
)

func TestNothingIsFoldedAcrossACause(t *testing.T) {
	ofWeb := func(kind, text, allocID string) timeline.Event {
		return timeline.Event{Kind: kind, Namespace: "default", App: "web", Job: "web", Subject: "web" + allocID, Text: text, AllocID: allocID}
	}
	for name, tt := range map[string]struct {
		between timeline.Event
		want    []int
	}{
		"the loss of its node": {timeline.Event{Kind: timeline.Node, Hit: []string{"default/web"}}, []int{2, 1}},
		"that of another":      {timeline.Event{Kind: timeline.Node, Hit: []string{"default/other"}}, []int{3}},
		"a promotion":          {ofWeb(timeline.Rollout, "had its canaries promoted", ""), []int{2, 1}},
		"a restart":            {ofWeb(timeline.Operation, "began", ""), []int{2, 1}},
	} {
		f := newFolder(10)
		for i := range 4 {
			e := ofWeb(timeline.Instance, "started", fmt.Sprint(i))
			if i == 2 {
				e = tt.between
			}
			e.Time = int64(i + 1)
			f.add(&e)
		}
		starts := seq.Select(f.events(), func(e timeline.Event) bool { return e.Text == "started" })
		if got := seq.Map(starts, func(e timeline.Event) int { return max(1, e.Count) }); !slices.Equal(got, tt.want) {
			t.Errorf("with %s between them, the starts are folded as %v, want %v", name, got, tt.want)
		}
	}
}
