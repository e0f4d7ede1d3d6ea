package volume

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/internal/durable"
)

// sweepEvery is how often expired data is looked for.
const sweepEvery = time.Hour

// The names of staging directories in Copier.Dir begin with scratchPrefix. Those left over from an earlier run of the agent are
// renamed to begin with abandonedPrefix.
const (
	scratchPrefix   = ".staging-"
	abandonedPrefix = ".abandoned-"
)

// abandonScratch marks all staging directories for later removal, because removing them now could be slow.
func (c *Copier) abandonScratch() {
	entries, _ := os.ReadDir(c.Dir) // it is made with the first volume
	for _, e := range entries {
		if rest, ok := strings.CutPrefix(e.Name(), scratchPrefix); ok {
			_ = os.Rename(filepath.Join(c.Dir, e.Name()), filepath.Join(c.Dir, abandonedPrefix+rest)) // on failure, the agent's next start tries again
		}
	}
}

// finishFilling completes interrupted restores into mount points, before tasks can start on partial data. Removing a draft can
// be slow, so that is left to sweep.
func (c *Copier) finishFilling() {
	entries, _ := os.ReadDir(c.Dir) // it is made with the first volume
	for _, e := range entries {
		if path := beingFilled(filepath.Join(c.Dir, e.Name())); path != "" {
			if err := moveUp(path); err != nil {
				c.Logger.Error("cannot put the new data of a volume in place", "path", path, "error", err)
			}
		}
	}
}

// sweep removes the leftovers of interrupted operations, and set-aside data that has expired.
func (c *Copier) sweep(ctx context.Context, now time.Time) (err error) {
	entries, _ := os.ReadDir(c.Dir) // it is made with the first volume
	for _, e := range entries {
		dir := filepath.Join(c.Dir, e.Name())
		if strings.HasPrefix(e.Name(), abandonedPrefix) {
			err = errors.Join(err, os.RemoveAll(dir))
		} else if isID(e.Name()) && hasLeftovers(dir) {
			err = errors.Join(err, c.sweepVolume(ctx, e.Name(), now))
		}
	}
	return err
}

func hasLeftovers(home string) bool {
	for _, name := range []string{draftName, asideName, elsewhereName, fillingName, fetchingName, btrfs.FileName} {
		if durable.Exists(filepath.Join(home, name)) {
			return true
		}
	}
	return false
}

func (c *Copier) sweepVolume(ctx context.Context, id string, now time.Time) error {
	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	unlock, err := c.locks.Lock(soon, id)
	if err != nil {
		return nil // the volume is busy, so leave it for the next sweep
	}
	defer unlock()
	if note, err := os.Stat(c.fetchingPath(id)); err == nil && now.Sub(note.ModTime()) < keepDraft {
		return nil
	}
	return c.tidy(id, now)
}

// tidy removes one volume's leftovers and expired data. The caller holds the volume's lock.
func (c *Copier) tidy(id string, now time.Time) error {
	if err := os.RemoveAll(c.fetchingPath(id)); err != nil {
		return err
	}
	home := filepath.Join(c.Dir, id)
	link := filepath.Join(home, elsewhereName)
	if other, err := os.Readlink(link); err == nil {
		if checkHome(other) == nil {
			if err := c.sweepHome(other, now); err != nil {
				return err
			}
		}
		if !durable.Exists(other) && durable.Exists(filepath.Dir(other)) {
			_ = os.Remove(link)
		}
	}
	return errors.Join(settle(home), btrfs.Image(home).DropSnapshot(), c.sweepHome(home, now))
}

func (c *Copier) sweepHome(home string, now time.Time) error {
	err := holder{dir: filepath.Join(home, draftName)}.remove()
	aside := filepath.Join(home, asideName)
	entries, _ := os.ReadDir(aside) // most volumes have no set-aside directory
	for _, e := range entries {
		if expired(e.Name(), now) {
			path := filepath.Join(aside, e.Name())
			c.Logger.Info("removing data of a volume that was set aside", "path", path)
			err = errors.Join(err, holder{dir: path}.remove())
		}
	}
	if unix.Rmdir(aside) == nil || !durable.Exists(aside) { // Rmdir removes only empty directories, so remaining data is safe
		_ = unix.Rmdir(home)
	}
	return err
}

// expired reports whether the named directory, which holds a volume's old data from before a replacement, is due for removal.
// An operator can keep the data by renaming the directory.
func expired(name string, now time.Time) bool {
	date, why, _ := strings.Cut(strings.TrimSuffix(name, ".btrfs"), "-")
	since, err := time.Parse(asideTime, date)
	age := now.Sub(since)
	return err == nil && (why == asideMoved && age > keepMoved || (why == asideReplaced || strings.HasPrefix(why, asideSwapped)) && age > keepReplaced)
}
