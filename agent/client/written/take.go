package written

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"syscall"

	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// Source reaches the layers of all nodes, through a server.
type Source interface {
	// Find answers as msg.WrittenFind does.
	Find(ctx context.Context, q msg.WrittenRequest) (*apps.Written, error)
	// Inherit answers as msg.WrittenInherit does.
	Inherit(ctx context.Context, q msg.WrittenRequest) (*apps.Written, error)
	// Fetch hands a layer's archive to store. If that succeeds, the layer's node records the files as taken.
	Fetch(ctx context.Context, q msg.WrittenRequest, store func(io.Reader) (left []string, err error)) error
}

// Target is a directory that gets the files which containers have written to Path.
type Target struct {
	Path, Dir string
	// Except has the paths below Path that it does not get.
	Except []string
	// IsLinked is set if Path is a file that a release has given a volume. With Replaces, the archive's takes the place of the volume's.
	IsLinked, Replaces bool
	// Stage is a directory that no task can reach.
	Stage string
	// Begin is called before files are added, and reports whether Dir is new. Dir then gets the owner and mode that Path had.
	// deleted has the image's files that the container has deleted, relative to Path.
	Begin func(deleted []string) (isNew bool, err error)
}

// Layer returns the target that gives a container its earlier files, with its deletions.
func (c Container) Layer(stage string) Target {
	return Target{Path: "/", Dir: c.Upper(), Stage: stage, Begin: func(deleted []string) (bool, error) {
		return true, errors.Join(markDeleted(stage, deleted), os.MkdirAll(c.Upper(), 0o755))
	}}
}

// IsOlderThan reports whether nothing in the directory has changed since a layer's files at Path.
func (t Target) IsOlderThan(l *apps.Layer) bool {
	own := Survey(t.Dir, "/")
	return len(own) > 0 && own[0].ChangeTime < l.Folders[0].ChangeTime
}

// Store adds the files of an archive that the directory lacks, and returns some of the others.
func (t Target) Store(archive io.Reader) (left []string, err error) {
	defer os.RemoveAll(t.Stage)
	if err := volume.Unpack(archive, t.Stage); err != nil {
		return nil, err
	}
	rest, err := io.ReadAll(archive) // only the end of the stream shows that the archive is whole
	if err != nil {
		return nil, err
	}
	var deleted []string
	if len(rest) > 0 {
		if err := json.Unmarshal(rest, &deleted); err != nil {
			return nil, fmt.Errorf("the list of deleted files: %w", err)
		}
	}
	top, err := os.Lstat(t.Stage)
	if err != nil {
		return nil, err
	}
	isNew, err := t.Begin(deleted)
	if isNew && err == nil {
		owner := top.Sys().(*syscall.Stat_t)
		err = errors.Join(os.Chown(t.Dir, int(owner.Uid), int(owner.Gid)), os.Chmod(t.Dir, top.Mode()))
	}
	if t.Replaces && err == nil {
		err = removeDatabase(t.Dir, path.Base(t.Path))
	}
	if err != nil {
		return nil, err
	}
	left, err = tree.AddMissing(t.Stage, t.Dir)
	return seq.Map(left, func(name string) string { return path.Join(t.Path, name) }), err
}
