package proxy

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model/usage"
)

func TestAnswersOfInstances(t *testing.T) {
	var log answerLog
	now := time.Now()
	want := func(list ...usage.Answers) {
		t.Helper()
		if got := log.read(now); !slices.Equal(got, list) {
			t.Fatalf("got %+v, want %+v", got, list)
		}
	}
	visitor := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, n}) }
	log.add("a", visitor(0), "/cart", 200, now)
	want()

	old := usage.Answers{Instance: "a", All: 1}
	for n := range byte(60) { // one client, with many addresses of its network, at a page that has never worked
		log.add("b", netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: n}), "/boom", 500, now)
	}
	want(old, usage.Answers{Instance: "b", All: 60, Errors: 60, OfOneClient: 60, InARow: 60})

	for n := range byte(20) {
		log.add("b", visitor(n), "/cart", 500, now)
	}
	now = now.Add(halfLife)
	log.add("b", visitor(0), "", 404, now)
	want(old, usage.Answers{Instance: "b", All: 41, Errors: 40, OfOneClient: 30, BrokenPage: "/cart"})

	now = now.Add(2 * answerMemory)
	log.add("c", visitor(0), "/cart", 500, now) // it was broken before this instance
	want(usage.Answers{Instance: "c", All: 1, Errors: 1, OfOneClient: 1, InARow: 1})
}
