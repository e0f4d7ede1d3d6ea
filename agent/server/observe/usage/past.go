package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// maxDiskReads limits the reads of the stored history that run at the same time. One token gets half of them.
const maxDiskReads = 4

// past is the stored history of a group, route, node or namespace in a window.
type past struct {
	total
	start   time.Time
	step    time.Duration
	points  []total
	demands map[string]*usage.Demand // by task; only if one job or app was asked for
}

func (p *past) series(of func(*total) mean) usage.Series {
	out := usage.Series{Start: p.start.UTC(), Step: p.step, Values: map[string]usage.Values{}}
	for metric := range usage.NewSample() {
		if usage.IsGap(of(&p.total).at(metric)) {
			continue
		}
		values := make(usage.Values, len(p.points))
		for i := range values {
			values[i] = of(&p.points[i]).at(metric)
		}
		out.Values[usage.Metric(metric).String()] = values
	}
	return out
}

func used(t *total) mean     { return t.used }
func reserved(t *total) mean { return t.reserved }

// readPast reads the wanted rows of a query's window, which ends with the step that is going on. The keys of the result lack Created, so
// a job that was purged and run again has one history.
func (k *Keeper) readPast(ctx context.Context, snap *state.Snapshot, q *msg.UsageQuery, wanted selector) (map[msg.UsageKey]*past, error) {
	since := cmp.Or(q.Window.Since, time.Hour)
	switch {
	case k.disk == nil:
		return nil, model.Errorf(model.CodeUnavailable, "this server could not open its history of usage: see its log")
	case since > k.disk.maxAge+usage.Kept:
		return nil, model.Errorf(model.CodeInvalid, "usage is kept for %s: give a shorter time, or raise server.usage_max_age", usage.Span(k.disk.maxAge))
	}
	who := rpc.PrincipalOf(ctx)
	done, err := k.diskReads.Acquire(ctx, who.ID)
	if err != nil {
		return nil, err
	}
	defer done()
	step := time.Hour
	if since <= usage.Kept {
		step = fineStep
	}
	now := k.now()
	from := now.Add(-since).Truncate(step)
	out := map[msg.UsageKey]*past{}
	each := func(visit func(key msg.UsageKey, at time.Time, r *row)) error {
		return k.disk.read(ctx, from, now, step, func(r *record) {
			for i := range r.Rows {
				key := msg.UsageKey(r.Rows[i].Key)
				if wanted(key, r.Rows[i].Name) && (snap.Reaches(who, key.Namespace, "", key.Created) || exists(snap, key)) {
					key.Created = 0
					visit(key, time.Unix(r.From, 0), &r.Rows[i])
				}
			}
		})
	}
	// A first pass counts the series, which share maxPoints.
	if err := each(func(key msg.UsageKey, _ time.Time, _ *row) { out[key] = nil }); err != nil || len(out) == 0 {
		return out, err
	}
	steps := int(now.Sub(from)/step) + 1
	limit := min(cmp.Or(q.Window.Points, steps), max(1, maxPoints/len(out)))
	merged := (steps + limit - 1) / limit
	points := (steps + merged - 1) / merged
	for key := range out {
		out[key] = &past{
			start: from.Add(time.Duration(steps-points*merged) * step), step: time.Duration(merged) * step,
			points: make([]total, points), demands: map[string]*usage.Demand{},
		}
	}
	return out, each(func(key msg.UsageKey, at time.Time, r *row) {
		if p := out[key]; p != nil {
			p.addRow(at, r, q.ID != "")
		}
	})
}

func (p *past) addRow(at time.Time, r *row, withTasks bool) {
	i := int(at.Sub(p.start) / p.step)
	if i < 0 || i >= len(p.points) {
		return
	}
	p.add(r)
	p.points[i].add(r)
	if !withTasks {
		return
	}
	for _, task := range r.Tasks {
		if p.demands[task.Name] == nil {
			p.demands[task.Name] = &usage.Demand{}
		}
		task.mergeInto(p.demands[task.Name], at)
	}
}

// listPast lists the series of a window that is longer than a day, also of jobs and nodes that are gone.
func (k *Keeper) listPast(ctx context.Context, snap *state.Snapshot, q *msg.UsageQuery, wanted selector) ([]listed, error) {
	all, err := k.readPast(ctx, snap, q, wanted)
	if err != nil {
		return nil, err
	}
	var out []listed
	for _, key := range slices.SortedFunc(maps.Keys(all), compareKeys) {
		p := all[key]
		l := listed{key: key, name: p.name, history: p.series(used)}
		if job := snap.Job(key.Namespace, key.JobID); job != nil {
			l.key.Created = job.CreateIndex
			for _, task := range seq.SortedKeys(p.demands) {
				d := demand{task, *p.demands[task]}
				if a := d.AdviceOfAll(task); a != nil && d.current(snap, key) {
					l.advice = append(l.advice, a)
				}
			}
		}
		out = append(out, l)
	}
	return out, nil
}

func (k *Keeper) namespaces(ctx context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
	if err := q.Window.Validate(); err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	all, err := k.readPast(ctx, k.cfg.Store.Snapshot(), q, func(key msg.UsageKey, _ string) bool {
		return rowKey(key).isNamespace() && readable(q, who, key.Namespace)
	})
	if err != nil {
		return nil, err
	}
	out := &msg.UsageResponse{}
	for _, key := range slices.SortedFunc(maps.Keys(all), compareKeys) {
		p := all[key]
		out.Namespaces = append(out.Namespaces, &usage.Namespace{
			Namespace: key.Namespace, Used: p.series(used), Reserved: p.series(reserved), Measured: time.Duration(p.samples) * usage.Step,
			MeanUsed: p.used.values().Figures(), MeanReserved: p.reserved.values().Figures(),
		})
	}
	return out, nil
}
