package backups

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// The leader ships a database's log by reading its files, as far as the server has flushed them and its replica has replayed them.
// So a log never has anything that a failover takes back, and is one stream of bytes across all primaries. A replication slot on each
// server keeps what is not shipped yet.

const (
	// piecesPerShipment bounds a shipment, so that the slot moves on and other databases get their turn.
	piecesPerShipment = 16
	// putLimit bounds the storing of a piece.
	putLimit = 2 * time.Minute
)

// shippedVolume returns the volume of a database whose log is to be shipped, or nil.
func shippedVolume(snap *state.Snapshot, job *model.Job) *model.HostVolume {
	c := snap.BackupConfig()
	if !hasLog(snap, job) || c.Settings.Disabled || c.Displaced || exposed(snap, c) {
		return nil
	}
	for _, v := range snap.VolumesNamed(job.Namespace, job.ID+apps.DataSuffix) {
		if isIncluded(snap, v) {
			return v
		}
	}
	return nil
}

// hasLog reports whether a job, which may be nil, is a database whose log could be shipped.
func hasLog(snap *state.Snapshot, job *model.Job) bool {
	return snap.BackupConfig() != nil && isKnownPostgres(job)
}

// isKnownPostgres reports whether a job, which may be nil, is a PostgreSQL database whose files and log Steppe can read.
func isKnownPostgres(job *model.Job) bool {
	return apps.IsPostgres(job) && postgres.Supported(job.Meta[apps.MetaVersion]) && apps.DataDir(job) != ""
}

// shipment is one round of shipping for a database.
type shipment struct {
	*Handlers
	config *backup.Config
	volume *model.HostVolume
	server logServer
	status logStatus
	// log is a copy of the open log's record, or nil.
	log  *backup.Log
	site *site
	goal *logGoal
}

// logGoal is a position that has all commits before a time. It is kept across shipments, so that a log which stays behind a busy
// server still gains time.
type logGoal struct {
	logID    string
	position uint64
	at       int64
}

// ShipLog ships what a database has committed so far. It does nothing for one whose log is not shipped.
func (h *Handlers) ShipLog(ctx context.Context, namespace, name string) error {
	id, began := model.NamespacedID{Namespace: namespace, ID: name}, h.cfg.Now().UnixNano()
	for goal := new(logGoal); ; {
		more, err := h.shipSome(ctx, id, goal, 0)
		if l := h.cfg.Store.Snapshot().OpenLog(namespace, name); !more || err != nil || l != nil && l.Through > began {
			return err
		}
	}
}

// shipSome runs one shipment, and reports whether there is more. If nothing was written, it records the time only after idle.
func (h *Handlers) shipSome(ctx context.Context, id model.NamespacedID, goal *logGoal, idle time.Duration) (more bool, err error) {
	unlock, err := h.shipping.Lock(ctx, id)
	if err != nil {
		return false, err
	}
	defer unlock()
	ctx, cancel := context.WithCancel(ctx) // ends the connection to a directory
	defer cancel()
	snap, c, err := h.configured(ctx)
	if err != nil {
		return false, err
	}
	s := &shipment{Handlers: h, config: c, goal: goal, volume: shippedVolume(snap, snap.Job(id.Namespace, id.ID))}
	a := snap.DatabaseServer(id.Namespace, id.ID)
	if s.volume == nil || snap.SchedulerConfig().RestoreHold {
		return false, nil
	} else if a == nil {
		return false, errNotServing
	}
	s.server = logServer{node: h.cfg.Node(a.NodeID), alloc: a}
	if open := snap.OpenLog(id.Namespace, id.ID); open != nil {
		s.log = new(*open)
	}
	return s.run(ctx, idle)
}

func (s *shipment) run(ctx context.Context, idle time.Duration) (more bool, err error) {
	s.status, err = s.server.status(ctx, advanceSlot+spareDisk, shippedUpTo(s.log), 0)
	if err != nil {
		return false, err
	}
	switch l := s.log; {
	case l == nil || s.status.flushed < l.End || !s.status.history.Continues(l.Source.Timeline, l.End):
		return true, s.begin(ctx)
	case s.status.hasSlot:
	case l.End == l.Start || s.cfg.Store.Snapshot().Pair(l.Namespace, l.Name) == nil || s.replacedSince(l.Began):
		return true, s.begin(ctx)
	default: // a new replica has taken over before it got its slot, and may still have what is not shipped
		if err := s.makeSlot(ctx); err != nil {
			return false, err
		}
	}
	before := *s.log
	err = s.shipPieces(ctx)
	if errors.Is(err, errLogGone) && s.log.End > s.log.Start { // a log that cannot even begin would be begun for ever
		return true, errors.Join(s.record(ctx), s.begin(ctx))
	}
	s.goal.advance(s.log, s.status)
	if s.log.End > before.End || err == nil && (before.Problem != "" || s.log.Through-before.Through > int64(idle)) {
		err = errors.Join(err, s.record(ctx))
	}
	return s.log.End < s.status.safe, err
}

// advance notes up to which time a log has all commits, and sets the next goal once this one is reached.
func (g *logGoal) advance(l *backup.Log, status logStatus) {
	if g.logID == l.ID && l.End >= g.position {
		l.Through = max(l.Through, g.at)
	}
	if l.End >= status.flushed {
		l.Through = max(l.Through, status.now)
	}
	if g.logID != l.ID || l.End >= g.position {
		*g = logGoal{logID: l.ID, position: status.flushed, at: status.now}
	}
}

// shippedUpTo returns the position before which a log, which may be nil, needs nothing. Its last page tells whether a server continues it.
func shippedUpTo(l *backup.Log) uint64 {
	if l == nil {
		return 0
	}
	return pageOf(l.End - 1)
}

func pageOf(position uint64) uint64 { return position - position%postgres.PageBytes }

// open opens the destination for writing, unless that is done.
func (s *shipment) open(ctx context.Context) error {
	if s.site != nil {
		return nil
	}
	site, err := s.Handlers.open(ctx, s.config)
	if err == nil {
		err = s.mayWrite(ctx, site, s.config)
	}
	if err == nil {
		s.site = site
	}
	return err
}

// makeSlot gives the server a new slot.
func (s *shipment) makeSlot(ctx context.Context) (err error) {
	if err := s.open(ctx); err != nil { // a slot would only fill up
		return err
	}
	s.status, err = s.server.status(ctx, postgres.MeasureDisk+postgres.LimitSlots+dropSlot+makeSlot, 0, s.volume.SizeMB)
	return err
}

// begin records a new log, which starts with the server's present segment.
func (s *shipment) begin(ctx context.Context) (err error) {
	if err := s.makeSlot(ctx); err != nil {
		return err
	}
	now, a := s.cfg.Now(), s.server.alloc
	start := s.status.flushed / segmentBytes * segmentBytes
	next := backup.Log{
		ID: engine.NewID(now), Namespace: a.Namespace, Name: a.JobID, Start: start, End: start, Began: now.UnixNano(),
		Source: &backup.LogSource{Timeline: s.status.history.Timeline},
	}
	if last := s.log; last != nil {
		next.Check = last.Check
		if last.Through != 0 && !s.replacedSince(last.Began) {
			next.Gap = gapAfter(last, s.status.history.Timeline)
		}
	}
	_, err = s.writer.Propose(ctx, "", &fsm.RecordLogs{ConfigIndex: s.config.CreateIndex, Logs: []backup.Log{next}})
	return err
}

// gapAfter says why a server on some timeline does not continue an open log.
func gapAfter(l *backup.Log, timeline uint32) string {
	cause := "the backups were out of reach for too long or its data was replaced"
	if timeline > l.Source.Timeline {
		cause = "a replica took over that did not have that part"
	}
	return fmt.Sprintf("its log after %s was not shipped, because %s", day(l.Through), cause)
}

// replacedSince reports whether somebody has given the database other data since a time, and so expects a new log.
func (s *shipment) replacedSince(at int64) bool {
	snap := s.cfg.Store.Snapshot()
	restore, move := recordOf(snap, s.volume).Restore, snap.VolumeCopies(s.volume.ID).Move
	isNew := s.volume.CreateTime > at && snap.Pair(s.volume.Namespace, s.server.alloc.JobID) == nil
	wasRestored := restore != nil && (restore.Pending() || restore.Ended > at)
	wasPromoted := move != nil && move.AsOf != 0 && move.EndedAt > at
	return isNew || wasRestored || wasPromoted
}

func (s *shipment) shipPieces(ctx context.Context) error {
	if s.log.End >= s.status.safe {
		return nil
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	release, err := s.shipments.Acquire(ctx, s.log.Namespace) // each needs three buffers of a piece's size
	if err != nil {
		return err
	}
	defer release()
	stored := s.site.Log(s.log.ID)
	for i := 0; i < piecesPerShipment && s.log.End < s.status.safe; i++ {
		if err := s.shipPiece(ctx, stored); err != nil {
			return err
		}
	}
	return nil
}

func (s *shipment) shipPiece(ctx context.Context, stored *engine.Log) error {
	from := s.log.End
	p := engine.Piece{From: from, To: min(s.status.safe, from+engine.MaxPieceBytes, from/segmentBytes*segmentBytes+segmentBytes), Through: s.log.Through}
	if p.To >= s.status.flushed {
		p.Through = max(p.Through, s.status.now)
	}
	first := pageOf(from - 1)
	if from%segmentBytes == 0 {
		first = from
	}
	data, err := s.server.read(ctx, s.status.history, first, p.To)
	if err != nil {
		return err
	}
	tail := data[:from-first]
	if len(tail) == 0 && s.log.Source.Tail != "" {
		if tail, err = s.server.read(ctx, s.status.history, pageOf(from-1), from); err != nil {
			return err
		}
	}
	if s.log.Source.Tail != "" && digest(tail) != s.log.Source.Tail { // the volume has other data now
		return errLogGone
	}
	ctx, cancel := context.WithTimeout(ctx, putLimit)
	defer cancel()
	if err := stored.Put(ctx, p, postgres.PieceHeader{SegmentBytes: segmentBytes, History: s.status.history}, data[from-first:]); err != nil {
		return fmt.Errorf("%s: %w", s.site.at, err)
	}
	s.log.End, s.log.Through = p.To, p.Through
	s.log.Source = &backup.LogSource{Timeline: s.status.history.Until(p.To).Timeline, Tail: digest(data[pageOf(p.To-1)-first:])}
	return nil
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:16])
}

// record writes how far the log has come.
func (s *shipment) record(ctx context.Context) error {
	return s.updateLog(ctx, s.log.ID, func(l *backup.Log) {
		if l.Source != nil && l.End <= s.log.End {
			l.End, l.Through, l.Source, l.Problem = s.log.End, s.log.Through, s.log.Source, ""
		}
	})
}

// updateLog changes the record of a log, if that exists.
func (h *Handlers) updateLog(ctx context.Context, id string, change func(*backup.Log)) error {
	unlock, err := h.recordingLogs.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	snap, c, err := h.configured(ctx)
	now := snap.BackupLog(id)
	if err != nil || now == nil {
		return err
	}
	next := *now
	change(&next)
	if next != *now {
		_, err = h.writer.Propose(ctx, "", &fsm.RecordLogs{ConfigIndex: c.CreateIndex, Logs: []backup.Log{next}})
	}
	return err
}

// RecordCheck records the outcome of a database's trial restore.
func (h *Handlers) RecordCheck(ctx context.Context, namespace, name string, failure error) error {
	l := h.cfg.Store.Snapshot().OpenLog(namespace, name)
	if l == nil {
		return nil
	}
	return h.updateLog(ctx, l.ID, func(l *backup.Log) { l.Check = backup.Check{At: h.cfg.Now().UnixNano(), Problem: problem(failure)} })
}
