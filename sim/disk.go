package sim

import (
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// disk is the state that a simulated agent persists. Writes are immediate or deferred, and stay in
// order. A crash loses the deferred ones.
type disk struct {
	allocs map[string]*msg.AssignedAlloc
	tasks  map[string]map[string]*diskRecord
	// boot records the boot in which the agent last ran; nil if unknown.
	boot *db.BootRecord
	// lease is when the newest confirmed renewal was sent, or zero if unknown.
	lease time.Time
	soon  []func()
	later func(func())
}

// diskRecord is the persisted state of a task.
type diskRecord struct {
	id     string // identifies the current or last start
	handle string // handle of the started process; "" if there is none
	status task.Status
}

// endedRecord builds the record of a task that the servers know as ended.
func endedRecord(known *model.TaskState) *diskRecord {
	return &diskRecord{status: task.Status{
		Phase: task.Dead, Failed: known.Failed, Started: !known.StartedAt.IsZero(), StartedAt: known.StartedAt, FinishedAt: known.FinishedAt,
		Overran: known.Overran,
	}}
}

// newDisk returns an empty disk. later schedules f, which must not run if the agent dies first.
func newDisk(later func(f func())) *disk {
	return &disk{later: later, allocs: map[string]*msg.AssignedAlloc{}, tasks: map[string]map[string]*diskRecord{}}
}

// crash loses the deferred writes.
func (d *disk) crash() { d.soon = nil }

// flush performs the deferred writes in order.
func (d *disk) flush() {
	for _, f := range d.soon {
		f()
	}
	d.soon = nil
}

// putAlloc persists an allocation that was assigned to the node, without deferring the write.
func (d *disk) putAlloc(a *msg.AssignedAlloc) {
	d.flush()
	d.allocs[a.Alloc.ID] = a
	if d.tasks[a.Alloc.ID] == nil {
		d.tasks[a.Alloc.ID] = map[string]*diskRecord{}
	}
}

// putTask writes a task's record. The write is deferred unless now is set.
func (d *disk) putTask(allocID, name string, r diskRecord, now bool) {
	write := func() {
		if d.tasks[allocID] != nil {
			c := r
			d.tasks[allocID][name] = &c
		}
	}
	d.soon = append(d.soon, write)
	if now {
		d.flush()
		return
	}
	if len(d.soon) == 1 {
		d.later(d.flush)
	}
}

// putBoot queues a write of the boot record, which is lost if the agent crashes first.
func (d *disk) putBoot(r *db.BootRecord) {
	d.soon = append(d.soon, func() { d.boot = r })
	if len(d.soon) == 1 {
		d.later(d.flush)
	}
}

// contents returns the records that a starting agent reads.
func (d *disk) contents() *db.Contents {
	c := &db.Contents{Allocs: d.allocs, Tasks: map[string]map[string]*db.TaskRecord{}, Boot: d.boot}
	for id, tasks := range d.tasks {
		c.Tasks[id] = map[string]*db.TaskRecord{}
		for name, r := range tasks {
			c.Tasks[id][name] = &db.TaskRecord{ID: r.id, Status: r.status}
		}
	}
	return c
}

// drop forgets an allocation.
func (d *disk) drop(allocID string) {
	d.flush()
	delete(d.allocs, allocID)
	delete(d.tasks, allocID)
}
