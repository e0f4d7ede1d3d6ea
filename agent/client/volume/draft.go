package volume

import (
	"bytes"
	"cmp"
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

// keepDraft is how long the partial data (the draft) of an interrupted restore is kept for a retry.
const keepDraft = 48 * time.Hour

func (c *Copier) fetchingPath(id string) string { return filepath.Join(c.Dir, id, fetchingName) }

// keepsDraft reports whether a volume has partially restored data from which a restore can resume.
func (c *Copier) keepsDraft(id string) bool { return durable.Exists(c.fetchingPath(id)) }

func (c *Copier) dropDraft(id string) error {
	if !c.keepsDraft(id) {
		return nil
	}
	return c.tidy(id, time.Now())
}

// discard handles msg.CopyDiscard.
func (c *Copier) discard(_ context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	return &msg.CopyResult{}, c.dropDraft(start.Volume.ID)
}

func (r *replacement) note() []byte {
	return fmt.Appendln(nil, r.backupID, r.volume.SizeMB, r.volume.HostPath)
}

// dropOtherDraft removes partially restored data from which this replacement cannot resume.
func (r *replacement) dropOtherDraft() error {
	if kept, _ := os.ReadFile(r.fetchingPath(r.volume.ID)); r.resumable && bytes.Equal(kept, r.note()) {
		return nil
	}
	return r.dropDraft(r.volume.ID)
}

// fetch writes the new data into the directory draft, using space on the disk of dir. After a transient failure it leaves a
// marker file, so that the draft is kept for a retry.
func (r *replacement) fetch(dir, draft string) error {
	note := r.fetchingPath(r.volume.ID)
	err := tree.CheckRoom(dir, 0)
	if err == nil && !durable.Exists(draft) {
		err = os.MkdirAll(draft, 0o700)
	}
	if err == nil && r.resumable {
		err = durable.WriteFile(note, r.note(), 0o600)
	}
	if err == nil {
		err = r.fill(draft)
	}
	if err != nil && r.resumable && !isFull(err) && !errors.Is(err, backup.ErrDamaged) {
		_ = os.Chtimes(note, time.Time{}, time.Now()) // if this fails, the draft merely expires sooner
		return err
	}
	return errors.Join(err, os.RemoveAll(note))
}

// swapsPrefix is the name prefix of the journal files in Copier.Dir. Each lists data swaps that must all happen together.
const swapsPrefix = ".swaps-"

// plannedSwap is a pending replacement of a volume's data. The new data is complete, and the volume's tasks are stopped.
type plannedSwap struct {
	Home   string
	SizeMB int
	Target string
	// Inode is the inode of the new data. It identifies that data at every step of the swap.
	Inode uint64
	// Why, if set, is part of the name of the old data. That name then shows that the swap has happened, so even a single swap is journaled.
	Why string `json:",omitempty"`

	aside string
}

// inodeAt returns the inode of a path, or 0 if the path does not exist.
func inodeAt(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Lstat(path, &st)
	return st.Ino
}

// do replaces the volume's data with the prepared copy. It is safe to repeat after a crash.
func (s *plannedSwap) do() error {
	home := holder{s.Home, s.SizeMB}
	draft := home.below(draftName)
	if inodeAt(s.Target) == s.Inode {
		return nil
	}
	entries, _ := os.ReadDir(filepath.Join(home.dir, asideName)) // most volumes have no set-aside directory
	for _, e := range entries {
		if path := filepath.Join(home.dir, asideName, e.Name()); inodeAt(path) == s.Inode {
			if err := rename(path, draft.content()); err != nil {
				return err
			}
		}
	}
	return home.image().Unmounted(func() (err error) {
		s.aside, err = swap(home, draft, s.Target, cmp.Or(s.Why, asideReplaced))
		return err
	})
}

// undo reverts the swap: it moves the new data back to the draft directory, and restores the old data.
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

// swapAll performs all swaps or none, and skips nil entries. If the agent dies partway, it finishes the remaining swaps at its next start.
func (c *Copier) swapAll(swaps []*plannedSwap) error {
	swaps = slices.DeleteFunc(swaps, func(s *plannedSwap) bool { return s == nil })
	if len(swaps) == 1 && swaps[0].Why == "" {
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

// finishSwaps completes a swapAll that a crash interrupted. It runs before tasks start, so that they never see a mix of old and new volumes.
func (c *Copier) finishSwaps() {
	entries, _ := os.ReadDir(c.Dir) // the directory does not exist before the first volume
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), swapsPrefix) {
			continue
		}
		note := filepath.Join(c.Dir, e.Name())
		var swaps []*plannedSwap
		text, err := os.ReadFile(note)
		_ = json.Unmarshal(text, &swaps) // an incomplete journal means that nothing was swapped yet
		for _, s := range swaps {
			err = errors.Join(err, s.do(), serve(context.Background(), holder{s.Home, s.SizeMB}))
		}
		if err := errors.Join(err, os.Remove(note), durable.SyncDir(c.Dir)); err != nil {
			c.Logger.Error("cannot put the restored data of all volumes of a job in place: restore the job again", "error", err)
		}
	}
}
