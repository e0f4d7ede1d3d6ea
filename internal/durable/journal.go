package durable

import (
	"errors"
	"os"
)

// Journal is a file with a whole value, followed by its later changes, so that a change costs only its own size. A crash may tear
// the last change, which its reader must expect. The zero value has nothing written yet. It is not safe for concurrent use.
type Journal struct {
	Path string
	// whole and appended are the sizes of the two parts. whole is 0 while the file's content is not known.
	whole, appended int
}

// NeedsWhole reports whether the next write must be Replace, because no change can follow the file, or its changes have outgrown the value.
func (j *Journal) NeedsWhole() bool { return j.appended >= j.whole }

// HasChanges reports whether anything has been appended since the last Replace.
func (j *Journal) HasChanges() bool { return j.appended > 0 }

// Replace writes a whole value, for its owner alone to read.
func (j *Journal) Replace(value []byte) error {
	j.whole, j.appended = 0, 0
	if err := WriteFile(j.Path, value, 0o600); err != nil {
		return err
	}
	j.whole = len(value)
	return nil
}

// Append adds changes, and returns once they are on the disk.
func (j *Journal) Append(changes []byte) error {
	f, err := os.OpenFile(j.Path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = f.Write(changes)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	j.appended += len(changes)
	if err != nil {
		j.whole = 0
	}
	return err
}

// Remove deletes the file.
func (j *Journal) Remove() error {
	j.whole, j.appended = 0, 0
	return Remove(j.Path)
}
