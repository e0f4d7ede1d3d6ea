package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	taskMHz, taskMemoryMB = 10, 10
	waitBlock             = 20 * time.Second
	killTimeout           = 50 * time.Millisecond
	taskDiskMB            = 10
	warmUps               = 3
	millisecondsPerFloat  = float64(time.Millisecond)
)

type measurer struct {
	agent    *agent
	size     scale
	released string
	serial   int
	images   *images
}

// sleeper is a job of count containers that sleep.
func (m *measurer) sleeper(count int) *model.Job {
	m.serial++
	id := fmt.Sprintf("bench-%d", m.serial)
	job := model.NewJob(model.JobTypeService)
	job.ID = id
	job.Name = id
	job.Datacenters = []string{"*"}
	group := model.NewTaskGroup(job)
	group.Name, group.Count = "g", count
	group.EphemeralDisk.SizeMB = taskDiskMB
	task := model.NewTask(group)
	task.Name, task.Driver = "t", container
	// Set a kill timeout, because sleep ignores the stop signal when it is process 1 of a PID namespace.
	task.KillTimeout = killTimeout
	task.Config = map[string]any{"image": m.images.sleep}
	task.Resources.CPU, task.Resources.MemoryMB = taskMHz, taskMemoryMB
	task.LogConfig.MaxFiles, task.LogConfig.MaxFileSizeMB = 1, 1
	group.Tasks = append(group.Tasks, task)
	job.TaskGroups = append(job.TaskGroups, group)
	return job
}

// submit registers a job and waits by blocking queries until all of its tasks
// are reported running. The time counts from before the request.
func (m *measurer) submit(ctx context.Context, job *model.Job) (time.Duration, error) {
	start := time.Now()
	reg, err := m.agent.api.Jobs().Register(ctx, job, nil)
	if err != nil {
		return 0, err
	}
	err = m.until(ctx, job.ID, reg.JobModifyIndex, func(allocs []*model.AllocListStub) (bool, error) {
		n := 0
		for _, a := range allocs {
			switch a.ClientStatus {
			case model.ClientRunning:
				n++
			case model.ClientFailed, model.ClientLost:
				return false, fmt.Errorf("job %s: an allocation is %s: %s", job.ID, a.ClientStatus, a.ClientDescription)
			}
		}
		return n == job.TaskGroups[0].Count, nil
	})
	return time.Since(start), err
}

// until repeats a blocking query on a job's allocations until they satisfy the given condition.
func (m *measurer) until(ctx context.Context, id string, index uint64, good func([]*model.AllocListStub) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		allocs, meta, err := m.agent.api.Jobs().Allocations(ctx, id, false, &api.Query{Index: index, Wait: waitBlock})
		if err != nil {
			return err
		}
		if done, err := good(allocs); done || err != nil {
			return err
		}
		index = meta.Index
	}
}

// remove stops and forgets a job and waits until its tasks have ended.
func (m *measurer) remove(ctx context.Context, id string) error {
	if _, err := m.agent.api.Jobs().Deregister(ctx, id, false, true, nil); err != nil {
		return err
	}
	err := m.until(ctx, id, 0, func(allocs []*model.AllocListStub) (bool, error) {
		return !slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool {
			return a.ClientStatus == model.ClientPending || a.ClientStatus == model.ClientRunning
		}), nil
	})
	if err != nil {
		return err
	}
	_, err = m.agent.api.Jobs().Deregister(ctx, id, true, true, nil)
	return err
}

// perTask compares the memory with one task to that with many.
func (m *measurer) perTask(ctx context.Context) error {
	first := m.sleeper(1)
	if _, err := m.submit(ctx, first); err != nil {
		return err
	}
	if !wake.Sleep(ctx, m.size.settle) {
		return ctx.Err()
	}
	one, err := m.agent.usage()
	if err != nil {
		return err
	}
	more := m.sleeper(m.size.extra)
	if _, err := m.submit(ctx, more); err != nil {
		return err
	}
	if !wake.Sleep(ctx, m.size.settle) {
		return ctx.Err()
	}
	all, err := m.agent.usage()
	if err != nil {
		return err
	}
	n := float64(m.size.extra)
	// Count no decrease: a process that frees its startup garbage meanwhile must not cancel out the growth of the others.
	agent, drivers, shims := max(0, all.agent-one.agent)/n, max(0, all.drivers-one.drivers)/n, max(0, all.shims-one.shims)/n
	row(fmt.Sprintf("each further container (agent %.2f, drivers %.2f, shims %.2f)", agent, drivers, shims), agent+drivers+shims, "MB")
	return errors.Join(m.remove(ctx, first.ID), m.remove(ctx, more.ID))
}
