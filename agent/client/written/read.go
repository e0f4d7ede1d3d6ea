package written

import (
	"encoding/json"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// Read writes a directory of a layer as volume.Pack does, or a directory with only a file and its journals. It then calls stored,
// which waits for the receiver. If that returns a request, the files count as taken.
func (s *Store) Read(q *msg.LayersRequest, w io.Writer, stored func() *msg.LayersRequest) error {
	e, err := s.hold(q)
	if err != nil {
		return err
	}
	defer s.release(e)
	s.prune(e)
	top, err := os.OpenRoot(s.filesPath(q.ID))
	if err != nil {
		return err
	}
	defer top.Close()
	dir := path.Clean("/" + q.Path)
	wanted := func(name string) bool { return isChosen(q.Choice, databaseOf(path.Join(dir, name))) }
	if isFile(top, dir) {
		file := path.Base(dir)
		dir, wanted = path.Dir(dir), func(name string) bool { return databaseOf(name) == file }
	}
	root, err := top.OpenRoot("." + dir)
	if err != nil {
		return model.Errorf(model.CodeNotFound, "the files %s have no directory %.200q", q.ID, q.Path)
	}
	defer root.Close()
	if err := volume.Pack(w, root, wanted, "."); err != nil {
		return err
	}
	if q.ForTask {
		deleted, err := deletedIn(root, wanted)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(w).Encode(deleted); err != nil {
			return err
		}
	}
	receipt := stored()
	if receipt == nil {
		return nil
	}
	return s.markTaken(e, q.Path, receipt.Left)
}

// isChosen reports whether a task takes a path, or something below it.
func isChosen(c msg.Choice, name string) bool {
	overlaps := func(dir string) bool { return subpath.Within(name, dir) || subpath.Below(dir, name) }
	return !slices.Contains(c.Except, name) && (len(c.Only) == 0 || slices.ContainsFunc(c.Only, overlaps))
}

// Move hands an anonymous volume to a task on this node, at no cost. to must not exist.
func (s *Store) Move(q *msg.LayersRequest, to string) error {
	e, err := s.hold(q)
	if err != nil {
		return err
	}
	defer s.release(e)
	top, err := os.OpenRoot(s.filesPath(q.ID))
	if err != nil {
		return err
	}
	defer top.Close()
	if !isDir(top, q.Path) { // a link would lead elsewhere once it is moved, and the container would get that mounted
		return model.Errorf(model.CodeNotFound, "the files %s have no directory %.200q", q.ID, q.Path)
	}
	if err := durable.MkdirAll(path.Dir(to), 0o755); err != nil {
		return err
	}
	if err := os.Rename(s.filesPath(q.ID)+q.Path, to); err != nil {
		return err
	}
	if err := durable.SyncDir(path.Dir(to)); err != nil {
		return err
	}
	return s.markTaken(e, q.Path, nil)
}

func (s *Store) markTaken(e *entry, dir string, left []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.Taken, e.Left, e.TakeTime = append(slices.Clip(e.Taken), dir), slices.Concat(e.Left, left), time.Now().UnixNano()
	return s.save(&e.Record)
}

// hold keeps a layer from being removed.
func (s *Store) hold(q *msg.LayersRequest) (*entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.entries, func(e *entry) bool { return e.ID == q.ID && e.Matches(q) })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "the files %.20q are not in the trash", q.ID)
	}
	e := s.entries[i]
	if e.Erased != "" {
		return nil, model.Errorf(model.CodeNotFound, "the files %s were erased, because %s", e.ID, e.Erased)
	}
	e.readers++
	return e, nil
}

func (s *Store) release(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.readers--
}

func isFile(root *os.Root, name string) bool {
	info, err := root.Lstat("." + name)
	return err == nil && info.Mode().IsRegular()
}

func isDir(root *os.Root, name string) bool {
	info, err := root.Lstat("." + name)
	return err == nil && info.IsDir()
}
