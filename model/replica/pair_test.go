package replica

import (
	"slices"
	"testing"
)

// A forced switch takes the first fallback that survives, so a wrong order loses commits.
func TestNewestFallbackComesFirst(t *testing.T) {
	p := &Pair{Primary: Member{VolumeID: "primary", Data: "d"}}
	for _, m := range []Member{{VolumeID: "oldest", Data: "d"}, {VolumeID: "empty"}, {VolumeID: "older", Data: "d"}, {VolumeID: "replica", Data: "d"}} {
		p = p.WithoutReplica(true)
		p.Replica = m
	}
	want := []Member{{VolumeID: "replica", Data: "d"}, {VolumeID: "older", Data: "d"}, {VolumeID: "oldest", Data: "d"}}
	if got := p.Fallbacks(); !slices.Equal(got, want) {
		t.Errorf("the fallbacks are %v, not %v", got, want)
	}
}
