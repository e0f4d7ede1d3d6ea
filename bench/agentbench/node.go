package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// driverPatience is longer than an unused driver keeps running.
const driverPatience = 2 * time.Minute

// node measures what an idle node costs.
func (m *measurer) node(ctx context.Context) error {
	var idle [2]usage
	for i, wait := range []time.Duration{m.size.settle, m.size.idle} {
		err := sleep(ctx, wait)
		if err == nil {
			idle[i], err = m.agent.usage()
		}
		if err != nil {
			return err
		}
	}
	first, last := idle[0], idle[1]
	row(fmt.Sprintf("idle node, PSS, %d processes (agent %.1f, plugins %.1f)", last.processes, last.agent, last.drivers), last.total(), "MB")
	row("idle node, anonymous", last.anonymous, "MB")
	row("idle node, just after its start", first.total(), "MB")
	return nil
}

// awaitProcesses waits until the agent has stopped its unused drivers.
func (m *measurer) awaitProcesses(ctx context.Context, most int) error {
	for end := time.Now().Add(driverPatience); time.Now().Before(end); {
		u, err := m.agent.usage()
		if err != nil || u.processes <= most {
			return err
		}
		if err := sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return errors.New("an unused driver keeps running")
}
