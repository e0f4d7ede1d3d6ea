package consensus

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/steppe-project/steppe/model"
)

// An archive is a gzipped tar of three files, in this order:
//
//	meta.json    ArchiveMeta
//	state.bin    the state as in raft's snapshots (see snapshotMagic)
//	SHA256SUMS   sha256 of both, as sha256sum writes it
const (
	archiveFormat = 1
	metaName      = "meta.json"
	stateName     = "state.bin"
	sumsName      = "SHA256SUMS"

	// maxMetaBytes limits the size of meta.json and SHA256SUMS. It is enough for hundreds of servers.
	maxMetaBytes = 1 << 20
	// maxStateBytes limits the size of state.bin, so that a crafted archive cannot fill the disk.
	maxStateBytes = 64 << 30
)

// ArchiveMeta describes a saved state.
type ArchiveMeta struct {
	// Format is the version of the archive format.
	Format int
	// Index and Term identify the last log entry that the snapshot covers. Size is the size of state.bin.
	Index uint64
	Term  uint64
	Size  int64
	// Created is when the archive was made, and Server is the id of the server that made it.
	Created time.Time
	Server  string
	// Version is raft's version of the snapshot.
	Version int
}

// SaveSnapshot writes an archive of this server's state to w. On the leader the state is current as of the call;
// on a follower it may be older.
func (h *Host) SaveSnapshot(ctx context.Context, w io.Writer) (ArchiveMeta, error) {
	sm, rc, err := h.takeSnapshot(ctx)
	if err != nil {
		return ArchiveMeta{}, model.Errorf(model.CodeUnavailable, "take a snapshot: %w", err)
	}
	defer rc.Close() // read-only, so a close error does not matter
	meta := ArchiveMeta{
		Format: archiveFormat, Index: sm.Index, Term: sm.Term, Size: sm.Size,
		Created: h.cfg.Now().UTC(), Server: h.cfg.ID, Version: int(sm.Version),
	}
	if err := writeArchive(w, meta, contextReader{ctx, rc}); err != nil {
		return ArchiveMeta{}, fmt.Errorf("write snapshot archive: %w", err)
	}
	return meta, nil
}

// takeSnapshot makes a new Raft snapshot, or opens the latest one if nothing has been applied since.
func (h *Host) takeSnapshot(ctx context.Context) (*raft.SnapshotMeta, io.ReadCloser, error) {
	before := h.Space().Level
	f, err := h.snapshot(ctx)
	if err != nil && ctx.Err() == nil && h.Space().Level != before { // the disk was full, and reserved space has now been freed, so retry
		f, err = h.snapshot(ctx)
	}
	if err == nil {
		return f.Open()
	}
	if !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil, nil, err
	}
	list, lerr := h.store.snapshots.List()
	if lerr != nil || len(list) == 0 {
		return nil, nil, errors.Join(err, lerr)
	}
	return h.store.snapshots.Open(list[0].ID)
}

// snapshot asks Raft for a snapshot and waits for it, which may take as long as the disk does.
func (h *Host) snapshot(ctx context.Context) (raft.SnapshotFuture, error) {
	f := h.raft.Snapshot()
	done := make(chan error, 1)
	go func() { done <- h.await(f) }() // returns at the latest when Raft shuts down
	select {
	case err := <-done:
		return f, err
	case <-ctx.Done():
		return f, ctx.Err()
	}
}

func writeArchive(w io.Writer, meta ArchiveMeta, state io.Reader) error {
	zw, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
	if err != nil {
		return err
	}
	tw := tar.NewWriter(zw)
	sums := ""
	add := func(name string, size int64, r io.Reader) error {
		sum := sha256.New()
		err := tw.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: meta.Created, Format: tar.FormatPAX})
		if err == nil {
			_, err = io.Copy(tw, io.TeeReader(r, sum))
		}
		sums += sumLine(sum.Sum(nil), name)
		return err
	}
	text, err := json.MarshalIndent(meta, "", "  ")
	if err != nil {
		return err
	}
	if err := add(metaName, int64(len(text)), bytes.NewReader(text)); err != nil {
		return err
	}
	if err := add(stateName, meta.Size, state); err != nil {
		return err
	}
	final := []byte(sums)
	if err := add(sumsName, int64(len(final)), bytes.NewReader(final)); err != nil {
		return err
	}
	if err := tw.Close(); err != nil {
		return err
	}
	return zw.Close()
}

// readArchive verifies an archive and copies its state to w. The data written to w is valid only if the error is
// nil.
func readArchive(r io.Reader, w io.Writer) (ArchiveMeta, error) {
	var meta ArchiveMeta
	zr, err := gzip.NewReader(r)
	if err != nil {
		return meta, badArchive("it is not a snapshot archive", err)
	}
	tr := tar.NewReader(zr)
	want := ""
	text, err := readSmall(tr, metaName, &want)
	if err != nil {
		return meta, err
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return meta, badArchive("its description cannot be read", err)
	}
	if meta.Format > archiveFormat {
		return meta, model.Errorf(model.CodeInvalid, "the snapshot archive was made by a newer version of steppe (format %d, this one reads up to %d)",
			meta.Format, archiveFormat)
	}
	if err := readState(tr, w, meta, &want); err != nil {
		return meta, err
	}
	got, err := readSmall(tr, sumsName, new(string))
	if err != nil {
		return meta, err
	}
	if string(got) != want {
		return meta, badArchive("it is damaged: checksums differ", nil)
	}
	if _, err := tr.Next(); !errors.Is(err, io.EOF) {
		return meta, badArchive("it has more files than it should", err)
	}
	// Reading to the end lets gzip check its own sum, too.
	switch n, err := io.Copy(io.Discard, zr); {
	case err != nil:
		return meta, badArchive("its end is damaged", err)
	case n > 0:
		return meta, badArchive("something else follows it in the file", nil)
	}
	return meta, nil
}

func readState(tr *tar.Reader, w io.Writer, meta ArchiveMeta, sums *string) error {
	head, err := next(tr, stateName)
	if err != nil {
		return err
	}
	if head.Size != meta.Size || head.Size > maxStateBytes || head.Size < int64(len(snapshotMagic)) {
		return badArchive(fmt.Sprintf("its state has %d bytes, its description says %d", head.Size, meta.Size), nil)
	}
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(tr, magic); err != nil {
		return badArchive("it is cut off", err)
	}
	if string(magic) != snapshotMagic {
		return badArchive("it does not hold a state of steppe", nil)
	}
	sum := sha256.New()
	out := io.MultiWriter(w, sum)
	if _, err := out.Write(magic); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	counted := &sourceReader{r: tr}
	if _, err := io.Copy(out, counted); err != nil {
		if counted.err != nil {
			return badArchive("it is cut off or damaged", err)
		}
		return fmt.Errorf("write state: %w", err)
	}
	*sums += sumLine(sum.Sum(nil), stateName)
	return nil
}

func readSmall(tr *tar.Reader, name string, sums *string) ([]byte, error) {
	head, err := next(tr, name)
	if err != nil {
		return nil, err
	}
	if head.Size > maxMetaBytes {
		return nil, badArchive(name+" is too large", nil)
	}
	text, err := io.ReadAll(tr)
	if err != nil {
		return nil, badArchive("it is cut off or damaged", err)
	}
	sum := sha256.Sum256(text)
	*sums += sumLine(sum[:], name)
	return text, nil
}

func sumLine(sum []byte, name string) string { return hex.EncodeToString(sum) + "  " + name + "\n" }

func next(tr *tar.Reader, name string) (*tar.Header, error) {
	head, err := tr.Next()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, badArchive("it is cut off before "+name, err)
	case err != nil:
		return nil, badArchive("it is damaged", err)
	case head.Name != name:
		return nil, badArchive(fmt.Sprintf("it holds %q where %s belongs", head.Name, name), nil)
	}
	return head, nil
}

func badArchive(why string, cause error) error {
	if cause == nil {
		return model.Errorf(model.CodeInvalid, "the snapshot archive cannot be used: %s", why)
	}
	return model.Errorf(model.CodeInvalid, "the snapshot archive cannot be used: %s: %w", why, cause)
}

// RestoreSnapshot verifies an archive and replaces the cluster's state with it. The cluster's membership is
// unchanged: only the state is taken from the archive. It fails with CodeNotLeader on a follower.
func (h *Host) RestoreSnapshot(ctx context.Context, r io.Reader) (ArchiveMeta, error) {
	return h.restore(ctx, r, h.cfg.CheckState, h.cfg.Adopt)
}

// StateAdopter reads the state of an archive, and returns the state to restore in its place.
type StateAdopter = func(ctx context.Context, state io.Reader) (io.WriterTo, error)

// RestoreSnapshotWith is like RestoreSnapshot, with adopt in place of Config.CheckState and Config.Adopt.
func (h *Host) RestoreSnapshotWith(ctx context.Context, r io.Reader, adopt StateAdopter) (ArchiveMeta, error) {
	return h.restore(ctx, r, nil, adopt)
}

func (h *Host) restore(ctx context.Context, r io.Reader, check StateReader, adopt StateAdopter) (ArchiveMeta, error) {
	if !h.Leadership().Self {
		return ArchiveMeta{}, errNotLeader
	}
	return h.unpack(ctx, r, check, func(meta ArchiveMeta, state *os.File) error {
		// Pause writes until the restore is done. Adopt copies rows from the current state, and would miss a write that is
		// acknowledged in between.
		resume, err := h.batch.pause(ctx)
		if err != nil {
			return err
		}
		defer resume()
		before := h.Leadership()
		size, err := rewrite(ctx, state, adopt)
		if err != nil {
			return err
		}
		if !before.Self || h.raft.CurrentTerm() != before.Term {
			return model.Errorf(model.CodeUnavailable, "the leader changed during the restore, and nothing was restored; try again")
		}
		sm := &raft.SnapshotMeta{Version: raft.SnapshotVersion(meta.Version), Index: meta.Index, Term: meta.Term, Size: size}
		restore := func() error { return h.raft.Restore(sm, io.NewSectionReader(state, 0, size), restoreTimeout) }
		if err := h.await(blockingCall(restore)); err != nil {
			return explainChange("restore snapshot", err)
		}
		h.cfg.Logger.Info("restored a snapshot", "index", meta.Index, "created", meta.Created, "bytes", meta.Size)
		return nil
	})
}

// rewrite lets adopt, if set, rewrite a snapshot's state in its temporary file. It returns the resulting size, including the header.
func rewrite(ctx context.Context, spool *os.File, adopt StateAdopter) (size int64, err error) {
	const header = int64(headerBytes)
	if size, err = spool.Seek(0, io.SeekEnd); err != nil || adopt == nil {
		return size, err
	}
	state, err := adopt(ctx, io.NewSectionReader(spool, header, size-header))
	if err != nil || state == nil {
		return size, err
	}
	if size, err = state.WriteTo(io.NewOffsetWriter(spool, header)); err != nil {
		return 0, model.Errorf(model.CodeUnavailable, "restore: %w", err)
	}
	return header + size, nil
}

// VerifySnapshot runs all checks of RestoreSnapshot without restoring anything. It works on any server.
func (h *Host) VerifySnapshot(ctx context.Context, r io.Reader) (ArchiveMeta, error) {
	return h.ReadSnapshot(ctx, r, h.cfg.CheckState)
}

// StateReader loads the state of an archive.
type StateReader = func(ctx context.Context, state io.Reader) error

// ReadSnapshot verifies an archive, and passes its state to load.
func (h *Host) ReadSnapshot(ctx context.Context, r io.Reader, load StateReader) (ArchiveMeta, error) {
	return h.unpack(ctx, r, load, func(ArchiveMeta, *os.File) error { return nil })
}

// unpack extracts an archive's state to a temporary file, checks that it can be loaded, and passes the file to
// use.
func (h *Host) unpack(ctx context.Context, r io.Reader, load StateReader, use func(meta ArchiveMeta, state *os.File) error) (meta ArchiveMeta, err error) {
	spool, err := os.CreateTemp(h.cfg.Dir, spoolPrefix+"*")
	if err != nil {
		return meta, model.Errorf(model.CodeUnavailable, "restore: %w", err)
	}
	defer func() {
		_ = spool.Close() // a temporary file, so a close error does not matter
		if rerr := os.Remove(spool.Name()); rerr != nil && err == nil {
			err = fmt.Errorf("restore: %w", rerr)
		}
	}()
	if meta, err = readArchive(contextReader{ctx, r}, spool); err != nil {
		return meta, err
	}
	if load != nil {
		if _, err := spool.Seek(int64(headerBytes), io.SeekStart); err != nil {
			return meta, fmt.Errorf("restore: %w", err)
		}
		if err := load(ctx, spool); err != nil {
			return meta, badArchive("its state cannot be loaded", err)
		}
	}
	return meta, use(meta, spool)
}

// contextReader is a reader that fails once ctx is done.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

// Read implements io.Reader.
func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

// sourceReader records read errors, so that the caller of io.Copy can distinguish them from write errors.
type sourceReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (s *sourceReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}
