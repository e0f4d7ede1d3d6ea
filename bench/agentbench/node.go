package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The performance targets for a node that steppe init has configured.
const (
	nodeMB          = 60
	nodeAnonymousMB = 25
	wakeUpMS        = 100
)

const (
	// driverPatience is longer than an unused driver keeps running.
	driverPatience = 2 * time.Minute
	// laterContainers is how many containers the first one is compared with.
	laterContainers = 5
)

// node measures what an idle node costs, and how much later its first container starts.
func (m *measurer) node(ctx context.Context) error {
	if err := sleep(ctx, m.size.settle+m.size.idle); err != nil {
		return err
	}
	idle, err := m.agent.usage()
	if err != nil {
		return err
	}
	row(fmt.Sprintf("idle node, PSS, %d processes (agent %.1f, plugins %.1f)", idle.processes, idle.agent, idle.drivers), idle.total(), nodeMB, "MB")
	row("idle node, anonymous", idle.anonymous, nodeAnonymousMB, "MB")
	if ok, err := m.prepareContainers(ctx); !ok {
		return err
	}
	if _, err := m.oneContainer(ctx); err != nil { // pulls the image
		return err
	}
	var first, later []time.Duration
	for range m.size.wakeUps {
		if err := m.awaitProcesses(ctx, idle.processes); err != nil {
			return err
		}
		for i := range 1 + laterContainers {
			took, err := m.oneContainer(ctx)
			if err != nil {
				return err
			}
			if i == 0 {
				first = append(first, took)
			} else {
				later = append(later, took)
			}
		}
	}
	name := fmt.Sprintf("first container after an idle time, later by (%.0f against %.0f ms)", median(first), median(later))
	row(name, median(first)-median(later), wakeUpMS, "ms")
	return nil
}

func (m *measurer) oneContainer(ctx context.Context) (time.Duration, error) {
	job := m.sleeper(container, 1)
	took, err := m.submit(ctx, job)
	if err != nil {
		return 0, err
	}
	return took, m.remove(ctx, job.ID)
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
