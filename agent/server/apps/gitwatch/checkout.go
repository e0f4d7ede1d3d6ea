package gitwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// The leader fetches these commits itself, because a task with the rights to apply them would give those to whoever controls its
// node, or may enter it.
const (
	parallelFetches = 2
	maxCommitFiles  = 50_000
	maxCommitBytes  = 128 << 20
	fetchTime       = 2 * time.Minute
)

// checkout has the files of a watch's directory in one commit, by their paths from the top of the repository.
type checkout struct {
	git.Commit
	files []api.UploadedFile
}

// passing is the failure of an attempt that may succeed later.
type passing struct{ error }

func (h *Handlers) fetch(ctx context.Context, s *repos.Source) (out *checkout, err error) {
	login, err := h.open(ctx, s)
	if err != nil {
		return nil, passing{err}
	}
	remote, err := h.remoteOf(s, login)
	if err != nil {
		return nil, err
	}
	release, err := h.fetches.Acquire(ctx, s.Namespace)
	if err != nil {
		return nil, err
	}
	defer release()
	dir, err := os.MkdirTemp("", "steppe-commit-")
	if err != nil {
		return nil, passing{err}
	}
	defer os.RemoveAll(dir)
	defer func() {
		if cause := recover(); cause != nil { // any team chooses its server
			out, err = nil, fmt.Errorf("%s has sent what cannot be read: %v", s.Repository, cause)
		}
	}()
	out = &checkout{}
	out.Commit, err = remote.Fetch(ctx, git.Checkout{
		Branch: s.Main.Name, Into: dir, Needed: s.Dir, MaxFiles: maxCommitFiles, MaxBytes: maxCommitBytes, Timeout: fetchTime, Say: func(string) {},
	})
	switch {
	case model.CodeOf(err) == model.CodeInvalid:
		return nil, fmt.Errorf("%s: %w", s.Repository, err)
	case err != nil:
		return nil, passing{fmt.Errorf("%s: %w", s.Repository, err)}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, passing{err}
	}
	defer root.Close()
	if info, err := root.Stat(cmp.Or(s.Dir, ".")); err != nil || !info.IsDir() {
		return out, errors.New("the commit has no directory " + s.Dir + ": correct -path")
	}
	out.files, err = upload.Collect(root.FS(), cmp.Or(s.Dir, "."))
	return out, err
}
