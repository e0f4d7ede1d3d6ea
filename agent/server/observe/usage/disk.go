package usage

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// fineStep is the length of the records of the last day, and so the most that a crash of all servers loses.
	fineStep = 5 * time.Minute
	fineKept = usage.Kept + 2*time.Hour
	// hoursBytes is the size after which a message to another server takes no further hour.
	hoursBytes = 2 << 20
	// fetchPatience is the timeout for one such message.
	fetchPatience = 30 * time.Second
)

// Limits say where and for how long a server keeps usage on disk.
type Limits struct {
	Dir      string
	MaxAge   time.Duration
	MaxBytes int64
}

// disk is the stored history: a record for every five minutes of the last day, and for every hour that has ended.
type disk struct {
	maxAge       time.Duration
	fine, hourly *timelog.Log
	log          *slog.Logger

	mu      sync.Mutex
	pending totals // the five minutes that have not ended
	failing bool
	// The server was not recording between the samples of these times. resumed is 0 until the first one of this run.
	stopped, resumed int64
}

func openDisk(l Limits, log *slog.Logger) (*disk, error) {
	fine, err := timelog.Open(filepath.Join(l.Dir, "minutes"), timelog.Options{MaxAge: fineKept, MaxBytes: l.MaxBytes / 4})
	if err != nil {
		return nil, err
	}
	// A day is kept in any case.
	maxAge := max(l.MaxAge, usage.Kept)
	hourly, err := timelog.Open(filepath.Join(l.Dir, "hours"), timelog.Options{MaxAge: maxAge, MaxBytes: l.MaxBytes - l.MaxBytes/4, SegmentAge: usage.Kept})
	if err != nil {
		return nil, errors.Join(err, fine.Close())
	}
	return &disk{maxAge: maxAge, fine: fine, hourly: hourly, log: log}, nil
}

// add adds the samples of one step.
func (d *disk) add(now time.Time, rows []row) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.resumed = cmp.Or(d.resumed, now.Unix())
	if !now.Truncate(fineStep).Equal(time.Unix(d.pending.from, 0).Truncate(fineStep)) {
		d.flush()
	}
	d.pending.add(&record{From: now.Unix(), To: now.Unix(), Rows: rows})
}

// flush stores the pending samples. The caller holds mu.
func (d *disk) flush() {
	if len(d.pending.rows) > 0 {
		err := d.fine.Append(time.Unix(d.pending.from, 0), d.pending.encode())
		if err != nil && !d.failing {
			d.log.Warn("the history of usage has a gap, because it cannot be written", "error", err)
		}
		d.failing = err != nil
	}
	d.pending = totals{}
}

func (d *disk) close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flush()
	return errors.Join(d.fine.Close(), d.hourly.Close())
}

// scan visits the records of a log whose time is wanted. One that cannot be decoded is a gap. A record is valid only during its visit.
func scan(ctx context.Context, log *timelog.Log, from, to time.Time, wanted func(time.Time) bool, visit func(*record)) error {
	var r record
	_, err := log.Scan(from, to, func(t time.Time, data []byte) error {
		if wanted == nil || wanted(t) {
			if _, err := r.UnmarshalMsg(data); err == nil {
				visit(&r)
			}
		}
		return ctx.Err()
	})
	return err
}

func hourOf(t time.Time) int64 { return t.Truncate(time.Hour).Unix() }

// read visits records that hold each sample since from once. For a step of an hour, it prefers those of whole hours.
func (d *disk) read(ctx context.Context, from, now time.Time, step time.Duration, visit func(*record)) error {
	summed := map[int64]bool{}
	if step == time.Hour {
		first := func(t time.Time) bool {
			seen := summed[hourOf(t)]
			summed[hourOf(t)] = true
			return !seen
		}
		if err := scan(ctx, d.hourly, from, now, first, visit); err != nil {
			return err
		}
	}
	d.mu.Lock()
	pending := d.pending.record()
	d.mu.Unlock()
	open := func(t time.Time) bool { return !summed[hourOf(t)] && t.Unix() != pending.From } // it may be flushed meanwhile
	if err := scan(ctx, d.fine, from, now, open, visit); err != nil {
		return err
	}
	if pending.From >= from.Unix() && pending.From <= now.Unix() {
		visit(pending)
	}
	return nil
}

// missingHours lists the hours before end that have no record, except those that a limit has deleted.
func (d *disk) missingHours(end time.Time) ([]int64, error) {
	from := end.Add(-d.maxAge)
	have := map[int64]bool{}
	gaps, err := d.hourly.Scan(from, end, func(t time.Time, _ []byte) error {
		have[hourOf(t)] = true
		return nil
	})
	gaps = seq.Select(gaps, func(g timelog.Gap) bool {
		return g.Reason == timelog.ReasonSizeLimit || g.Reason == timelog.ReasonGaveWay
	})
	var missing []int64
	for t := from.Truncate(time.Hour).Add(time.Hour); t.Before(end); t = t.Add(time.Hour) {
		if !have[t.Unix()] && !slices.ContainsFunc(gaps, func(g timelog.Gap) bool { return g.Overlaps(t, t) }) {
			missing = append(missing, t.Unix())
		}
	}
	return missing, err
}

// complete makes a record for each hour before end that lacks one: from this server's own five minutes, or else from another server.
// So a new server, or one that was away, soon has the whole history.
func (d *disk) complete(ctx context.Context, end time.Time, peers []rpc.Caller) error {
	missing, err := d.missingHours(end)
	if err != nil {
		return err
	}
	var errs []error
	own := map[int64][]byte{}
	for _, hour := range missing {
		var sum totals
		from := time.Unix(hour, 0)
		errs = append(errs, scan(ctx, d.fine, from, from.Add(time.Hour-1), nil, sum.add))
		if len(sum.rows) > 0 {
			own[hour] = sum.encode()
		}
	}
	missing = slices.DeleteFunc(missing, func(hour int64) bool { return own[hour] != nil })
	for _, peer := range peers { // first, because their hours are usually older, and a log deletes in the order of writing
		missing, err = d.fetch(ctx, peer, missing)
		errs = append(errs, err)
	}
	for _, hour := range seq.SortedKeys(own) {
		errs = append(errs, d.hourly.Append(time.Unix(hour, 0), own[hour]))
	}
	return errors.Join(errs...)
}

// fetch stores the hours that another server has, and returns the others.
func (d *disk) fetch(ctx context.Context, peer rpc.Caller, missing []int64) ([]int64, error) {
	for len(missing) > 0 {
		soon, cancel := context.WithTimeout(ctx, fetchPatience)
		got, err := msg.UsageHours.Call(soon, peer, &msg.UsageHoursRequest{Hours: missing})
		cancel()
		if err != nil {
			return missing, err
		}
		rest := slices.DeleteFunc(slices.Clone(missing), func(hour int64) bool { return slices.Contains(got.Hours, hour) })
		if len(rest) == len(missing) || len(got.Hours) != len(got.Records) {
			break
		}
		for i, hour := range got.Hours {
			if err := d.hourly.Append(time.Unix(hour, 0), got.Records[i]); err != nil {
				return missing, err
			}
		}
		missing = rest
	}
	return missing, nil
}

func (k *Keeper) hoursOut(ctx context.Context, r *msg.UsageHoursRequest) (*msg.UsageHoursResponse, error) {
	out := &msg.UsageHoursResponse{}
	if k.disk == nil {
		return out, nil
	}
	if len(r.Hours) == 0 {
		return k.disk.between(ctx, r.After, r.Before)
	}
	size := 0
	_, err := k.disk.hourly.Scan(time.Unix(slices.Min(r.Hours), 0), time.Unix(slices.Max(r.Hours), 0), func(t time.Time, data []byte) error {
		if !slices.Contains(r.Hours, t.Unix()) {
			return nil
		}
		size += len(data)
		if size > hoursBytes && len(out.Hours) > 0 {
			return timelog.Stop
		}
		out.Hours = append(out.Hours, t.Unix())
		out.Records = append(out.Records, slices.Clone(data))
		return nil
	})
	return out, err
}

// maintainer returns the work of every minute. It completes the hours when one has ended, or another server has come.
func (k *Keeper) maintainer(ctx context.Context) func() {
	var done [2]int64
	return func() {
		now := k.now()
		k.disk.hourly.Trim(now)
		end := now.Add(-3 * usage.Step).Truncate(time.Hour) // by then its last five minutes are stored
		peers := k.cfg.Peers()
		if !k.disk.catchUp(ctx, now, peers) { // before any hour is summed from a part of it
			return
		}
		defer k.disk.fine.Trim(now) // afterwards, or a server that was off for a day would lose its last hour
		if next := [2]int64{end.Unix(), int64(len(peers))}; next != done {
			if err := k.disk.complete(ctx, end, peers); err != nil {
				k.cfg.Logger.Debug("the history of usage is not complete yet", "error", err)
				return
			}
			done = next
		}
	}
}

// restore fills the history in memory from the records of the last day.
func (k *Keeper) restore(ctx context.Context, now time.Time) error {
	return scan(ctx, k.disk.fine, now.Add(-usage.Kept), now, nil, func(r *record) {
		k.disk.stopped = max(k.disk.stopped, r.To)
		k.mu.Lock()
		defer k.mu.Unlock()
		from, to := time.Unix(r.From, 0), time.Unix(r.To, 0)
		stride := usage.Step
		if now.Sub(to) > time.Hour { // only minutes are kept of it
			stride = time.Minute
		}
		for _, row := range r.Rows {
			key := msg.UsageKey(row.Key)
			if k.series[key] == nil && (row.Key.isNamespace() || k.create(key, true) == nil) {
				continue
			}
			s := k.series[key]
			sample := usage.NewSample()
			copy(sample, row.Used)
			for t := from.Truncate(stride); !t.After(to); t = t.Add(stride) {
				s.history.Add(t, sample)
			}
			for _, task := range row.Tasks {
				if d := k.demandOf(s, task.Name); d != nil {
					task.mergeInto(d, from)
				}
			}
		}
	})
}
