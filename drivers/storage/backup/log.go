package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

const (
	logsPrefix = "logs/"
	// ServedLog is the folder in which StoreWithLog shows a log.
	ServedLog = "log"
	// MaxPieceBytes is the most that a piece of a log holds.
	MaxPieceBytes = 8 << 20
)

// Piece names a part of a log. It has the bytes from From up to To, and the log up to there has all that happened until Through,
// in unix nanoseconds. Pieces may overlap, because a new leader repeats what the last one has not recorded.
type Piece struct {
	From, To uint64
	Through  int64
}

const pieceFormat = "%016x-%016x-%016x"

func (p Piece) name() string { return fmt.Sprintf(pieceFormat, p.From, p.To, p.Through) }

// Log is a database's log, a stream of bytes that is stored in pieces. It is not safe for concurrent use.
type Log struct {
	store  Store
	sealer *sealer
	buffer []byte
}

// LogRepository returns the name under which a log is stored, and from which its key is derived.
func LogRepository(id string) string { return logsPrefix + id }

// NewLog returns the log in a store.
func NewLog(s Store, k Key) *Log { return &Log{store: s, sealer: newSealer(k)} }

// Log returns a log, which need not exist yet.
func (s *Site) Log(id string) *Log {
	return NewLog(Sub(s.store, LogRepository(id)), s.KeyOf(LogRepository(id)))
}

// LogIDs returns the sorted IDs of the logs that have pieces.
func (s *Site) LogIDs(ctx context.Context) (ids []string, err error) {
	objects, err := s.store.List(ctx, logsPrefix)
	for _, o := range objects {
		id, _, _ := strings.Cut(strings.TrimPrefix(o.Name, logsPrefix), "/")
		if _, ok := TimeOf(id); ok {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// Put stores a piece, with a header that is encoded as JSON.
func (l *Log) Put(ctx context.Context, p Piece, header any, data []byte) error {
	text, err := json.Marshal(header)
	if err != nil {
		return err
	}
	l.buffer = append(append(append(l.buffer[:0], text...), '\n'), data...)
	return l.store.Put(ctx, p.name(), l.sealer.seal(nil, []byte(p.name()), l.buffer))
}

// Get reads a piece and its header. The data is valid until the next call. The error for a missing or altered piece matches ErrDamaged.
func (l *Log) Get(ctx context.Context, p Piece, header any) ([]byte, error) {
	sealed, err := l.store.Get(ctx, p.name(), 0, -1)
	if err == nil {
		l.buffer, err = l.sealer.open(l.buffer[:0], []byte(p.name()), sealed)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	text, data, _ := bytes.Cut(l.buffer, []byte("\n"))
	if err != nil || json.Unmarshal(text, header) != nil || uint64(len(data)) != p.To-p.From {
		return nil, fmt.Errorf("the log's object %s is %w or missing", p.name(), ErrDamaged)
	}
	return data, nil
}

// Pieces lists the log, in order.
func (l *Log) Pieces(ctx context.Context) (all []Piece, err error) {
	objects, err := l.store.List(ctx, "")
	for _, o := range objects {
		var p Piece
		if _, err := fmt.Sscanf(o.Name, pieceFormat, &p.From, &p.To, &p.Through); err == nil && p.name() == o.Name && p.From < p.To {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b Piece) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.To, a.To)) })
	return all, err
}

// Prune deletes the pieces that end at or before a position.
func (l *Log) Prune(ctx context.Context, position uint64) error {
	all, err := l.Pieces(ctx)
	for _, p := range all {
		if err == nil && p.To <= position {
			err = l.store.Delete(ctx, p.name())
		}
	}
	return err
}

// StoreWithLog is like StoreOf, and also lets a node read a log, in the folder ServedLog.
func (s *Site) StoreWithLog(name, logID string) Store {
	return withLog{Store: s.StoreOf(name), log: Sub(s.store, LogRepository(logID))}
}

type withLog struct {
	Store
	log Store
}

// Get implements Store.
func (s withLog) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if piece, ofLog := strings.CutPrefix(name, ServedLog+"/"); ofLog {
		return s.log.Get(ctx, piece, offset, length)
	}
	return s.Store.Get(ctx, name, offset, length)
}

// List implements Store.
func (s withLog) List(ctx context.Context, prefix string) ([]Object, error) {
	if prefix != ServedLog+"/" {
		return s.Store.List(ctx, prefix)
	}
	objects, err := s.log.List(ctx, "")
	for i := range objects {
		objects[i].Name = prefix + objects[i].Name
	}
	return objects, err
}
