// Package datadir guards an agent's data directory.
//
// Contract and invariants:
//
//   - One process at a time holds a directory: a second one is told so.
//   - A directory written by a newer format is refused by an older binary.
//   - The agent's id is made at the first opening and stays. A server's data is of no use
//     under another one: when the file with the id is lost, the lock file has it.
//   - Errors say in words what is wrong and with which path.
//
// Example:
//
//	dir, err := datadir.Open("/var/lib/steppe")
//	defer dir.Close()
//	raftDir, err := dir.Sub("server", "raft")
package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// Format is the version of the data directory's layout that this binary writes, and the newest that it can read. Raise it when
// older binaries must not touch the new layout. A directory of an older format is marked with this version when it is opened,
// before anything else in it is changed.
//
//	1  the first
//	2  a server's log is in segments (server/raft/log), not in one file: an older
//	   binary would not find it, and start with an empty one
const Format = 2

const (
	lockFile   = "agent.lock"
	formatFile = "format"
	idFile     = "agent-id"
	serverData = "server/raft"

	topMode  = 0o711 // tasks that run as other users must traverse it to reach their directories
	dirMode  = 0o700
	fileMode = 0o600
)

// Dir is an open, locked data directory.
type Dir struct {
	path string
	id   string
	lock *os.File
}

// Open creates the directory if needed, locks it, checks its format and reads or
// makes the agent's id.
func Open(path string) (*Dir, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "data directory %q: %w", path, err)
	}
	if err := durable.MkdirAll(abs, topMode); err != nil {
		return nil, explain("create data directory", abs, err)
	}
	d := &Dir{path: abs}
	if err := d.acquire(); err != nil {
		return nil, err
	}
	if err := d.prepare(); err != nil {
		_ = d.Close() // report the first error only
		return nil, err
	}
	return d, nil
}

// Path is the directory, absolute.
func (d *Dir) Path() string { return d.path }

// ID is the agent's id, a UUID.
func (d *Dir) ID() string { return d.id }

// Sub creates a subdirectory and returns its path.
func (d *Dir) Sub(elem ...string) (string, error) {
	p := filepath.Join(append([]string{d.path}, elem...)...)
	if err := durable.MkdirAll(p, dirMode); err != nil {
		return "", explain("create directory", p, err)
	}
	return p, nil
}

// Close releases the directory.
func (d *Dir) Close() error { return d.lock.Close() }

// acquire locks the directory. The kernel releases the lock when the process exits, even after a crash.
func (d *Dir) acquire() error {
	p := filepath.Join(d.path, lockFile)
	f, err := os.OpenFile(p, os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, fileMode)
	if err != nil {
		return explain("write to data directory", d.path, err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		holder, readErr := os.ReadFile(p)
		_ = f.Close() // nothing was written
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return explain("lock data directory", d.path, err)
		}
		who := "another agent"
		if pid, _, _ := strings.Cut(string(holder), "\n"); readErr == nil && pid != "" {
			who = "another agent (process " + pid + ")"
		}
		return model.Errorf(model.CodeConflict, "data directory %s is in use by %s: give each agent its own data_dir", d.path, who)
	}
	d.lock = f
	return nil
}

// prepare checks the format and the agent's id. It then writes the process id, for acquire's error message, and a
// backup of the agent's id to the lock file.
func (d *Dir) prepare() error {
	before, err := d.Read(lockFile)
	if err != nil {
		return err
	}
	if err := d.checkFormat(); err != nil {
		return err
	}
	_, last, _ := strings.Cut(before, "\n")
	if uuid.Validate(last) != nil {
		last = ""
	}
	if d.id, err = d.identify(last); err != nil {
		return err
	}
	if err := d.lock.Truncate(0); err != nil {
		return explain("write to data directory", d.path, err)
	}
	if _, err := d.lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"+d.id+"\n"), 0); err != nil {
		return explain("write to data directory", d.path, err)
	}
	return nil
}

// identify reads the agent's id, or generates one for a new agent. Removing the id file turns a client into a new
// agent. If the file is empty, or is missing on a server, the id is restored from last, the backup in the lock
// file ("" if there is none).
func (d *Dir) identify(last string) (string, error) {
	id, err := d.Read(idFile)
	if err != nil {
		return "", err
	}
	path := filepath.Join(d.path, idFile)
	if id == "" {
		damaged := durable.Exists(path) || durable.Exists(filepath.Join(d.path, serverData))
		id = last
		if !damaged {
			id = uuid.NewString()
		} else if id == "" {
			return "", model.Errorf(model.CodeInvalid, "%s is lost, and the data beside it is of the agent whose id it held: write the id back, "+
				"which steppe server list and steppe node status -verbose of others show; or run steppe reset and join again, which keeps the volumes", path)
		}
		if err := d.Write(idFile, id); err != nil {
			return "", err
		}
	}
	if _, err := uuid.Parse(id); err != nil {
		return "", model.Errorf(model.CodeInvalid, "%s does not hold an agent id: %w", path, err)
	}
	return id, nil
}

func (d *Dir) checkFormat() error {
	text, err := d.Read(formatFile)
	if err != nil {
		return err
	}
	if text == "" {
		return d.Write(formatFile, strconv.Itoa(Format))
	}
	found, err := strconv.Atoi(text)
	switch {
	case err != nil || found < 1:
		return model.Errorf(model.CodeInvalid, "data directory %s: its format file holds %q, not a version", d.path, text)
	case found > Format:
		return model.Errorf(model.CodeInvalid,
			"data directory %s was written by a newer version of steppe (format %d, this binary understands up to %d): "+
				"run that version, or run its steppe reset first, which keeps the volumes",
			d.path, found, Format)
	case found < Format:
		return d.Write(formatFile, strconv.Itoa(Format))
	}
	return nil
}

// Read returns a small file's trimmed text, "" when there is none.
func (d *Dir) Read(name string) (string, error) {
	p := filepath.Join(d.path, name)
	b, err := os.ReadFile(p)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", explain("read", p, err)
	}
	return strings.TrimSpace(string(b)), nil
}

// Write atomically replaces a small file, readable only by its owner. A crash leaves either the old or the new
// contents.
func (d *Dir) Write(name, text string) error {
	p := filepath.Join(d.path, name)
	if err := durable.WriteFile(p, []byte(text+"\n"), fileMode); err != nil {
		return explain("write", p, err)
	}
	return nil
}

// explain adds the path and a hint for the user to a file system error.
func explain(what, path string, err error) error {
	hint := ""
	switch {
	case errors.Is(err, os.ErrPermission):
		hint = fmt.Sprintf(": user %d has no permission; change its owner or give another data_dir", os.Getuid())
	case errors.Is(err, syscall.ENOSPC):
		hint = ": the disk is full"
	case errors.Is(err, syscall.EROFS):
		hint = ": the file system is read-only"
	case errors.Is(err, syscall.ENOTDIR):
		hint = ": a part of the path is a file"
	}
	return model.Errorf(model.CodeInvalid, "cannot %s %s%s: %w", what, path, hint, err)
}
