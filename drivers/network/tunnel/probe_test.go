package tunnel

import (
	"net/netip"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

func TestOnlyOneOfTwoPeersBeginsTheHandshake(t *testing.T) {
	yields := func(own, other string, handshake time.Time) bool {
		tunnel := New(t.TempDir(), nil)
		tunnel.settings.Blocks = []netip.Prefix{netip.MustParsePrefix(own)}
		tunnel.peers["other"] = &peer{MeshPeer: plugins.MeshPeer{Blocks: []netip.Prefix{netip.MustParsePrefix(other)}}, handshake: handshake}
		return tunnel.yieldsTo("other")
	}
	const a, b = "10.208.1.0/24", "10.208.2.0/24"
	for _, handshake := range []time.Time{{}, time.Now().Add(-2 * sessionTime)} {
		if yields(a, b, handshake) == yields(b, a, handshake) {
			t.Errorf("after a handshake at %v, both peers begin at the same time", handshake)
		}
	}
	if yields(a, b, time.Now()) || yields(b, a, time.Now()) {
		t.Error("a peer waits although it has a session")
	}
}
