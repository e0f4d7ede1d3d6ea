package tend

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// A server is probed busyPause after its log has stopped growing, and then every idlePause.
	busyPause = 2 * time.Second
	idlePause = 10 * time.Second
	// Below fullBytes, tables cannot be expected to grow. A primary needs leadBytes, which is a few files of its log.
	fullBytes = 8 << 20
	leadBytes = 64 << 20
)

// A new slot is a new file that the server flushes. It writes no log, waits for no replica, and works on a standby too.
const (
	makeSlot = `SELECT pg_create_physical_replication_slot($1, false, true)`
	dropSlot = `SELECT pg_drop_replication_slot($1)`
	// emptyCommit is for a server that allows no further slot.
	emptyCommit = `SELECT set_config('synchronous_commit', 'local', true), pg_logical_emit_message(true, 'steppe', '')`
)

// prober proves that a server can write. While the commits of others are being flushed, those are the proof.
type prober struct {
	position uint64
	due      time.Time
	// failure is the error of the last probe, or "".
	failure string
}

// isDue notes how far the log is flushed.
func (p *prober) isDue(position uint64, now time.Time) bool {
	hasGrown := p.position != 0 && position != p.position
	p.position = position
	if hasGrown && p.failure == "" { // the log may grow in recycled files while nothing else can
		p.due = now.Add(busyPause)
	}
	return now.After(p.due)
}

// probe fails only if the connection does.
func (p *prober) probe(ctx context.Context, conn *pgconn.PgConn) error {
	hasNoSlot := func(err error) bool {
		return slices.Contains([]string{codeLimitReached, codeNotPossibleNow}, codeOf(err))
	}
	slot := fmt.Sprint("steppe_probe_", conn.PID())
	_, err := query(ctx, conn, makeSlot, slot)
	if err == nil {
		_, err = query(ctx, conn, dropSlot, slot)
	} else if hasNoSlot(err) {
		_, err = query(ctx, conn, emptyCommit)
		p.position = 0 // its own commit must not make the server look busy
	}
	p.failure, p.due = "", time.Now().Add(idlePause)
	switch {
	case err == nil:
	case !isRefusal(err) || conn.IsClosed():
		return err
	case hasNoSlot(err) || codeOf(err) == codeReadOnly: // a standby has no other way to write
	default:
		p.failure, p.due = causeOf(err), time.Now().Add(busyPause)
	}
	return nil
}

// judge adds the health to a report. failure is that of the last probe.
func (s *Server) judge(r *failover.Report, failure string) {
	if s.cfg.Free != nil {
		free, err := s.cfg.Free()
		r.Cramped = err == nil && free < leadBytes
		if err == nil && free < fullBytes {
			failure = "its disk is full"
		}
	}
	r.Health, r.Cause = failover.Writes, failure
	if failure != "" {
		r.Health = failover.CannotWrite
	}
}
