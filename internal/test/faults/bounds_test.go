package faults

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// largeJob is a job of 1 MB.
func (s *Site) largeJob(i int) *model.Job {
	job := s.Script(fmt.Sprint("large-", i), model.JobTypeService, "raw_exec", 1, Forever)
	job.Meta = map[string]string{"filling": strings.Repeat("x", 1<<20)}
	return job
}

// purge purges a job through a, and leaves no copy in the trash.
func (a *Agent) purge(id string) error {
	_, err := a.API.Jobs().Deregister(a.site.t.Context(), id, true, true, api.Forever(nil))
	return err
}

// footprint is the agent's resident memory and the size of its data directory, in MB.
func (a *Agent) footprint(t *testing.T) (memory, disk int64) {
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", a.PID()))
	if err == nil {
		_, err = fmt.Sscan(string(statm), new(int64), &memory)
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = filepath.Walk(a.DataDir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // files come and go
			disk += info.Size()
		}
		return nil
	})
	return memory * int64(os.Getpagesize()) / 1e6, disk / 1e6
}

// leads waits until a server knows a leader.
func (a *Agent) leads() {
	a.site.Await("a server leads", Patience, func() error { _, err := a.Leader(); return err })
}

// TestLargeJobs: memory and disk return to within 100 MB of where they were.
func TestLargeJobs(t *testing.T) {
	tier.CI(t)
	testLargeJobs(t, 150)
}

func TestLargeJobsAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testLargeJobs(t, 2000)
}

func testLargeJobs(t *testing.T, rounds int) {
	t.Parallel()
	s := NewSite(t, Loopback)
	server := s.Agent("server", serverOnly)
	server.Start()
	server.leads()
	memory, disk := server.footprint(t)
	var topMemory, topDisk int64
	for i := range rounds {
		job := s.largeJob(i)
		server.Register(job)
		if err := server.purge(job.ID); err != nil {
			t.Fatal(err)
		}
		m, d := server.footprint(t)
		topMemory, topDisk = max(topMemory, m), max(topDisk, d)
	}
	s.Await("memory and disk are given back", Patience, func() error {
		m, d := server.footprint(t)
		figures := fmt.Errorf("MB before, at most and now: memory %d, %d, %d; disk %d, %d, %d", memory, topMemory, m, disk, topDisk, d)
		if m > memory+100 || d > disk+100 {
			return figures
		}
		t.Log(figures)
		return nil
	})
}

// TestOwnLogFillsNoDisk: a disk that jobs have filled has room again when they are purged.
func TestOwnLogFillsNoDisk(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	server := s.Agent("server", serverOnly)
	server.smallDisk(t, "48m")
	server.Start()
	server.leads()
	register := func(i int) error {
		_, err := server.API.Jobs().Register(short(), s.largeJob(i), nil)
		return err
	}
	jobs := 0
	for ; register(jobs) == nil; jobs++ {
	}
	for i := range jobs {
		s.Await("a job is purged", 2*Patience, func() error { return server.purge(s.largeJob(i).ID) })
	}
	s.Await("there is room again", 2*Patience, func() error {
		if _, disk := server.footprint(t); disk > 20 {
			return fmt.Errorf("%d MB are used after %d jobs", disk, jobs)
		}
		return register(0)
	})
}
