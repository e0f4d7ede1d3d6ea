package postgres

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	pg "github.com/steppe-project/steppe/internal/postgres"
)

const (
	// goodFile has the settings of the last start that succeeded. They are part of the data, so they go along with a move or a backup.
	goodFile = pg.SettingsFile + ".good"
	// RejectedFile has the settings with which the server could not start, until it has started with newer ones.
	RejectedFile = pg.SettingsFile + ".rejected"
)

// Settings looks after what ALTER SYSTEM has set in a data directory. PostgreSQL accepts values there with which it cannot start, and
// only a running server can change them.
type Settings struct {
	// Dir is the data directory within the volume.
	Volume, Dir string
	HasReplica  bool
}

// settingsFile is the content of a file, and when it was written. Both are empty if there is none.
type settingsFile struct {
	text    string
	written time.Time
}

// settingsFiles are those of one data directory.
type settingsFiles struct{ present, good, rejected settingsFile }

// with calls do unless there is no data yet.
func (s Settings) with(do func(*dataDir, settingsFiles) error) error {
	d, err := openData(s.Volume, s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer d.close()
	var f settingsFiles
	for name, into := range map[string]*settingsFile{pg.SettingsFile: &f.present, goodFile: &f.good, RejectedFile: &f.rejected} {
		if *into, err = d.readSettings(name); err != nil {
			return err
		}
	}
	return do(d, f)
}

// Prepare is called before a start. It brings the last good settings back if the present ones have failed, or cannot work. crashed is
// the time of the previous start if that has ended in a crash, and otherwise zero.
func (s Settings) Prepare(crashed time.Time) error {
	return s.with(func(d *dataDir, f settingsFiles) error {
		good := f.good.text
		if _, err := d.root.Lstat("recovery.signal"); err == nil {
			good += recoverySettings
		}
		hasFailed := f.present.written.Before(crashed) && len(differences(f.present.text, good)) > 0
		if !hasFailed && pg.CheckReachable(pg.ParseSettings(f.present.text), s.HasReplica) == nil {
			return nil
		}
		if err := d.replace(RejectedFile, f.present.text); err != nil {
			return err
		}
		if err := d.replace(pg.SettingsFile, good); err != nil {
			return err
		}
		return d.root.Chtimes(RejectedFile, time.Time{}, time.Now()) // only a later change counts as a repair
	})
}

// Confirm is called once a server that was started at a time serves. It returns the names of the settings that were rejected.
func (s Settings) Confirm(started time.Time) (rejected []string, err error) {
	err = s.with(func(d *dataDir, f settingsFiles) error {
		isProven := f.present.written.Before(started)
		isRepaired := isProven && f.present.written.After(f.rejected.written)
		if !f.rejected.written.IsZero() {
			if !isRepaired {
				rejected = differences(f.rejected.text, f.good.text)
			} else if err := d.root.Remove(RejectedFile); err != nil {
				return err
			}
		}
		if !isProven || f.present.text == f.good.text {
			return nil
		}
		return d.replace(goodFile, f.present.text)
	})
	return rejected, err
}

// differences returns the names of the settings that two files do not have alike.
func differences(a, b string) []string {
	first, second := pg.ParseSettings(a), pg.ParseSettings(b)
	all := maps.Clone(first)
	maps.Copy(all, second)
	maps.DeleteFunc(all, func(name, _ string) bool {
		one, inFirst := first[name]
		other, inSecond := second[name]
		return one == other && inFirst == inSecond
	})
	return slices.Sorted(maps.Keys(all))
}

func (d *dataDir) readSettings(name string) (settingsFile, error) {
	f, err := d.open(name, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return settingsFile{}, nil
	} else if err != nil {
		return settingsFile{}, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSettingsBytes))
	if err != nil {
		return settingsFile{}, err
	}
	if len(text) == maxSettingsBytes {
		return settingsFile{}, fmt.Errorf("%s has more than %d bytes", name, maxSettingsBytes)
	}
	info, err := f.Stat() // after the read, so that the time is not that of an earlier content
	if err != nil {
		return settingsFile{}, err
	}
	return settingsFile{string(text), info.ModTime()}, nil
}

// replace writes a file so that a crash leaves its old content or its new one.
func (d *dataDir) replace(name, text string) error {
	if err := d.put(name+".new", os.O_TRUNC, text); err != nil {
		return err
	}
	if err := d.root.Rename(name+".new", name); err != nil {
		return err
	}
	return d.sync(".")
}
