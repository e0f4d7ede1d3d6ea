package client

import "testing"

func TestAShortageOfMemoryDoesNotFlap(t *testing.T) {
	const total = 2000 << 20 // so the threshold is 100 MB
	var w memoryWatch
	for i, step := range []struct {
		availableMB, readings uint64
		short                 bool
	}{{50, 4, false}, {500, 1, false}, {50, 4, false}, {50, 1, true}, {150, 100, true}, {500, 14, true}, {50, 1, true}, {500, 15, false}, {150, 100, false}} {
		for range step.readings {
			w.observe(step.availableMB<<20, total)
		}
		if short := w.problem != ""; short != step.short {
			t.Fatalf("after step %d, short = %t", i, short)
		}
	}
}

func TestCachesCountAsAvailable(t *testing.T) {
	available, total := availableMemory("MemTotal: 4000 kB\nMemFree: 1 kB\nMemAvailable: 1000 kB\n", "c_min 4 1024\nsize 4 5120\n")
	if available != 1004<<10 || total != 4000<<10 {
		t.Errorf("%d of %d", available, total)
	}
}
