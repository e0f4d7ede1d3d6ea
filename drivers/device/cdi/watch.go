package cdi

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/steppe-project/steppe/internal/subpath"
)

const (
	// settleTime lets a program finish writing a file before it is read.
	settleTime = 100 * time.Millisecond
	// recheckTime is the interval of health checks, since device files and libraries come and go unannounced.
	recheckTime = 30 * time.Second
)

// Watch calls report at once, and again whenever files or their devices may have changed, until ctx ends. While there are no
// CDI files it relies on inotify and does not poll, unless inotify is unavailable.
func Watch(ctx context.Context, dirs []string, report func(*Catalog)) {
	if len(dirs) == 0 {
		report(Read(nil))
		return
	}
	w := &watcher{}
	defer w.close()
	for {
		watching := w.arm(dirs) // before reading, so that no change is missed
		catalog := Read(dirs)
		report(catalog)
		var due <-chan time.Time
		if catalog.files > 0 || !watching {
			due = time.After(recheckTime)
		}
		if !w.wait(ctx, due) {
			return
		}
	}
}

// watcher follows directories that need not exist yet.
type watcher struct {
	notices *fsnotify.Watcher // nil if no inotify instance is available
	dirs    []string
}

func (w *watcher) close() {
	if w.notices != nil {
		_ = w.notices.Close() // nothing is lost if it fails
	}
}

// arm watches each directory or, if it is missing, its nearest existing ancestor. It reports whether that worked.
func (w *watcher) arm(dirs []string) bool {
	if w.notices == nil {
		notices, err := fsnotify.NewWatcher()
		if err != nil {
			return false
		}
		w.notices = notices
	}
	for _, old := range w.notices.WatchList() {
		_ = w.notices.Remove(old) // it fails for a directory that is gone
	}
	w.dirs = nil
	complete := true
	for _, dir := range dirs {
		existing, missing := nearest(dir)
		w.dirs = append(w.dirs, filepath.Join(existing, missing))
		err := w.notices.Add(existing)
		if now, _ := nearest(dir); now != existing { // it was created or removed meanwhile
			return w.arm(dirs)
		}
		complete = complete && err == nil
	}
	return complete
}

// nearest splits a path into the part that exists, with its links resolved, and the rest.
func nearest(path string) (existing, missing string) {
	resolved, err := filepath.EvalSymlinks(path)
	if err == nil || path == filepath.Dir(path) {
		return resolved, ""
	}
	existing, missing = nearest(filepath.Dir(path))
	return existing, filepath.Join(missing, filepath.Base(path))
}

// wait returns true when the files should be read again, and false when ctx has ended.
func (w *watcher) wait(ctx context.Context, due <-chan time.Time) bool {
	var events <-chan fsnotify.Event
	var failures <-chan error
	if w.notices != nil {
		events, failures = w.notices.Events, w.notices.Errors
	}
	var settled <-chan time.Time
	for {
		select {
		case e := <-events:
			if settled == nil && w.concerns(filepath.Clean(e.Name)) {
				settled = time.After(settleTime)
			}
		case <-failures: // events were lost
			settled = time.After(settleTime)
		case <-settled:
			return true
		case <-due:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// concerns reports whether a path is inside a watched directory, or is an ancestor of one.
func (w *watcher) concerns(path string) bool {
	return slices.ContainsFunc(w.dirs, func(dir string) bool { return subpath.Within(path, dir) || subpath.Within(dir, path) })
}
