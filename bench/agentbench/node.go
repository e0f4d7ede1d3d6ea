package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

// driverPatience is longer than an unused driver keeps running.
const driverPatience = 2 * time.Minute

// node measures what an idle node costs.
func (m *measurer) node(ctx context.Context) error {
	if !wake.Sleep(ctx, m.size.idle) {
		return ctx.Err()
	}
	idle, err := m.agent.usage()
	if err != nil {
		return err
	}
	row(fmt.Sprintf("idle node, PSS, %d processes (agent %.1f, plugins %.1f)", idle.processes, idle.agent, idle.drivers), idle.total(), "MB")
	row("idle node, anonymous", idle.anonymous, "MB")
	return nil
}

// awaitProcesses waits until the agent has stopped its unused drivers.
func (m *measurer) awaitProcesses(ctx context.Context, most int) error {
	for end := time.Now().Add(driverPatience); time.Now().Before(end); {
		u, err := m.agent.usage()
		if err != nil || u.processes <= most {
			return err
		}
		if !wake.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return errors.New("an unused driver keeps running")
}
