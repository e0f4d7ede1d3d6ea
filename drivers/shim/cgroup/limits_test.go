package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLimitsV2(t *testing.T) {
	tree := fake(t, V2)
	s := tree.Scope("a", "t", false)
	disks := t.TempDir()
	if err := errors.Join(s.Create(), os.Mkdir(filepath.Join(disks, "vda"), 0o755)); err != nil {
		t.Fatal(err)
	}
	defer func(real string) { blockDevices = real }(blockDevices)
	blockDevices = disks
	write(t, filepath.Join(disks, "vda"), map[string]string{"dev": "254:0\n", "size": "8\n"})
	if s.SetCPUQuota(50_000) == nil || s.SetDiskRate(1) == nil || s.SetCPUQuota(0) != nil {
		t.Error("a kernel without controllers must refuse limits, and only those")
	}
	write(t, filepath.Join(tree.root, parentV2), map[string]string{"cpu.max": ""})
	write(t, s.dirs[""], map[string]string{"cpu.max": "", "io.max": "", "memory.max": "2000", "memory.low": ""})
	// The second memory limit is lower, and so changes nothing but the reservation.
	if err := errors.Join(s.SetCPUQuota(CPUQuota(1.5)), s.SetDiskRate(1<<20), s.SetMemory(1000, 4000), s.SetMemory(1500, 3000)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"cpu.max": "150000 100000", "io.max": "254:0 rbps=1048576 wbps=1048576", "memory.max": "4000", "memory.low": "1500",
	} {
		if got, _ := os.ReadFile(filepath.Join(s.dirs[""], name)); strings.TrimSpace(string(got)) != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestStalled(t *testing.T) {
	if got := stalled([]byte("some avg10=1.00 avg60=0.00 avg300=0.00 total=1500\nfull avg10=0.00 total=7\n")); got.Microseconds() != 1500 || stalled(nil) >= 0 {
		t.Error(got, stalled(nil))
	}
}

func TestSlicesReserveWhatTheirTasksDo(t *testing.T) {
	tree := fake(t, V2)
	reserve := func(task string, hasCores bool, bytes string) *Scope {
		s := tree.Scope("a", task, hasCores)
		if err := s.Create(); err != nil {
			t.Fatal(err)
		}
		write(t, s.dirs[""], map[string]string{memoryLow: bytes})
		return s
	}
	reserve("web", false, "100")
	reserve("db", true, "400")
	ending := reserve("cron", false, "20")
	expect := func(share, reserved, all int64) {
		t.Helper()
		parent := filepath.Join(tree.root, parentV2)
		want := map[string]int64{filepath.Join(parent, shareSlice): share, filepath.Join(parent, reserveSlice): reserved, parent: all}
		for dir := range want {
			write(t, dir, map[string]string{memoryLow: "0"}) // as systemd does
		}
		if err := tree.ShareReservations(); err != nil {
			t.Fatal(err)
		}
		for dir, bytes := range want {
			if got := readNumber(dir, memoryLow); got != bytes {
				t.Errorf("%s reserves %d, want %d", filepath.Base(dir), got, bytes)
			}
		}
	}
	expect(120, 400, 520)
	if err := os.RemoveAll(ending.dirs[""]); err != nil {
		t.Fatal(err)
	}
	expect(100, 400, 500)
}
