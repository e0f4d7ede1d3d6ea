package mirror

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// Copy is the receiving side's replica of a directory tree, which incremental transfers (passes) update. Its methods must not
// be called concurrently.
type Copy struct {
	// Dir holds the copy's state and journal.
	Dir string
	// Data is the directory that holds the copied files. It must be accessible to root only.
	Data string
	// Commit is set if this copy must be committed atomically with others. The function must arrange a call of CommitAll for all of them.
	Commit func(Prepared) error

	// step is called between the changes on disk, so that tests can inject failures.
	step func() error
}

// state is the persistent metadata of a copy.
type state struct {
	Version int
	// ID identifies the pass that the tree matches once the whole journal is applied.
	ID passID
	// At is the point in time that the tree represents, or 0 if the copy is incomplete.
	At int64
	// Journaled is the length of the journal's complete rounds. They are applied once Committed is set, which brings the tree
	// to the time At. Applied is the length of the rounds applied so far.
	Journaled, Applied int64
	Committed          bool
	// Growth is the additional disk space that applying the journal needs.
	Growth int64
}

// Received describes one completed incremental transfer.
type Received struct {
	// At is the point in time that the copy now represents, in unix nanoseconds, or 0 if the copy is incomplete.
	At       int64
	Warnings []string
}

func (c *Copy) statePath() string   { return filepath.Join(c.Dir, "state") }
func (c *Copy) journalPath() string { return filepath.Join(c.Dir, "journal") }

func (c *Copy) stepped() error {
	if c.step == nil {
		return nil
	}
	return c.step()
}

func (c *Copy) load() (s state, err error) {
	if _, err := os.Stat(c.Data); errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	text, err := durable.ReadFile(c.statePath())
	if err != nil || json.Unmarshal(text, &s) != nil {
		return state{}, err // a copy without a stored state counts as incomplete
	}
	if s.Version != version {
		return s, fmt.Errorf("the copy in %s has format %d, which this version of Steppe does not know", c.Dir, s.Version)
	}
	return s, nil
}

func (c *Copy) save(s state) error {
	s.Version = version
	text, err := json.Marshal(s)
	if err := errors.Join(err, c.stepped()); err != nil {
		return err
	}
	return durable.WriteFile(c.statePath(), text, 0o600)
}

// Settle applies a committed journal. It returns the point in time that Data represents, or 0 if there is no complete copy.
func (c *Copy) Settle() (at int64, err error) {
	s, err := c.load()
	if err == nil && s.Committed {
		_, err = c.replay(&s)
	}
	if err != nil {
		return 0, err
	}
	return s.At, nil
}

// replay applies the journal. It saves its progress after each round, because repeating a round is only safe while no later
// round has been applied.
func (c *Copy) replay(s *state) (warnings []string, err error) {
	journal, err := os.Open(c.journalPath())
	if err != nil {
		return nil, err
	}
	defer journal.Close()
	a := newApplier(c.Data)
	defer a.close()
	start := s.Applied
	rest := io.NewSectionReader(journal, start, s.Journaled-start)
	records := &recordReader{r: bufio.NewReaderSize(rest, bufferBytes)}
	for s.Committed {
		r, err := records.next()
		if err := errors.Join(err, c.stepped()); err != nil {
			return nil, err
		}
		if err := a.apply(r); err != nil {
			return nil, err
		}
		if r.kind != kindEnd {
			continue
		}
		read, _ := rest.Seek(0, io.SeekCurrent)
		if s.Applied = start + read - int64(records.r.Buffered()); s.Applied == s.Journaled {
			*s = state{ID: s.ID, At: s.At}
		}
		if err := a.sync(); err != nil {
			return nil, err
		}
		if err := c.save(*s); err != nil {
			return nil, err
		}
	}
	return a.root.Warnings(), os.Remove(c.journalPath())
}

// Receive receives one incremental transfer from the Sender at the other end of conn.
func (c *Copy) Receive(ctx context.Context, conn io.ReadWriter) (*Received, error) {
	s, err := c.prepare()
	if err != nil {
		return nil, err
	}
	records := &recordReader{r: bufio.NewReaderSize(conn, bufferBytes)}
	if err := c.greet(ctx, conn, records.r, &s); err != nil {
		return nil, err
	}
	receive := c.receiveInPlace
	if s.At != 0 {
		receive = c.receiveJournaled
	}
	warnings, err := receive(records, &s)
	if err != nil {
		return nil, err
	}
	_, err = conn.Write([]byte{kindFinish})
	return &Received{At: s.At, Warnings: warnings}, err
}

// prepare creates the copy if it is missing, finishes applying an interrupted transfer, and returns the copy's state.
func (c *Copy) prepare() (state, error) {
	s, err := c.load()
	if err != nil {
		return s, err
	}
	if s.Committed {
		// Start over if the journal cannot be applied for a permanent reason, because it would block every later transfer.
		if _, err := c.replay(&s); durable.OutOfSpace(err) {
			return s, err
		} else if err != nil {
			s = state{}
		}
	}
	if s.At == 0 && s.ID == (passID{}) { // overwrite the stored state, which may describe files that no longer exist
		if err := errors.Join(durable.MkdirAll(c.Dir, 0o700), c.save(s)); err != nil {
			return s, err
		}
		if err := errors.Join(os.RemoveAll(c.journalPath()), durable.MkdirAll(c.Data, 0o700)); err != nil {
			return s, err
		}
	}
	return s, nil
}

// greet tells the sender what the copy holds.
func (c *Copy) greet(ctx context.Context, conn io.Writer, r *bufio.Reader, s *state) error {
	if _, err := conn.Write(append([]byte{version}, s.ID[:]...)); err != nil {
		return err
	}
	answer, err := r.ReadByte()
	if err != nil || answer == haveIndex {
		return tree.Truncated(err)
	}
	var key sumKey
	if _, err := io.ReadFull(r, key[:]); err != nil || answer != needIndex {
		return errors.Join(errProtocol, tree.Truncated(err))
	}
	if err := c.dropJournal(s); err != nil {
		return err
	}
	summer, err := newSummer(key)
	if err != nil {
		return err
	}
	d := &diff{
		ctx: ctx, reading: hurried, old: &indexReader{number: noBlock}, index: newIndexWriter(conn, key),
		out: bufio.NewWriter(io.Discard), summer: summer, progress: func(int64) {},
	}
	return d.run(tree.Dir(c.Data))
}

// dropJournal discards the received changes that have not been committed.
func (c *Copy) dropJournal(s *state) error {
	if s.Journaled == 0 {
		return nil
	}
	*s = state{At: s.At}
	if err := c.save(*s); err != nil {
		return err
	}
	return os.RemoveAll(c.journalPath())
}

// receiveInPlace writes a pass directly into an incomplete tree, without the journal.
func (c *Copy) receiveInPlace(records *recordReader, s *state) ([]string, error) {
	if err := c.save(state{}); err != nil {
		return nil, err
	}
	a := newApplier(c.Data)
	defer a.close()
	room := tree.Room{Dir: c.Data}
	for {
		r, err := records.next()
		if err := errors.Join(err, c.stepped()); err != nil {
			return nil, err
		}
		switch r.kind {
		case kindFinish:
			*s = state{ID: passID(r.data), At: r.offset}
			if err := a.sync(); err != nil {
				return nil, err
			}
			return a.root.Warnings(), c.commit(*s, 0)
		case kindCreate, kindData:
			err = room.Take(max(entryBytes, r.length))
		}
		if err != nil {
			return nil, err
		}
		if err := a.apply(r); err != nil {
			return nil, err
		}
	}
}

// receiveJournaled appends a pass to the journal, and applies the journal if the pass is a consistent point-in-time copy.
func (c *Copy) receiveJournaled(records *recordReader, s *state) ([]string, error) {
	next, err := c.journal(records, *s)
	if err == nil && next.Committed {
		err = tree.CheckRoom(c.Data, next.Growth)
	}
	if err != nil {
		_ = os.Truncate(c.journalPath(), s.Journaled) // best effort: the next pass truncates the journal too
		if durable.OutOfSpace(err) {
			_ = c.dropJournal(s)
		}
		return nil, err
	}
	held := s.At
	*s = next
	if err := c.commit(*s, held); err != nil || !s.Committed {
		return nil, err
	}
	return c.replay(s)
}

// journal appends an incoming transfer to the journal, after the changes that are already complete. It returns the copy's state
// including that transfer.
func (c *Copy) journal(records *recordReader, s state) (state, error) {
	f, err := os.OpenFile(c.journalPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return s, err
	}
	defer f.Close()
	if err := f.Truncate(s.Journaled); err != nil {
		return s, err
	}
	out := &counter{Writer: &roomWriter{f, tree.Room{Dir: c.Dir}}}
	w := bufio.NewWriterSize(out, bufferBytes)
	for {
		r, err := records.next()
		if err := errors.Join(err, c.stepped()); err != nil {
			return s, err
		}
		switch r.kind {
		case kindEnd:
			s.Growth += r.length
		case kindFinish:
			if err := errors.Join(w.Flush(), f.Sync()); err != nil {
				return s, err
			}
			if out.written == 0 {
				return s, errProtocol
			}
			s.ID, s.Journaled = passID(r.data), s.Journaled+out.written
			if r.offset != 0 {
				s.At, s.Committed = r.offset, true
			}
			return s, nil
		}
		if err := writeRecord(w, r); err != nil {
			return s, err
		}
	}
}

// Invalidate marks the copy as incomplete. Call it before removing the copy.
func (c *Copy) Invalidate() error {
	if err := os.Remove(c.statePath()); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(c.Dir)
}
