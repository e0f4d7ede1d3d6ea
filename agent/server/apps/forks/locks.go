package forks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// sampleLocks prints ten times a second which tables of the database $1 have locks that make others wait, as a lockSample. A table
// that the migration has made itself is not visible to it. Locks of rows are not listed, but their transaction has an ID.
const sampleLocks = `sql -d "$1" <<'END'
SELECT json_build_object('At', extract(epoch FROM clock_timestamp()), 'Tables', (
  SELECT json_object_agg(name, strength) FROM (
    SELECT c.oid::regclass::text AS name, max(CASE WHEN l.mode = 'AccessExclusiveLock' THEN 2 WHEN l.mode LIKE 'Row%' THEN 0 ELSE 1 END) AS strength
    FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
    WHERE l.granted AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND c.relkind IN ('r', 'p', 'm')
      AND c.relpersistence <> 't' AND c.relnamespace <> 'pg_catalog'::regnamespace
      AND (l.mode IN ('AccessExclusiveLock', 'ExclusiveLock', 'ShareRowExclusiveLock', 'ShareLock')
        OR l.mode IN ('RowExclusiveLock', 'RowShareLock') AND l.pid IN (SELECT pid FROM pg_locks WHERE locktype = 'transactionid' AND granted))
    GROUP BY 1 ORDER BY 1 LIMIT 200) held)) \watch 0.1
END`

const (
	sampleInterval = 100 * time.Millisecond
	// maxSampleBytes bounds a line, and maxLocks the tables that are remembered and reported.
	maxSampleBytes = 64 << 10
	maxLocks       = 1000
	maxReported    = 10
)

// strength says what a lock holds up. Each includes those before it.
type strength int

const (
	someRows strength = iota
	allWrites
	allReads
)

// lockSample has the strongest lock of each table. At is in seconds.
type lockSample struct {
	At     float64
	Tables map[string]strength
}

// lock is a kind of lock on a table.
type lock struct {
	table string
	strength
}

// lockLog finds the longest time for which each lock was held without a break.
type lockLog struct {
	database string
	// ready is closed at the first sample.
	ready   chan struct{}
	samples int
	rest    []byte
	since   map[lock]float64
	longest map[lock]time.Duration
	// broken is set if the samples have ended early.
	broken bool
}

func newLockLog(database string) *lockLog {
	return &lockLog{database: database, ready: make(chan struct{}), since: map[lock]float64{}, longest: map[lock]time.Duration{}}
}

// Write takes the output of sampleLocks.
func (l *lockLog) Write(data []byte) (int, error) {
	l.rest = append(l.rest, data...)
	for {
		line, rest, whole := bytes.Cut(l.rest, []byte("\n"))
		if !whole {
			break
		}
		var sample lockSample
		if json.Unmarshal(line, &sample) == nil { // psql prints empty lines too
			l.add(sample)
		}
		l.rest = rest
	}
	if len(l.rest) > maxSampleBytes {
		return 0, fmt.Errorf("a line has more than %d bytes", maxSampleBytes)
	}
	return len(data), nil
}

func (l *lockLog) add(sample lockSample) {
	held := map[lock]float64{}
	for table, strongest := range sample.Tables {
		for s := range min(strongest, allReads) + 1 {
			k := lock{table, s}
			held[k] = cmp.Or(l.since[k], sample.At)
			if len(l.longest) < maxLocks || l.longest[k] > 0 {
				l.longest[k] = max(l.longest[k], time.Duration((sample.At-held[k])*float64(time.Second))+sampleInterval)
			}
		}
	}
	l.since = held
	l.samples++
	if l.samples == 1 {
		close(l.ready)
	}
}

// report describes the locks in sentences, the longest first.
func (l *lockLog) report() (lines []string) {
	var tables []string
	for k := range l.longest {
		if k.strength == someRows {
			tables = append(tables, k.table)
		}
	}
	slices.SortFunc(tables, func(a, b string) int {
		return cmp.Or(cmp.Compare(l.longest[lock{b, someRows}], l.longest[lock{a, someRows}]), cmp.Compare(a, b))
	})
	for _, table := range tables[:min(len(tables), maxReported)] {
		lines = append(lines, l.describe(table)...)
	}
	switch {
	case l.broken:
		lines = append(lines, fmt.Sprintf("Warning: the locks in %s were watched for only a part of the time.", l.database))
	case len(tables) == 0:
		lines = append(lines, fmt.Sprintf("No table of %s was locked for as long as %s.", l.database, seconds(2*sampleInterval)))
	case len(tables) > maxReported:
		lines = append(lines, fmt.Sprintf("It locked %d more tables of %s for less time.", len(tables)-maxReported, l.database))
	}
	return lines
}

func (l *lockLog) describe(table string) (lines []string) {
	rows, writes, reads := l.longest[lock{table, someRows}], l.longest[lock{table, allWrites}], l.longest[lock{table, allReads}]
	text := "writes for " + seconds(writes)
	if reads == writes {
		text = "reads and writes for " + seconds(writes)
	} else if reads > 0 {
		text += ", and against reads for " + seconds(reads)
	}
	if writes > 0 {
		lines = append(lines, fmt.Sprintf("It locked the table %s of %s against %s.", table, l.database, text))
	}
	if rows > writes {
		lines = append(lines, fmt.Sprintf("It held the rows that it wrote in the table %s of %s for %s.", table, l.database, seconds(rows)))
	}
	return lines
}

// lockWatch samples the locks of a fork's databases.
type lockWatch struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
	logs    []*lockLog
	// unwatched names the databases whose locks cannot be read.
	unwatched []string
}

// watchLocks returns once all databases are being watched.
func (h *Handlers) watchLocks(ctx context.Context, p *plan) (*lockWatch, error) {
	ctx, cancel := context.WithCancel(ctx)
	w, snap := &lockWatch{cancel: cancel}, h.Store.Snapshot()
	for _, name := range p.Databases {
		a := snap.DatabaseServer(p.Fork.Namespace, name)
		if a == nil {
			w.stop()
			return nil, operations.Wait("waiting for %s to start", name)
		}
		if !apps.IsPostgres(a.Job) {
			if a.Job.Meta[apps.MetaDatabase] != "valkey" {
				w.unwatched = append(w.unwatched, name)
			}
			continue
		}
		log, ended := newLockLog(name), make(chan error, 1)
		w.logs = append(w.logs, log)
		_, database := apps.LoginOf(a.Job)
		command := remoteexec.Command{Task: apps.MainTask(a.Job.TaskGroups[0]).Name, Args: remoteexec.Shell(postgres.Login()+sampleLocks, database), Out: log}
		w.running.Go(func() {
			err := remoteexec.Run(ctx, h.Node(a.NodeID), a, command)
			log.broken = ctx.Err() == nil
			ended <- err
		})
		select {
		case <-log.ready:
		case err := <-ended:
			w.stop()
			return nil, fmt.Errorf("the locks of %s cannot be read: %w", name, cmp.Or(err, errors.New("psql has ended")))
		}
	}
	return w, nil
}

func (w *lockWatch) stop() {
	w.cancel()
	w.running.Wait()
}

// report ends the watch. resumed is set if another leader has begun the migration.
func (w *lockWatch) report(resumed bool) (lines []string) {
	w.stop()
	for _, log := range w.logs {
		log.broken = log.broken || resumed
		lines = append(lines, log.report()...)
	}
	return append(lines, seq.Map(w.unwatched, func(name string) string {
		return "The locks in " + name + " are not known: only PostgreSQL's are read."
	})...)
}
