package usage

import (
	"slices"
	"testing"
)

func TestWaits(t *testing.T) {
	got := Waits([]*Instance{
		{Name: "web.g[0]", Tasks: map[string]Figures{"t": {"Throttled": 0.2, "MemoryWait": 0.09}}},
		{Name: "web.g[1]", Tasks: map[string]Figures{"t": {"Throttled": 1.5, "DiskWait": 0.25}}},
	})
	want := []string{
		"task t of web.g[1] is throttled by its CPU limit 100% of the time: raise the limit if it is too slow",
		"task t of web.g[1] waits for a disk 25% of the time: the disk is busy, or the task is at its disk_mbps",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestATaskReportsWaitsButNoRequests(t *testing.T) {
	sample := NewSample()
	sample[Requests], sample[DiskWait] = 5, 0.5
	if got := sample.Checked(); !IsGap(got[Requests]) || got[DiskWait] != 0.5 {
		t.Error(got)
	}
}
