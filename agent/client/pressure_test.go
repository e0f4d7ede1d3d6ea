package client

import (
	"strings"
	"testing"
)

func TestWhenADiskIsFull(t *testing.T) {
	const gb = 1 << 30
	for _, c := range []struct {
		name                            string
		free, total, inodes, inodeTotal uint64
		wasFull                         bool
		want                            string
	}{
		{"6 % free", 6 * gb, 100 * gb, 0, 0, false, ""},
		{"4 % free", 4 * gb, 100 * gb, 0, 0, false, "less than 5.0 GiB of 100 GiB"},
		{"1 % of a large disk", 100 * gb, 10000 * gb, 0, 0, false, ""},
		{"a large disk runs out", 9 * gb, 10000 * gb, 0, 0, false, "less than 10 GiB"},
		{"just above the limit", 5*gb + 1, 100 * gb, 0, 0, true, "is full"},
		{"well above it", 6 * gb, 100 * gb, 0, 0, true, ""},
		{"no inodes", 50 * gb, 100 * gb, 49, 1000, false, "fewer than 50 of its 1000 inodes"},
	} {
		s := space{amount{c.free, c.total, ampleBytes}, amount{c.inodes, c.inodeTotal, ampleInodes}}
		if got := s.problem("/data", c.wasFull); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}

func TestReleasedReserveIsNoRoom(t *testing.T) {
	dir := t.TempDir()
	for serverDir, full := range map[string]bool{dir: true, "/proc": false} {
		c := &Client{cfg: Config{ServerReserve: func() (string, uint64) { return serverDir, 1 << 60 }}}
		if s, err := c.spaceOf(dir); err != nil || (s.bytes.free == 0) != full {
			t.Errorf("with a server in %s: %+v, %v", serverDir, s, err)
		}
	}
}

func TestLogsGiveWayShortlyBeforeADiskIsFull(t *testing.T) {
	for _, c := range []struct {
		free, total uint64 // in GiB
		low         bool
	}{{19, 250, false}, {11, 250, true}, {2, 20, false}, {1, 20, true}} {
		if got := (amount{c.free << 30, c.total << 30, ampleBytes}).low(); got != c.low {
			t.Errorf("%d of %d GiB are free: low is %v", c.free, c.total, got)
		}
	}
}
