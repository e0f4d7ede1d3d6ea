package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/steppe-project/steppe/model/tenancy"
)

const registeringCallers, jobsPerCaller = 8, 250

// registrations times many new jobs, in turns with the last release if that was built.
func (m *measurer) registrations(ctx context.Context) error {
	names, binaries := []string{"Steppe", "last release"}, []string{m.agent.bin}
	if _, err := os.Stat(m.released); err == nil {
		binaries = append(binaries, m.released)
	}
	took := make([][]time.Duration, len(binaries))
	for range 3 * m.size.bursts {
		for i, binary := range binaries {
			d, err := register(ctx, binary)
			if err != nil {
				return fmt.Errorf("%s: %w", binary, err)
			}
			took[i] = append(took[i], d)
		}
	}
	for i := range took {
		fmt.Printf("| registrations, %s | %.4g ms | | |\n", names[i], median(took[i]))
	}
	return nil
}

// register uses a new agent, and a namespace with a rule. The jobs have no instances, so that the time is the server's.
func register(ctx context.Context, binary string) (_ time.Duration, err error) {
	a, err := startAgent(ctx, binary, false, ownBridge)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, a.stop()) }()
	team := &tenancy.Namespace{Name: "team", Capabilities: &tenancy.Capabilities{NoRoot: true}}
	if _, err := a.api.Put(ctx, "/v1/namespace", nil, team, nil); err != nil {
		return 0, err
	}
	failures, began := make([]error, registeringCallers), time.Now()
	var callers sync.WaitGroup
	for i := range registeringCallers {
		callers.Go(func() {
			own := &measurer{serial: i * jobsPerCaller}
			for n := 0; n < jobsPerCaller && failures[i] == nil; n++ {
				job := own.sleeper("exec", 0)
				job.Namespace = team.Name
				_, failures[i] = a.api.Jobs().Register(ctx, job, nil)
			}
		})
	}
	callers.Wait()
	return time.Since(began), errors.Join(failures...)
}
