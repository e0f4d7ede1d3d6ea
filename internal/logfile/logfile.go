// Package logfile appends entries to a file, and rotates the file by size or age.
// The agent's log and the audit log use it. The logs of tasks are written by their shims.
package logfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// File is a log file. It is not safe for concurrent use.
type File struct {
	Path string
	// Mode and DirMode are the permissions of the files and directories that it creates.
	Mode, DirMode fs.FileMode
	// MaxBytes and MaxAge are the size and age at which the file is rotated. Zero means no limit.
	MaxBytes int64
	MaxAge   time.Duration
	// MaxFiles is how many rotated files are kept. Zero keeps all; with Numbered it turns rotation off.
	MaxFiles int
	// Numbered names rotated files Path.1 (the newest) to Path.<MaxFiles>, instead of name-<time>.ext.
	Numbered bool
	// RotateLink also rotates a Path that is a symbolic link to a regular file, by renaming the link.
	// Devices and pipes are never rotated.
	RotateLink bool
	// Begun is the time from which MaxAge counts. Each rotation resets it.
	Begun time.Time

	file *os.File
}

// Open opens Path, or opens it again after another program has moved the file.
// If it fails, the file that was open stays in use.
func (f *File) Open() error {
	if err := os.MkdirAll(filepath.Dir(f.Path), f.DirMode); err != nil {
		return err
	}
	file, err := os.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, f.Mode)
	if err != nil {
		return err
	}
	_ = f.Close() // ignore the error: no buffered data can be lost
	f.file = file
	return nil
}

// Append writes an entry, and opens or rotates the file first if necessary.
// If the rotation fails, the entry goes to the old file.
func (f *File) Append(entry []byte, now time.Time) error {
	if f.file == nil || f.wasReplaced() {
		if err := f.Open(); err != nil {
			return err
		}
	}
	rotateErr := f.rotateIfDue(len(entry), now)
	_, err := f.file.Write(entry)
	return errors.Join(rotateErr, err)
}

// wasReplaced reports whether Path is another file than the open one, as it is after an editor has saved it.
func (f *File) wasReplaced() bool {
	atPath, err := os.Stat(f.Path)
	if err != nil {
		return false
	}
	open, err := f.file.Stat()
	return err == nil && !os.SameFile(open, atPath)
}

// Close closes the file if it is open.
func (f *File) Close() error {
	if f.file == nil {
		return nil
	}
	return f.file.Close()
}

// rotateIfDue rotates the file if it is too large or too old. It reads the size from the file system each time, because other
// programs may truncate or move the file.
func (f *File) rotateIfDue(more int, now time.Time) error {
	if f.MaxBytes == 0 && f.MaxAge == 0 {
		return nil
	}
	stat := os.Lstat
	if f.RotateLink {
		stat = os.Stat
	}
	info, err := stat(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		f.Begun = now
		return f.Open()
	}
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil
	}
	full := f.MaxBytes > 0 && info.Size()+int64(more) > f.MaxBytes
	old := f.MaxAge > 0 && now.Sub(f.Begun) >= f.MaxAge
	switch {
	case !full && !old:
		return nil
	case f.Numbered:
		err = f.renameNumbered()
	default:
		err = f.renameDated(now)
	}
	if err == nil {
		f.Begun = now
	}
	return errors.Join(err, f.Open())
}

func (f *File) renameNumbered() error {
	for i := f.MaxFiles; i > 0; i-- {
		from := f.Path
		if i > 1 {
			from = fmt.Sprintf("%s.%d", f.Path, i-1)
		}
		if err := os.Rename(from, fmt.Sprintf("%s.%d", f.Path, i)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// renameDated rotates the file by adding the time to its name, and removes the oldest rotated files. Other files in the
// directory are left alone.
func (f *File) renameDated(now time.Time) error {
	dir, name := filepath.Split(f.Path)
	ext := filepath.Ext(name)
	stem := strings.TrimSuffix(name, ext)
	if err := os.Rename(f.Path, fmt.Sprintf("%s%s-%019d%s", dir, stem, now.UnixNano(), ext)); err != nil || f.MaxFiles == 0 {
		return err
	}
	own := regexp.MustCompile("^" + regexp.QuoteMeta(stem) + `-\d{19}` + regexp.QuoteMeta(ext) + "$")
	rotated, err := os.ReadDir(filepath.Dir(f.Path))
	rotated = slices.DeleteFunc(rotated, func(e os.DirEntry) bool { return !own.MatchString(e.Name()) })
	for _, e := range rotated[:max(0, len(rotated)-f.MaxFiles)] {
		err = errors.Join(err, os.Remove(dir+e.Name()))
	}
	return err
}
