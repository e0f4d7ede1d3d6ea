package network

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// A full queue delays every packet by the time that it takes to drain.
func TestQueueIsSizedByTheRate(t *testing.T) {
	tier.CI(t, tier.Root)
	node, task := filepath.Join(t.TempDir(), "node"), filepath.Join(t.TempDir(), "task")
	for _, path := range []string{node, task} {
		if err := netns.OnThread(func() error { return netns.New(path) }); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = netns.Remove(path) })
	}
	err := netns.Within(node, func() error {
		ns, err := os.Open(task)
		if err != nil {
			return err
		}
		defer ns.Close()
		veth := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: "eth0", PeerNamespace: netlink.NsFd(ns.Fd())}
		veth.Name = "outer"
		return netlink.LinkAdd(veth)
	})
	if err != nil {
		t.Fatal(err)
	}
	for mbits, wantMillis := range map[int]uint64{1: 121, 2: 100, 100: 100, 10_000: 100} {
		var queues []netlink.Qdisc
		list := func() error {
			all, err := netlink.QdiscList(nil)
			queues = append(queues, seq.Select(all, func(q netlink.Qdisc) bool { return q.Type() == "tbf" })...)
			return err
		}
		err := netns.Within(node, func() error { return errors.Join(Limit(task, mbits), list(), netns.Within(task, list)) })
		if err != nil || len(queues) != 2 {
			t.Fatalf("%d Mbit/s: %v, %v", mbits, queues, err)
		}
		for _, q := range queues {
			if millis := uint64(q.(*netlink.Tbf).Limit) * 8 / 1000 / uint64(mbits); millis != wantMillis {
				t.Errorf("%d Mbit/s: the queue holds %d ms, want %d", mbits, millis, wantMillis)
			}
		}
	}
}
