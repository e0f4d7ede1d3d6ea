package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	stepSeconds = int64(usage.Step / time.Second)
	// catchUpFor is how long after its start a server keeps asking while no other answers.
	catchUpFor = 10 * time.Minute
)

// catchUp fetches, once in a run, what the other servers recorded of the last day while this one did not. It returns false if
// it must be called again: this server has not begun to record, or no other has answered yet.
func (d *disk) catchUp(ctx context.Context, now time.Time, peers []rpc.Caller) bool {
	d.mu.Lock()
	resumed := d.resumed
	d.mu.Unlock()
	if resumed == 0 || len(peers) == 0 {
		return resumed != 0
	}
	d.stopped = max(d.stopped, now.Add(-fineKept).Unix())
	silent := 0
	for _, peer := range peers {
		var err error
		for moved := true; moved && d.stopped+stepSeconds < resumed; {
			moved, err = d.fetchMissed(ctx, peer, resumed)
		}
		if err != nil {
			silent++
		}
	}
	if silent == len(peers) && now.Sub(time.Unix(resumed, 0)) < catchUpFor {
		return false
	}
	d.stopped = resumed
	return true
}

// fetchMissed stores one message of records, and reports whether that has moved stopped forward.
func (d *disk) fetchMissed(ctx context.Context, peer rpc.Caller, before int64) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchPatience)
	defer cancel()
	got, err := msg.UsageHours.Call(ctx, peer, &msg.UsageHoursRequest{After: d.stopped, Before: before})
	if err != nil {
		return false, err
	}
	began := d.stopped
	for _, data := range got.Records {
		var r record
		if _, err := r.UnmarshalMsg(data); err != nil {
			return false, err
		}
		if err := d.fine.Append(time.Unix(r.From, 0), data); err != nil {
			return false, err
		}
		d.stopped = max(d.stopped, r.To)
	}
	return d.stopped > began, nil
}

// between returns the oldest records with samples between two times, cut to those.
func (d *disk) between(ctx context.Context, after, before int64) (*msg.UsageHoursResponse, error) {
	type encoded struct {
		from int64
		data []byte
	}
	var oldest []encoded
	size := 0
	err := d.read(ctx, time.Unix(after, 0).Truncate(fineStep), time.Unix(before, 0), fineStep, func(r *record) {
		if r.To < after+stepSeconds || r.From > before-stepSeconds {
			return
		}
		r.cut(after+stepSeconds, before-stepSeconds)
		data, _ := r.MarshalMsg(nil) // strings and numbers always encode
		// A server that has caught up itself has written its records out of order.
		at, _ := slices.BinarySearchFunc(oldest, r.From, func(e encoded, from int64) int { return cmp.Compare(e.from, from) })
		oldest = slices.Insert(oldest, at, encoded{r.From, data})
		size += len(data)
		for last := len(oldest) - 1; size-len(oldest[last].data) > hoursBytes; last-- {
			size -= len(oldest[last].data)
			oldest = oldest[:last]
		}
	})
	return &msg.UsageHoursResponse{Records: seq.Map(oldest, func(e encoded) []byte { return e.data })}, err
}

// cut narrows a record to the samples of a shorter time. Its means stay, and weigh less.
func (r *record) cut(from, to int64) {
	whole := r.To - r.From + stepSeconds
	r.From = max(r.From, from)
	r.To = max(r.From, min(r.To, to))
	share := func(samples int32) int32 { return max(1, int32(int64(samples)*(r.To-r.From+stepSeconds)/whole)) }
	for i := range r.Rows {
		r.Rows[i].Samples = share(r.Rows[i].Samples)
		for j := range r.Rows[i].Tasks {
			task := &r.Rows[i].Tasks[j]
			task.CPU *= float64(share(task.Samples)) / float64(max(1, task.Samples))
			task.Samples = share(task.Samples)
		}
	}
}
