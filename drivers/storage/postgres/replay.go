package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/backup"
	pg "github.com/steppe-project/steppe/internal/postgres"
)

// recoverySettings make a server replay what is in pg_wal, across timelines, and let nobody in before it has. They do no harm later.
const recoverySettings = "\nrestore_command = 'false'\nhot_standby = 'off'\n"

// fetchedPrefix begins the names of segments whose timeline is not known yet.
const fetchedPrefix = "steppe-"

// Replay brings a restored backup forward.
type Replay struct {
	Log *backup.Log
	// Dir is the data directory within the volume, and From the end of the backup's own log.
	Dir  string
	From uint64
	// Mount is where the server has the volume.
	Mount string
	// Until is the time of the last commit that is wanted, in unix nanoseconds. Unless a later one comes first, the log must reach End.
	Until int64
	End   uint64
	// Room, if set, is asked before each write.
	Room func(bytes int64) error
}

// Apply puts the log into a volume that has the backup, cut off after the last commit that is in time. So the server needs no
// target, and the result does not depend on who starts it. Apply can be repeated. It returns the time that the data will have.
// The error for a log that cannot be trusted matches backup.ErrDamaged.
func (r *Replay) Apply(ctx context.Context, volume string) (reached int64, err error) {
	d, err := openData(volume, r.Dir)
	if err != nil {
		return 0, err
	}
	defer d.close()
	if err := d.readLabel(); err != nil {
		return 0, err
	}
	pieces, err := r.Log.Pieces(ctx)
	if err != nil {
		return 0, err
	}
	in := &fetcher{ctx: ctx, Replay: r, data: d, pieces: pieces}
	cut, reached, err := in.scan()
	if err != nil {
		return 0, in.explain(err)
	}
	for _, dir := range in.tablespaces {
		if within, ok := strings.CutPrefix(dir, r.Mount+"/"); ok && r.Mount != "" {
			if err := d.makeDir(volume, within); err != nil {
				return 0, err
			}
		}
	}
	if err := d.finish(in.header.History.Until(cut), cut, in.header.SegmentBytes); err != nil {
		return 0, err
	}
	return reached, nil
}

// fetcher reads a log's pieces as one stream, and writes them to the data directory.
type fetcher struct {
	*Replay
	ctx    context.Context
	data   *dataDir
	pieces []backup.Piece
	header pg.PieceHeader
	// at is the position after unread. through is the time of the last piece that was read to its end.
	at      uint64
	unread  []byte
	through int64
	pending int64
	// tablespaces has the directories of those that the log creates.
	tablespaces []string
}

// scan returns the position at which the log is to end, and the time of the data then. Nothing follows the last transaction that is
// wanted, because DROP DATABASE destroys the data before it commits.
func (f *fetcher) scan() (cut uint64, reached int64, err error) {
	if err := f.rewind(); err != nil {
		return 0, 0, err
	}
	if _, err := io.CopyN(io.Discard, f, int64(f.From-f.at)); err != nil {
		return 0, 0, f.missing(err)
	}
	records := pg.NewReader(f, f.From, f.header.SegmentBytes)
	for cut = f.From; ; {
		record, err := records.Next()
		switch {
		case errors.Is(err, io.EOF) && f.at >= f.End && len(f.pieces) == 0:
			return cut, min(f.Until, f.pending), nil
		case err != nil:
			return 0, 0, f.missing(err)
		case record.Committed > f.Until:
			return cut, f.Until, nil
		case record.Committed != 0 || record.TwoPhase:
			cut = record.End
		case record.Tablespace != "":
			f.tablespaces = append(f.tablespaces, record.Tablespace)
		}
	}
}

// rewind goes to the beginning of the segment in which the backup ends. Only a piece knows how large segments are.
func (f *fetcher) rewind() error {
	i := slices.IndexFunc(f.pieces, func(p backup.Piece) bool { return p.From < f.From && f.From <= p.To })
	if i < 0 {
		return fmt.Errorf("the log is %w: it lacks the end of the backup, at %s", backup.ErrDamaged, pg.FormatPosition(f.From))
	}
	if _, err := f.Log.Get(f.ctx, f.pieces[i], &f.header); err != nil {
		return err
	}
	if err := pg.CheckSegmentBytes(f.header.SegmentBytes); err != nil {
		return err
	}
	f.at = f.From - f.From%f.header.SegmentBytes
	return nil
}

// Read implements io.Reader. It ends at the first hole, and leaves the pieces behind that in the list.
func (f *fetcher) Read(p []byte) (int, error) {
	if len(f.unread) == 0 {
		f.through = f.pending
		for len(f.pieces) > 0 && f.pieces[0].To <= f.at {
			f.pieces = f.pieces[1:]
		}
		if len(f.pieces) == 0 || f.pieces[0].From > f.at {
			return 0, io.EOF
		}
		if err := f.fetch(f.pieces[0]); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.unread)
	f.unread = f.unread[n:]
	return n, nil
}

func (f *fetcher) fetch(p backup.Piece) error {
	var header pg.PieceHeader
	data, err := f.Log.Get(f.ctx, p, &header)
	if err != nil {
		return err
	}
	size := f.header.SegmentBytes
	if header.SegmentBytes != size || p.From/size != (p.To-1)/size {
		return fmt.Errorf("the log is %w: its piece at %s spans segments", backup.ErrDamaged, pg.FormatPosition(p.From))
	}
	data = data[f.at-p.From:]
	if f.Room != nil {
		if err := f.Room(int64(len(data))); err != nil {
			return err
		}
	}
	if err := f.data.write(data, f.at, size); err != nil {
		return err
	}
	f.header, f.unread, f.at, f.pending = header, data, p.To, max(f.pending, p.Through)
	return nil
}

func (f *fetcher) missing(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the log is %w: its piece at %s is missing", backup.ErrDamaged, pg.FormatPosition(f.at))
	case errors.Is(err, pg.ErrDamaged):
		return fmt.Errorf("%v, so it counts as %w", err, backup.ErrDamaged)
	}
	return err
}

// explain adds how far a damaged log can be used.
func (f *fetcher) explain(err error) error {
	if !errors.Is(err, backup.ErrDamaged) || f.through == 0 {
		return err
	}
	return fmt.Errorf("%w. It is whole until about %s", err, time.Unix(0, f.through).UTC().Format("2006-01-02 15:04:05 UTC"))
}

// dataDir is a data directory. Its content is a tenant's, so no link may lead out of it.
type dataDir struct {
	root     *os.Root
	uid, gid int
	timeline uint32
	// fetched has the open file of the last segment, and the names of all, by their positions.
	file    *os.File
	fetched map[uint64]string
}

func openData(volume, dir string) (*dataDir, error) {
	top, err := os.OpenRoot(volume)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	root, err := top.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	info, err := root.Stat(".")
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	owner := info.Sys().(*syscall.Stat_t)
	return &dataDir{root: root, uid: int(owner.Uid), gid: int(owner.Gid), fetched: map[uint64]string{}}, nil
}

func (d *dataDir) readLabel() error {
	f, err := d.open(labelName, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	label, err := io.ReadAll(io.LimitReader(f, 4<<10))
	if err == nil {
		_, d.timeline, err = parseLabel(string(label))
	}
	return err
}

// open opens a regular file. One that it creates belongs to the server's user.
func (d *dataDir) open(name string, flags int) (*os.File, error) {
	if info, err := d.root.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s in the data is no regular file", name)
	}
	f, err := d.root.OpenFile(name, flags|syscall.O_NONBLOCK, 0o600) // a running server may have put a pipe there since
	if err == nil && flags&os.O_CREATE != 0 {
		if err := f.Chown(d.uid, d.gid); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, err
}

// makeDir makes a directory of the volume for the server's user, with its parents. The server expects that of a tablespace to exist.
func (d *dataDir) makeDir(volume, dir string) error {
	top, err := os.OpenRoot(volume)
	if err != nil {
		return err
	}
	defer top.Close()
	made := ""
	for name := range strings.SplitSeq(dir, "/") {
		made = path.Join(made, name)
		if err = top.Mkdir(made, 0o700); err == nil {
			err = top.Lchown(made, d.uid, d.gid)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

func (d *dataDir) write(data []byte, position, segmentBytes uint64) (err error) {
	if start := position - position%segmentBytes; d.fetched[start] == "" {
		if err := d.flush(); err != nil {
			return err
		}
		d.fetched[start] = path.Join(logDir, fmt.Sprintf("%s%016X", fetchedPrefix, start))
		if d.file, err = d.open(d.fetched[start], os.O_WRONLY|os.O_CREATE|os.O_TRUNC); err != nil {
			return err
		}
	}
	_, err = d.file.Write(data)
	return err
}

func (d *dataDir) flush() error {
	if d.file == nil {
		return nil
	}
	defer func() { d.file = nil }()
	return errors.Join(d.file.Sync(), d.file.Close())
}

// finish gives the fetched segments their names, ends them at a position, and has the server recover from them.
func (d *dataDir) finish(h pg.History, cut, segmentBytes uint64) error {
	if err := d.flush(); err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, start := range slices.Sorted(maps.Keys(d.fetched)) {
		if start >= cut {
			break
		}
		name := h.SegmentName(start, segmentBytes)
		if err := d.place(d.fetched[start], path.Join(logDir, name), min(cut-start, segmentBytes), segmentBytes); err != nil {
			return err
		}
		wanted[name] = true
	}
	// A server looks for later timelines one number after the other, and a promotion may have skipped some.
	for number := d.timeline + 1; number <= h.Timeline; number++ {
		earlier := pg.History{Forks: slices.DeleteFunc(slices.Clone(h.Forks), func(f pg.Fork) bool { return f.Timeline >= number })}
		if err := d.put(path.Join(logDir, pg.HistoryName(number)), os.O_TRUNC, earlier.Text()); err != nil {
			return err
		}
		wanted[pg.HistoryName(number)] = true
	}
	if err := d.removeOthers(wanted, pg.SegmentName(d.timeline, cut-1, segmentBytes)); err != nil {
		return err
	}
	if err := errors.Join(d.put(pg.SettingsFile, os.O_APPEND, recoverySettings), d.put("recovery.signal", os.O_TRUNC, "")); err != nil {
		return err
	}
	return errors.Join(d.sync(logDir), d.sync("."))
}

// place makes a segment of a fetched file, of which only the first bytes count.
func (d *dataDir) place(from, to string, used, size uint64) error {
	if used < size {
		f, err := d.open(from, os.O_WRONLY)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Truncate(int64(used)), f.Truncate(int64(size)), f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return d.root.Rename(from, to)
}

// removeOthers removes what lies beyond the end of the log, also from an earlier attempt. last is the name that the last segment
// has on the backup's timeline.
func (d *dataDir) removeOthers(wanted map[string]bool, last string) error {
	entries, err := fs.ReadDir(d.root.FS(), logDir)
	for _, e := range entries {
		name := e.Name()
		later := len(name) == len(last) && name > last || strings.HasSuffix(name, ".history") && name > pg.HistoryName(d.timeline)
		if err == nil && !wanted[name] && (later || strings.HasPrefix(name, fetchedPrefix)) {
			err = d.root.Remove(path.Join(logDir, name))
		}
	}
	return err
}

func (d *dataDir) put(name string, flags int, text string) error {
	f, err := d.open(name, os.O_WRONLY|os.O_CREATE|flags)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}

func (d *dataDir) sync(dir string) error {
	f, err := d.root.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d *dataDir) close() {
	_ = d.flush() // a file is still open only after a failure
	_ = d.root.Close()
}
