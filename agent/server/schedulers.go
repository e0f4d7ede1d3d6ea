package server

import (
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/worker"
	"github.com/steppe-project/steppe/model"
)

// coreType is the API's name for garbage collection. It needs no worker, so it is always enabled.
const coreType = "_core"

var schedulerTypes = []string{coreType, model.JobTypeBatch, model.JobTypeService, model.JobTypeSysbatch, model.JobTypeSystem}

// schedulers holds this server's settings for its scheduling workers. They survive changes of leadership, but not
// a restart.
type schedulers struct {
	log *slog.Logger

	mu       sync.Mutex
	count    int
	disabled []string      // replaced, never changed
	queue    *broker.Queue // nil unless this server leads
	workers  *worker.Workers
}

// Schedulers returns the number of workers and the enabled scheduler types.
func (s *Server) Schedulers() (count int, types []string) {
	c := &s.schedulers
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count, typesExcept(c.disabled)
}

// SetSchedulers changes the number of workers and the enabled types; nil keeps a setting.
func (s *Server) SetSchedulers(count *int, types []string) error {
	if count != nil && (*count < 0 || *count > maxSchedulers) {
		return model.Errorf(model.CodeInvalid, "num_schedulers is %d; it must be 0 to %d", *count, maxSchedulers)
	}
	for _, t := range types {
		if !slices.Contains(schedulerTypes, t) {
			return model.Errorf(model.CodeInvalid, "enabled_schedulers: %q is not one of %s", t, strings.Join(schedulerTypes, ", "))
		}
	}
	c := &s.schedulers
	c.mu.Lock()
	defer c.mu.Unlock()
	if count != nil {
		c.count = *count
	}
	if types != nil {
		c.disabled = typesExcept(append([]string{coreType}, types...))
	}
	c.log.Info("schedulers changed", "num_schedulers", c.count, "enabled_schedulers", typesExcept(c.disabled))
	c.apply()
	return nil
}

func typesExcept(types []string) []string {
	return slices.DeleteFunc(slices.Clone(schedulerTypes), func(t string) bool { return slices.Contains(types, t) })
}

// attach applies the settings to the queue and workers of a new leadership term. Pass nil for both when the term
// ends.
func (c *schedulers) attach(queue *broker.Queue, workers *worker.Workers) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue, c.workers = queue, workers
	c.apply()
}

// apply makes the settings take effect on a leader. The caller holds mu.
func (c *schedulers) apply() {
	if c.queue == nil {
		return
	}
	count, disabled := c.count, c.disabled
	if count == 0 {
		disabled = typesExcept([]string{coreType})
	}
	c.queue.Enable(func(jobType string) bool { return count > 0 && !slices.Contains(disabled, jobType) })
	c.workers.Resize(max(count, 1)) // keep one worker for the evaluations that were already delivered
	if len(disabled) > 0 {
		c.log.Warn("jobs of some types are not scheduled: only the leader schedules, and its schedulers for them are off; "+
			"turn them on with PUT /v1/agent/schedulers/config on this server",
			"types", disabled, "num_schedulers", count)
	}
}
