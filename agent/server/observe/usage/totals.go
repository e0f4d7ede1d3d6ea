package usage

import (
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/usage"
)

func (k rowKey) isNamespace() bool { return k.NodeID == "" && k.JobID == "" }

// mean averages samples by metric, leaving out their gaps.
type mean []struct{ value, weight float32 }

func (m *mean) add(values []float32, weight int32) {
	if more := len(values) - len(*m); more > 0 {
		*m = append(*m, make(mean, more)...)
	}
	for i, v := range values {
		at := &(*m)[i]
		if !usage.IsGap(v) && weight > 0 {
			at.weight += float32(weight)
			at.value += (v - at.value) * (float32(weight) / at.weight)
		}
	}
}

func (m mean) at(metric int) float32 {
	if metric >= len(m) || m[metric].weight == 0 {
		return usage.Gap()
	}
	return m[metric].value
}

// values returns the means, without the gaps at the end.
func (m mean) values() (out usage.Values) {
	for metric := range m {
		out = append(out, m.at(metric))
	}
	for len(out) > 0 && usage.IsGap(out[len(out)-1]) {
		out = out[:len(out)-1]
	}
	return out
}

// total adds up rows.
type total struct {
	name           string
	samples        int32
	used, reserved mean
	tasks          []taskRow
}

func (t *total) add(r *row) {
	t.name = r.Name
	t.samples += r.Samples
	t.used.add(r.Used, r.Samples)
	t.reserved.add(r.Reserved, r.Samples)
}

func (t *total) addTask(task taskRow) {
	i := slices.IndexFunc(t.tasks, func(have taskRow) bool { return have.Name == task.Name && have.request() == task.request() })
	if i < 0 {
		t.tasks = append(t.tasks, task)
		return
	}
	t.tasks[i].Samples += task.Samples
	t.tasks[i].CPU += task.CPU
	t.tasks[i].PeakMB = max(t.tasks[i].PeakMB, task.PeakMB)
}

func (t taskRow) request() request { return request{t.MHz, t.MemoryMB} }

// mergeInto adds the task's samples to a demand, which starts anew if the task's request has changed.
func (t taskRow) mergeInto(d *usage.Demand, at time.Time) {
	if t.request() != (request{d.CPU, d.MemoryMB}) {
		*d = usage.Demand{CPU: t.MHz, MemoryMB: t.MemoryMB}
	}
	d.Merge(at, usage.Hour{Samples: t.Samples, CPU: t.CPU, MemoryMB: t.PeakMB})
}

// totals adds up records.
type totals struct {
	from, to int64
	rows     map[rowKey]*total
}

func (t *totals) add(r *record) {
	if t.rows == nil {
		*t = totals{from: r.From, rows: map[rowKey]*total{}}
	}
	t.from = min(t.from, r.From)
	t.to = max(t.to, r.To)
	for i := range r.Rows {
		row := &r.Rows[i]
		if t.rows[row.Key] == nil {
			t.rows[row.Key] = &total{}
		}
		t.rows[row.Key].add(row)
		for _, task := range row.Tasks {
			t.rows[row.Key].addTask(task)
		}
	}
}

func (t *totals) record() *record {
	r := &record{From: t.from, To: t.to}
	// Sorted rows compress better.
	for _, key := range slices.SortedFunc(maps.Keys(t.rows), func(a, b rowKey) int { return compareKeys(msg.UsageKey(a), msg.UsageKey(b)) }) {
		sum := t.rows[key]
		r.Rows = append(r.Rows, row{key, sum.name, sum.samples, sum.used.values(), sum.reserved.values(), slices.Clone(sum.tasks)})
	}
	return r
}

func (t *totals) encode() []byte {
	data, _ := t.record().MarshalMsg(nil) // strings and numbers always encode
	return data
}

// nameOf returns the name of the node or app of a key that exists.
func nameOf(snap *state.Snapshot, key msg.UsageKey) string {
	if key.NodeID != "" {
		return snap.Node(key.NodeID).Name
	}
	return apps.NameOf(snap.Job(key.Namespace, key.JobID))
}

// rowsOf returns the rows of one step, with one more for each namespace.
func rowsOf(snap *state.Snapshot, all map[msg.UsageKey]*sum) (rows []row) {
	namespaces := map[string]*sum{}
	for key, s := range all {
		r := row{Key: rowKey(key), Name: nameOf(snap, key), Samples: 1, Used: s.values}
		for task, sample := range s.busiest {
			if asked, h := requestOf(snap, key, task), usage.HourOf(sample); asked != (request{}) && h.Samples > 0 {
				r.Tasks = append(r.Tasks, taskRow{task, asked.mhz, asked.memoryMB, h.Samples, h.CPU, h.MemoryMB})
			}
		}
		rows = append(rows, r)
		if key.NodeID != "" || key.Route != "" {
			continue
		}
		if namespaces[key.Namespace] == nil {
			namespaces[key.Namespace] = &sum{values: usage.NewSample(), requested: usage.NewSample()}
		}
		namespaces[key.Namespace].values.Add(s.values)
		namespaces[key.Namespace].requested.Add(s.requested)
	}
	for name, s := range namespaces {
		key := rowKey{Namespace: name, Created: snap.Namespace(name).Start()}
		rows = append(rows, row{Key: key, Samples: 1, Used: s.values, Reserved: s.requested})
	}
	return rows
}
