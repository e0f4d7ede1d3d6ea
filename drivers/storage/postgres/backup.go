// Package postgres backs up the files of a running PostgreSQL server without pausing it, and brings a restored backup forward with
// the server's log. It follows "Making a Base Backup Using the Low Level API" in PostgreSQL's manual.
//
// A backup has the log that it needs, so it is a data directory that a server starts from without help.
//
// Example:
//
//	b := &postgres.Backup{Volume: path, Dir: "pgdata", Scratch: scratch, Exec: exec}
//	defer b.Close()
//	info, err := repository.Save(ctx, backup.Input{Online: b, Scratch: scratch})
//	if err == nil {
//		err = b.Confirm()
//	}
package postgres

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	pg "github.com/steppe-project/steppe/internal/postgres"
)

const (
	labelName = "backup_label"
	logDir    = "pg_wal"
)

// ErrNotServing matches the error of a backup that could not begin, because the server does not take writes.
var ErrNotServing = errors.New("the server did not begin a backup")

// Backup is one backup of a server. It implements backup.Online.
type Backup struct {
	// Volume is the path of the volume, and Dir the server's data directory within it. Scratch is a directory for a small file.
	Volume, Dir, Scratch string
	Exec                 Exec

	// End and Timeline say where the backup's log ends, once it is complete.
	End      uint64
	Timeline uint32

	session *session
	live    *liveFiles
	// outside names the tablespaces that are not in the volume.
	outside string
}

// The temporary slot keeps the log until it is read. If the slot passes its limit, the server ends the session.
const beginScript = `SELECT current_setting('server_version_num')::int >= 150000 AS renamed \gset
SELECT pg_is_in_recovery() FROM pg_create_physical_replication_slot('steppe_backup_' || pg_backend_pid(), true, true);
\if :renamed
SELECT pg_backup_start('steppe', true) \g /dev/null
\else
SELECT pg_start_backup('steppe', true, false) \g /dev/null
\endif
`

const endScript = `SELECT CASE WHEN :'renamed'::bool THEN 'pg_backup_stop(false)' ELSE 'pg_stop_backup(false, false)' END AS stop \gset
SELECT lsn, (extract(epoch FROM clock_timestamp()) * 1e6)::bigint, (SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'),
  encode(convert_to(labelfile, 'UTF8'), 'hex') FROM :stop;
`

// Begin implements backup.Online.
func (b *Backup) Begin(context.Context) (tree.Source, error) {
	b.Close()
	b.session = startSession(b.Exec)
	answer, err := b.session.ask(beginScript)
	if err != nil || answer != "f" {
		return nil, errors.Join(ErrNotServing, err)
	}
	b.live = &liveFiles{Directory: tree.Dir(b.Volume), dir: b.Dir, scratch: b.Scratch}
	return b.live, nil
}

// Complete implements backup.Online.
func (b *Backup) Complete(context.Context) (tree.Source, time.Time, error) {
	answer, err := b.session.ask(endScript)
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("the server did not complete the backup: %w", err)
	}
	end, err := parseEnd(answer)
	if err != nil {
		return nil, time.Time{}, err
	}
	owner := b.live.logDir
	if owner == nil {
		return nil, time.Time{}, fmt.Errorf("the volume has no directory %s", path.Join(b.Dir, logDir))
	}
	files := &closingFiles{volume: b.Volume, scratch: b.Scratch, label: end.label}
	add := func(name string, size uint64) {
		files.entries = append(files.entries, &tree.Entry{
			Path: path.Join(b.Dir, name), Mode: tree.TypeRegular | 0o600, UID: owner.UID, GID: owner.GID, ModTime: end.at.UnixNano(), Size: int64(size),
		})
	}
	add(labelName, uint64(len(end.label)))
	for at := end.start - end.start%end.segmentBytes; at < end.position; at += end.segmentBytes {
		add(path.Join(logDir, pg.SegmentName(end.timeline, at, end.segmentBytes)), end.segmentBytes)
	}
	b.End, b.Timeline = end.position, end.timeline
	return files, end.at, nil
}

// Confirm fails unless the server has kept its log for as long as that was being read. Without this, the backup must not be used.
func (b *Backup) Confirm() error {
	answer, err := b.session.ask("SELECT wal_status FROM pg_replication_slots WHERE active_pid = pg_backend_pid();\n")
	if err != nil || answer == "lost" {
		return errors.New("the server has stopped during the backup, or has written more log than max_slot_wal_keep_size keeps")
	}
	b.outside, err = b.session.ask(fmt.Sprintf(outsideScript, len(strings.TrimSuffix("/"+b.Dir, "/."))))
	return err
}

// outsideScript finds the volume's mount point by cutting a number of characters off the data directory.
const outsideScript = `SELECT left(string_agg(spcname, ', '), 200)
FROM pg_tablespace, pg_tablespace_location(oid) AS dir, current_setting('data_directory') AS data
WHERE dir LIKE '/%%' AND NOT starts_with(dir, left(data, length(data) - %d) || '/');
`

// Warnings names what the backup lacks.
func (b *Backup) Warnings() []string {
	if b.outside == "" {
		return b.live.Warnings()
	}
	return append([]string{pg.OutsideWarning + b.outside}, b.live.Warnings()...)
}

// Close ends the session with the server.
func (b *Backup) Close() {
	if b.session != nil {
		b.session.close()
		b.session = nil
	}
}

// ending is what a server says of a complete backup.
type ending struct {
	start, position, segmentBytes uint64
	timeline                      uint32
	at                            time.Time
	label                         []byte
}

// maxSegments bounds what a server, which is a tenant's, can make the node list.
const maxSegments = 1 << 20

func parseEnd(answer string) (end ending, err error) {
	fields := strings.Split(answer, "|")
	if len(fields) != 4 {
		return end, fmt.Errorf("the server has ended the backup with %.80q", answer)
	}
	var errs [6]error
	var micros int64
	end.position, errs[0] = pg.ParsePosition(fields[0])
	micros, errs[1] = strconv.ParseInt(fields[1], 10, 64)
	end.segmentBytes, errs[2] = strconv.ParseUint(fields[2], 10, 64)
	end.label, errs[3] = hex.DecodeString(fields[3])
	end.start, end.timeline, errs[4] = parseLabel(string(end.label))
	end.at, errs[5] = time.UnixMicro(micros), pg.CheckSegmentBytes(end.segmentBytes)
	if err := errors.Join(errs[:]...); err != nil {
		return end, fmt.Errorf("the server's description of the backup: %w", err)
	}
	if end.position <= end.start || (end.position-end.start)/end.segmentBytes > maxSegments {
		return end, fmt.Errorf("the server's backup is said to run from %s to %s", pg.FormatPosition(end.start), fields[0])
	}
	return end, nil
}

// parseLabel returns where a backup begins.
func parseLabel(label string) (position uint64, timeline uint32, err error) {
	var text string
	if _, err := fmt.Sscanf(label, "START WAL LOCATION: %s (file %8X", &text, &timeline); err != nil {
		return 0, 0, fmt.Errorf("%s does not say where the backup begins", labelName)
	}
	position, err = pg.ParsePosition(text)
	return position, timeline, err
}

// emptied are the directories whose content a server makes anew, or must not inherit.
var emptied = []string{"pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat_tmp", "pg_subtrans", logDir}

// liveFiles is a volume without the files that a backup must leave out.
type liveFiles struct {
	*tree.Directory
	dir, scratch string
	logDir       *tree.Entry
}

// Entries implements tree.Source.
func (l *liveFiles) Entries(ctx context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		for e, err := range l.Directory.Entries(ctx) {
			if err == nil && e.IsDir() && e.Path == path.Join(l.dir, logDir) {
				l.logDir = new(*e)
			}
			if (err != nil || !l.leavesOut(e.Path)) && !yield(e, err) {
				return
			}
		}
	}
}

func (l *liveFiles) leavesOut(name string) bool {
	if l.dir != "." {
		if !tree.Below(name, l.dir) {
			return false
		}
		name = name[len(l.dir)+1:]
	}
	top, rest, nested := strings.Cut(name, "/")
	switch {
	case !nested:
		return slices.Contains([]string{"postmaster.pid", "postmaster.opts", labelName, "tablespace_map"}, name)
	case top == logDir && (rest == "archive_status" || rest == "summaries" || strings.HasSuffix(rest, ".history")):
		return false
	}
	return slices.Contains(emptied, top) || strings.Contains(name, "/pgsql_tmp") || strings.HasPrefix(path.Base(name), "pg_internal.init")
}

// Open implements tree.Source. The log does not bring back a file that was replaced, such as one of settings, so that is an error.
func (l *liveFiles) Open(e *tree.Entry) (*os.File, error) {
	f, err := l.Directory.Open(e)
	if errors.Is(err, fs.ErrNotExist) && l.Has(e.Path) {
		return nil, fmt.Errorf("%s was replaced while it was read", e.Path)
	}
	isSettings := e.Path == path.Join(l.dir, "pg_hba.conf") || e.Path == path.Join(l.dir, "postgresql.conf")
	if err != nil || !isSettings || e.Size > maxSettingsBytes {
		return f, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, e.Size))
	if err != nil {
		return nil, err
	}
	return fileOf(l.scratch, reopened(text))
}

const maxSettingsBytes = 16 << 20

// reopened blanks the lines with which an upgrade closes a database for a while, so that a restore admits the apps. The size stays.
func reopened(text []byte) []byte {
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		if bytes.HasSuffix(line, []byte(pg.ClosedMark)) {
			copy(line, bytes.Repeat([]byte(" "), len(line)))
		}
	}
	return text
}

// closingFiles are the label and the log of a backup.
type closingFiles struct {
	volume, scratch string
	label           []byte
	entries         []*tree.Entry
}

// Entries implements tree.Source.
func (c *closingFiles) Entries(context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		for _, e := range c.entries {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// Open implements tree.Source.
func (c *closingFiles) Open(e *tree.Entry) (*os.File, error) {
	if path.Base(e.Path) != labelName {
		root := tree.NewRoot(c.volume)
		defer root.Close()
		return root.OpenFile(e.Path)
	}
	return fileOf(c.scratch, c.label)
}

// fileOf returns a file without a name.
func fileOf(dir string, content []byte) (*os.File, error) {
	f, err := tree.TempFile(dir)
	if err != nil {
		return nil, err
	}
	if _, err := f.Write(content); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
