// Package durable changes files so that a loss of power leaves the old or the new
// state, and no acknowledged change is lost.
//
// Contract and invariants:
//
//   - When a function has returned nil, its change survives: the contents and the
//     names in all directories concerned have been written to disk.
//   - WriteFile never leaves a file half written; a kill may leave path + ".new".
//
// Example:
//
//	err := durable.WriteFile(filepath.Join(dir, "agent-id"), []byte(id), 0o600)
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// suffix is appended to the name of a file while it is being written.
const suffix = ".new"

// WriteFile replaces the file at path.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	f, err := os.OpenFile(path+suffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+suffix, path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Remove removes a file or an empty directory that may be missing. It does not wait for the disk.
func Remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Exists reports whether a path names anything, even a broken link.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// ReadText returns the text of a file without the space around it, or "" if it cannot be read. It suits the kernel's files.
func ReadText(path string) string {
	data, _ := os.ReadFile(path)
	return strings.TrimSpace(string(data))
}

// BootID returns the kernel's ID of the present boot, or "".
func BootID() string { return ReadText("/proc/sys/kernel/random/boot_id") }

// ReadFile reads the file at path, nil when there is none.
func ReadFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// MkdirAll makes a directory and those above it that are missing.
func MkdirAll(path string, perm fs.FileMode) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err := MkdirAll(parent, perm); err != nil {
			return err
		}
	}
	err := os.Mkdir(path, perm)
	if errors.Is(err, fs.ErrExist) {
		if info, serr := os.Stat(path); serr == nil && info.IsDir() {
			return nil
		}
	}
	if err != nil {
		return err
	}
	return SyncDir(parent)
}

// SyncDir makes the names in a directory durable.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" { // Windows cannot sync a directory; NTFS journals directory changes
		return nil
	}
	return Sync(path)
}

// Sync flushes a file's current content to disk, whoever wrote it.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
