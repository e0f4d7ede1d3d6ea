package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

const templateExtraMS, rotationMS = 15, 2000

// reader returns a sleeper job whose templates each read a variable.
func (m *measurer) reader(driver string, count, templates int, path string) *model.Job {
	job := m.sleeper(driver, count)
	g := job.TaskGroups[0]
	g.Update.MaxParallel = count
	for i := range templates {
		t := model.NewTemplate()
		t.DestPath = fmt.Sprint("secrets/", i)
		t.Envvars = i == 0
		t.Splay = 0
		t.EmbeddedTmpl = fmt.Sprintf(`PASSWORD={{ with nomadVar %q }}{{ .password }}{{ end }}`, path)
		g.Tasks[0].Templates = append(g.Tasks[0].Templates, t)
	}
	return job
}

func (m *measurer) newPassword(ctx context.Context, path string) error {
	_, _, err := m.agent.api.Variables().Put(ctx,
		&model.Variable{Path: path, Items: map[string]string{"password": fmt.Sprint(time.Now().UnixNano())}}, nil, nil)
	return err
}

// templates measures what a template adds to a start, and how fast a new value spreads.
func (m *measurer) templates(ctx context.Context) error {
	drivers, err := m.drivers(ctx)
	if err := errors.Join(err, m.newPassword(ctx, "steady"), m.newPassword(ctx, "rotated")); err != nil {
		return err
	}
	var took [2][]time.Duration // by number of templates; runs alternate, so both see the same load
	for i := range 2 * m.size.submissions {
		job := m.reader("raw_exec", 1, i%2, "steady")
		d, err := m.submit(ctx, job)
		if err := errors.Join(err, m.remove(ctx, job.ID)); err != nil {
			return err
		}
		took[i%2] = append(took[i%2], d)
	}
	p50 := func(all []time.Duration) float64 {
		slices.Sort(all)
		return float64(all[len(all)/2]) / millisecondsPerFloat
	}
	row(fmt.Sprintf("a template adds to the p50 of %.1f ms", p50(took[0])), max(0, p50(took[1])-p50(took[0])), templateExtraMS, "ms")
	for _, driver := range drivers {
		if err := m.rotation(ctx, driver); err != nil {
			return err
		}
	}
	if ok, err := m.prepareContainers(ctx); !ok {
		return err
	}
	return m.rotation(ctx, container)
}

// rotation changes a variable, and fails unless the tasks that read it restart exactly once and no others restart.
func (m *measurer) rotation(ctx context.Context, driver string) error {
	readers, others := m.reader(driver, m.size.tasks, 2, "rotated"), m.reader(driver, 5, 1, "steady")
	for _, job := range []*model.Job{readers, others} {
		if _, err := m.submit(ctx, job); err != nil {
			return err
		}
	}
	restarted := func(job *model.Job, times uint64) error {
		return m.until(ctx, job.ID, 0, func(allocs []*model.AllocListStub) (bool, error) {
			for _, a := range allocs {
				if s := a.TaskStates["t"]; s.Restarts > times {
					return false, fmt.Errorf("%s restarted %d times, not %d", a.Name, s.Restarts, times)
				} else if s.Restarts < times || s.State != model.TaskRunning {
					return false, nil
				}
			}
			return true, nil
		})
	}
	start := time.Now()
	if err := errors.Join(m.newPassword(ctx, "rotated"), restarted(readers, 1)); err != nil {
		return err
	}
	row(fmt.Sprintf("%s, var put → %d tasks restarted", driver, m.size.tasks), float64(time.Since(start))/millisecondsPerFloat, rotationMS, "ms")
	return errors.Join(sleep(ctx, time.Second), restarted(readers, 1), restarted(others, 0), m.remove(ctx, readers.ID), m.remove(ctx, others.ID))
}
