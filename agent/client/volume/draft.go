package volume

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// keepDraft is for how long the draft of an interrupted restore waits for the next try.
const keepDraft = 48 * time.Hour

func (c *Copier) fetchingPath(id string) string { return filepath.Join(c.Dir, id, fetchingName) }

// keepsDraft reports whether a volume has a draft that a restore can go on from.
func (c *Copier) keepsDraft(id string) bool { return exists(c.fetchingPath(id)) }

func (c *Copier) dropDraft(id string) error {
	if !c.keepsDraft(id) {
		return nil
	}
	return c.tidy(id, time.Now())
}

// discard is msg.CopyDiscard.
func (c *Copier) discard(_ context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	return &msg.CopyResult{}, c.dropDraft(start.Volume.ID)
}

func (r *replacement) note() []byte {
	return fmt.Appendln(nil, r.backupID, r.volume.SizeMB, r.volume.HostPath)
}

// dropOtherDraft removes a draft that this replacement cannot go on from.
func (r *replacement) dropOtherDraft() error {
	if kept, _ := os.ReadFile(r.fetchingPath(r.volume.ID)); r.resumable && bytes.Equal(kept, r.note()) {
		return nil
	}
	return r.dropDraft(r.volume.ID)
}

// fetch fills the directory draft, which takes room on the disk of dir. If it fails for a reason that may pass, it
// leaves the note that keeps the draft.
func (r *replacement) fetch(dir, draft string) error {
	note := r.fetchingPath(r.volume.ID)
	err := tree.CheckRoom(dir, 0)
	if err == nil && !exists(draft) {
		err = os.MkdirAll(draft, 0o700)
	}
	if err == nil && r.resumable {
		err = durable.WriteFile(note, r.note(), 0o600)
	}
	if err == nil {
		err = r.fill(draft)
	}
	if err != nil && r.resumable && !isFull(err) && !errors.Is(err, backup.ErrDamaged) {
		_ = os.Chtimes(note, time.Time{}, time.Now()) // otherwise it only expires sooner
		return err
	}
	return errors.Join(err, os.RemoveAll(note))
}

// swapsPrefix begins the names of the notes in Copier.Dir that list swaps of which all must happen.
const swapsPrefix = ".swaps-"

// plannedSwap is a complete draft whose volume's tasks are stopped.
type plannedSwap struct {
	Home   string
	SizeMB int
	Target string
	// Inode is that of the draft's content, by which it is found at any step of the swap.
	Inode uint64

	aside string
}

// inodeAt returns 0 for a path that is missing.
func inodeAt(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Lstat(path, &st)
	return st.Ino
}

// do swaps the data. It may be repeated after a crash.
func (s *plannedSwap) do() error {
	home := holder{s.Home, s.SizeMB}
	draft := home.below(draftName)
	if inodeAt(s.Target) == s.Inode {
		return nil
	}
	entries, _ := os.ReadDir(filepath.Join(home.dir, asideName)) // most volumes have none
	for _, e := range entries {
		if path := filepath.Join(home.dir, asideName, e.Name()); inodeAt(path) == s.Inode {
			if err := rename(path, draft.content()); err != nil {
				return err
			}
		}
	}
	return home.image().Unmounted(func() (err error) {
		s.aside, err = swap(home, draft, s.Target)
		return err
	})
}

// undo makes the new data the draft again, and puts the old data back.
func (s *plannedSwap) undo() error {
	home := holder{s.Home, s.SizeMB}
	if inodeAt(s.Target) != s.Inode {
		return nil
	}
	return home.image().Unmounted(func() error {
		if err := rename(s.Target, home.below(draftName).content()); err != nil || s.aside == "" {
			return err
		}
		return rename(s.aside, s.Target)
	})
}

// swapAll makes all swaps or none. If the agent dies in between, its next start makes the rest. It skips nil.
func (c *Copier) swapAll(swaps []*plannedSwap) error {
	swaps = slices.DeleteFunc(swaps, func(s *plannedSwap) bool { return s == nil })
	if len(swaps) == 1 {
		return swaps[0].do()
	}
	note := filepath.Join(c.Dir, swapsPrefix+rand.Text())
	text, _ := json.Marshal(swaps) // it cannot fail for this type
	err := durable.WriteFile(note, text, 0o600)
	for i := 0; i < len(swaps) && err == nil; i++ {
		err = swaps[i].do()
	}
	if err != nil {
		for _, s := range swaps {
			err = errors.Join(err, s.undo())
		}
	}
	return errors.Join(err, os.RemoveAll(note), durable.SyncDir(c.Dir))
}

// finishSwaps completes what swapAll was killed in the middle of, before tasks can start on data of two times.
func (c *Copier) finishSwaps() {
	entries, _ := os.ReadDir(c.Dir) // it is made with the first volume
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), swapsPrefix) {
			continue
		}
		note := filepath.Join(c.Dir, e.Name())
		var swaps []*plannedSwap
		text, err := os.ReadFile(note)
		_ = json.Unmarshal(text, &swaps) // nothing was swapped before the note was whole
		for _, s := range swaps {
			err = errors.Join(err, s.do(), serve(context.Background(), holder{s.Home, s.SizeMB}))
		}
		if err := errors.Join(err, os.Remove(note), durable.SyncDir(c.Dir)); err != nil {
			c.Logger.Error("cannot put the restored data of all volumes of a job in place: restore the job again", "error", err)
		}
	}
}
