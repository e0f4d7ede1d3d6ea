package logship

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"path"
	"strings"
	"time"
)

const (
	// podFileBytes is the size at which a container's file is rotated. One older file is kept, for a collector that lags behind.
	podFileBytes = 10 << 20
	// maxNamePart keeps the name of a file within 255 bytes.
	maxNamePart = 120
)

// podFiles is a sink that writes logs as a kubelet's runtime does, for collectors such as Fluent Bit:
//
//	pods/NAMESPACE_POD_UID/CONTAINER/0.log
//	containers/POD_NAMESPACE_CONTAINER-ID.log, a link to that file
//
// A collector mounts the directory and may write to it, so no link is followed out of it.
type podFiles struct {
	dir string
	// mark names an empty file in each directory of this node's pods. Those of a kubelet or of another agent are left alone.
	mark string
}

func newPodFiles(dir, nodeID string) *podFiles { return &podFiles{dir, ".steppe-" + nodeID} }

func (t Task) podDir() string {
	return fmt.Sprintf("pods/%.*s_%s", maxNamePart, t.Namespace+"_"+t.Pod, t.PodUID)
}

func (t Task) podFile() string { return path.Join(t.podDir(), t.Container, "0.log") }

func (t Task) podLink() string {
	return fmt.Sprintf("containers/%.*s_%s-%x.log", maxNamePart, t.Pod+"_"+t.Namespace, t.Container, sha256.Sum256([]byte(t.PodUID+"/"+t.Container)))
}

func (f *podFiles) close() {}

func (f *podFiles) send(_ context.Context, batch []chunk) (receipt, error) {
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return receipt{}, err
	}
	defer root.Close()
	for i, c := range batch {
		if err := f.write(root, c); err != nil {
			// The shipper repeats the whole batch, which would fill the other files with copies for as long as the error lasts.
			for _, written := range batch[:i] {
				_ = takeBack(root, written) // then its lines appear twice
			}
			return receipt{}, withoutPath(err)
		}
	}
	return receipt{batches: 1}, nil
}

// withoutPath drops the name of the pod, because whoever reads the node's status may have no access to its namespace.
func withoutPath(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// records returns a chunk in the format of the Container Runtime Interface, where P marks a part of a longer line.
func (c chunk) records() (out []byte) {
	for _, line := range c.lines {
		tag := 'F'
		if line.Partial {
			tag = 'P'
		}
		out = time.Unix(0, line.Time).UTC().AppendFormat(out, "2006-01-02T15:04:05.000000000Z")
		out = fmt.Appendf(out, " %s %c %s\n", c.labels["stream"], tag, line.Text)
	}
	return out
}

func (f *podFiles) write(root *os.Root, c chunk) error {
	name, size := c.task.podFile(), int64(0)
	info, err := root.Lstat(name)
	switch {
	case err != nil:
		err = f.prepare(root, c.task)
	case !info.Mode().IsRegular():
		err = root.RemoveAll(name)
	case info.Size() >= podFileBytes:
		err = root.Rename(name, name+".1")
	default:
		size = info.Size()
	}
	if err != nil {
		return err
	}
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	if _, err = file.Write(c.records()); err != nil {
		_ = file.Truncate(size) // a full disk leaves half a record
	}
	return errors.Join(err, file.Close())
}

func takeBack(root *os.Root, c chunk) error {
	file, err := root.OpenFile(c.task.podFile(), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	return file.Truncate(max(0, info.Size()-int64(len(c.records()))))
}

// prepare makes the directory of a container's file, and the link to it.
func (f *podFiles) prepare(root *os.Root, t Task) error {
	for _, dir := range []string{path.Dir(t.podFile()), "containers"} {
		if err := root.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := root.WriteFile(path.Join(t.podDir(), f.mark), nil, 0o600); err != nil {
		return err
	}
	if err := root.Symlink("../"+t.podFile(), t.podLink()); !errors.Is(err, iofs.ErrExist) {
		return err
	}
	return nil
}

// sweep removes the files of this node's pods, except those of the given tasks.
func (f *podFiles) sweep(tasks []Task) error {
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	marks, _ := iofs.Glob(root.FS(), "pods/*/"+f.mark) // the pattern is valid
	gone := map[string]bool{}
	for _, mark := range marks {
		gone[path.Dir(mark)] = true
	}
	for _, t := range tasks {
		delete(gone, t.podDir())
	}
	var errs []error
	links, _ := iofs.Glob(root.FS(), "containers/*.log")
	for _, link := range links {
		if target, _ := root.Readlink(link); gone[path.Dir(path.Dir(strings.TrimPrefix(target, "../")))] {
			errs = append(errs, root.Remove(link))
		}
	}
	for dir := range gone {
		errs = append(errs, root.RemoveAll(dir))
	}
	return errors.Join(errs...)
}

// RemovePodFiles removes all that a node's shipper has written to Config.PodDir.
func RemovePodFiles(dir, nodeID string) error { return newPodFiles(dir, nodeID).sweep(nil) }
