package faults

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

// ledger records what the clients of a database or an app were told. It is kept outside the machines, so no fault touches it.
type ledger struct {
	mu sync.Mutex
	// rows is indexed by the row's id.
	rows []ledgerRow
	// refusals has the last error of each writer.
	refusals map[string]string
}

type ledgerRow struct {
	writer string
	// acked is zero if the client has seen no commit. The row may then exist or not.
	began, acked time.Time
	// timeline is that of the server that acknowledged. Each promotion begins a higher one.
	timeline string
}

func (r ledgerRow) String() string {
	return fmt.Sprintf("by %s on timeline %q, begun at %s and acknowledged at %s", r.writer, r.timeline, clockTime(r.began), clockTime(r.acked))
}

func clockTime(t time.Time) string { return t.Format("15:04:05.000000") }

const (
	ledgerTable = "CREATE TABLE ledger (id bigint PRIMARY KEY, filler text DEFAULT repeat('x', 200))"
	// directly begins the names of writers that go past the service, to one server.
	directly   = "directly on "
	writePause = 50 * time.Millisecond
)

// begin returns the id of a new row.
func (l *ledger) begin(writer string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rows = append(l.rows, ledgerRow{writer: writer, began: time.Now()})
	return len(l.rows) - 1
}

func (l *ledger) acknowledge(id int, timeline string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rows[id].acked, l.rows[id].timeline = time.Now(), timeline
}

// mayLoseSince gives up the rows that are newer than a backup or a standby.
func (l *ledger) mayLoseSince(instant time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, r := range l.rows {
		if r.acked.After(instant) {
			l.rows[id].acked = time.Time{}
		}
	}
}

// keepWriting inserts rows until ctx ends. psql is the command of a client, which has no timeout once it is connected.
func (l *ledger) keepWriting(ctx context.Context, writer string, psql func() *exec.Cmd) {
	for ctx.Err() == nil {
		err := l.write(ctx, writer, psql())
		l.mu.Lock()
		l.refusals[writer] = fmt.Sprint(clockTime(time.Now()), " ", err)
		l.mu.Unlock()
		wake.Sleep(ctx, 2*writePause)
		if strings.HasPrefix(writer, directly) {
			wake.Sleep(ctx, 6*writePause)
		}
	}
}

// write uses one connection until it fails.
func (l *ledger) write(ctx context.Context, writer string, psql *exec.Cmd) error {
	ask, end, err := converse(ctx, psql)
	if err != nil {
		return err
	}
	defer end()
	for answer := "t"; answer != "f"; {
		if answer, err = ask("SELECT pg_is_in_recovery()"); err != nil {
			return err
		}
		if answer == "f" || !strings.HasPrefix(writer, directly) { // an app that is led to a replica finds out by its write
			break
		}
		wake.Sleep(ctx, 2*writePause)
	}
	for {
		id := l.begin(writer)
		answer, err := ask(fmt.Sprintf("INSERT INTO ledger VALUES (%d) RETURNING left(pg_walfile_name(pg_current_wal_lsn()), 8)", id))
		// If the wait for the replica is cancelled, PostgreSQL reports success with a warning. That is no acknowledgement.
		if _, other := strconv.ParseUint(answer, 16, 32); err != nil || other != nil {
			return errors.Join(err, errorIf(err == nil, answer))
		}
		l.acknowledge(id, answer)
		wake.Sleep(ctx, writePause)
	}
}

// converse starts psql. ask runs a statement in it, and returns all that it printed.
func converse(ctx context.Context, psql *exec.Cmd) (ask func(sql string) (string, error), end func(), err error) {
	out, said, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer said.Close()
	psql.Args = append(psql.Args, "-XqAtw")
	psql.Stdout, psql.Stderr = said, said
	in, err := psql.StdinPipe()
	if err == nil {
		err = psql.Start()
	}
	if err != nil {
		return nil, nil, errors.Join(err, out.Close())
	}
	kill := func() { _ = psql.Process.Kill() } // it may have ended
	stop := context.AfterFunc(ctx, kill)
	lines := bufio.NewScanner(out)
	ask = func(sql string) (string, error) {
		_, _ = io.WriteString(in, sql+";\n\\echo failed :ERROR\n") // if psql has ended, its output says why
		var answer []string
		for lines.Scan() && lines.Text() != "failed true" {
			if lines.Text() == "failed false" {
				return strings.Join(answer, " "), nil
			}
			answer = append(answer, lines.Text())
		}
		return "", fmt.Errorf("psql: %s", strings.Join(answer, " "))
	}
	return ask, func() {
		stop()
		kill()
		_ = psql.Wait()
		out.Close()
	}, nil
}

func (l *ledger) snapshot() []ledgerRow {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.rows)
}

// wroteSince checks that a row which the writer began after a time was acknowledged.
func (l *ledger) wroteSince(writer string, since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Backward(l.rows) {
		if r.writer == writer && r.began.After(since) && !r.acked.IsZero() {
			return nil
		}
		if r.writer == writer && r.began.Before(since) {
			return fmt.Errorf("the last row before %s is %v; the last error: %s", clockTime(since), r, l.refusals[writer])
		}
	}
	return fmt.Errorf("%s has written nothing: %s", writer, l.refusals[writer])
}

// longestStop returns the longest time after since in which no app had a row acknowledged, and when it began.
func (l *ledger) longestStop(since time.Time) (stop time.Duration, from time.Time) {
	times := []time.Time{since}
	for _, r := range l.snapshot() {
		if r.acked.After(since) && !strings.HasPrefix(r.writer, directly) {
			times = append(times, r.acked)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, t := range times[1:] {
		if gap := t.Sub(times[i]); gap > stop {
			stop, from = gap, times[i]
		}
	}
	return stop, from
}

// exactlyAt checks that the ids are those of an instant: every row that was acknowledged before it, and none that was begun after end.
func (l *ledger) exactlyAt(ids string, instant, end time.Time) error {
	rows := l.snapshot()
	has := make([]bool, len(rows))
	for field := range strings.FieldsSeq(ids) {
		id, err := strconv.Atoi(field)
		if err != nil || id >= len(rows) {
			return fmt.Errorf("the table has %q, which no client wrote", field)
		}
		has[id] = true
	}
	var lost, early []int
	for id, r := range rows {
		if !has[id] && !r.acked.IsZero() && r.acked.Before(instant) {
			lost = append(lost, id)
		} else if has[id] && r.began.After(end) {
			early = append(early, id)
		}
	}
	var errs []error
	for what, ids := range map[string][]int{"acknowledged rows are lost": lost, "rows of a later time are there": early} {
		if n := len(ids); n > 0 {
			errs = append(errs, fmt.Errorf("%d %s, from %d (%v) to %d (%v)", n, what, ids[0], rows[ids[0]], ids[n-1], rows[ids[n-1]]))
		}
	}
	return errors.Join(errs...)
}

// onePrimary checks that no server has acknowledged a row which was begun after its successor had acknowledged one.
func (l *ledger) onePrimary() error {
	rows := slices.DeleteFunc(l.snapshot(), func(r ledgerRow) bool { return r.acked.IsZero() })
	first, last := map[string]ledgerRow{}, map[string]ledgerRow{}
	for _, r := range rows {
		if known, ok := first[r.timeline]; !ok || r.acked.Before(known.acked) {
			first[r.timeline] = r
		}
		last[r.timeline] = r
	}
	for _, older := range last {
		for _, newer := range first {
			if older.timeline < newer.timeline && older.began.After(newer.acked) {
				return fmt.Errorf("two primaries have acknowledged: a row %v, and one %v", newer, older)
			}
		}
	}
	return nil
}
