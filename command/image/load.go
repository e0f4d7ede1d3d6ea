package image

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Load is "image load".
var Load = &base.Command{
	Name: "image load", Synopsis: "Add the images of an archive to the cluster", Args: "FILE|-", MinArgs: 1, MaxArgs: 1,
	Long: "Copies an image archive from docker save, podman save or buildah push to the nodes. Give a tar file, which may be compressed, " +
		"or - for standard input. The command prints the names that tasks can use in their image setting.\n" +
		"The cluster keeps the images until you remove them: two nodes hold each, other nodes fetch it when they need it, and backups include it.",
	Example: "docker save web:dev | steppe image load -\nsteppe image load -node worker-3 web.tar.gz",
	New:     func() base.Runner { return &load{} },
}

type load struct{ target }

// loadedAtOnce bounds the nodes that an archive is sent to at a time.
const loadedAtOnce = 3

func (l *load) Run(ctx context.Context, o *base.IO, args []string) error {
	archive, drop, err := open(o, args[0])
	if err != nil {
		return err
	}
	defer drop()
	size, err := archive.Stat()
	if err != nil {
		return err
	}
	nodes, err := l.nodes(ctx, o)
	if err != nil {
		return err
	}
	b := newBoard(o, nodes)
	var mu sync.Mutex
	var names, digests []string
	failed := each(ctx, nodes, loadedAtOnce, func(n *node) error {
		in := &counted{in: io.NewSectionReader(archive, 0, size.Size()), told: func(done int64) { b.progress(n, done, size.Size()) }}
		list, err := o.Client.Images().Load(ctx, n.id, in)
		if err != nil {
			b.end(n, "failed", base.Red)
			return err
		}
		mu.Lock()
		for _, i := range list {
			digests = append(digests, i.Digest)
			if len(i.Names) == 0 {
				names = append(names, i.Digest)
			}
			names = append(names, i.Names...)
		}
		mu.Unlock()
		b.end(n, "loaded", base.Green)
		return nil
	})
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		o.Print("%s", base.Clean(name))
	}
	if len(digests) > 0 {
		warnUnlessHeld(o, loaded(ctx, o), slices.Compact(slices.Sorted(slices.Values(digests))))
	}
	return failed
}

func warnUnlessHeld(o *base.IO, held []*images.Status, digests []string) {
	for _, digest := range digests {
		switch i := called(held, digest); {
		case i == nil || len(i.Names) == 0:
			o.Say("Warning: only these nodes have %.*s, and backups do not include it. Load it again when the cluster has a leader and is fully upgraded.",
				shortDigest, digest)
		case i.Problem != "":
			o.Say("Warning: %s", base.Clean(i.Problem))
		}
	}
}

// open opens the archive. Standard input is spooled to a file, because it must be sent to each node.
func open(o *base.IO, path string) (f *os.File, drop func(), err error) {
	if path != "-" {
		f, err := os.Open(filepath.Clean(path))
		if err != nil {
			return nil, nil, model.Errorf(model.CodeInvalid, "%w", err)
		}
		if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
			_ = f.Close() // it was not even read
			return nil, nil, errors.Join(err,
				model.Errorf(model.CodeInvalid, "%s is not a regular file: give an archive from docker save, or - for standard input", path))
		}
		return f, func() { _ = f.Close() }, nil // read-only, so no data can be lost
	}
	if f, err = os.CreateTemp("", "steppe-image-"); err != nil {
		return nil, nil, err
	}
	drop = func() { _ = f.Close() } // the file is unlinked, so closing it frees it
	if err = os.Remove(f.Name()); err == nil {
		_, err = io.Copy(f, o.In)
	}
	if err != nil {
		drop()
		return nil, nil, model.Errorf(model.CodeInvalid, "reading standard input: %w", err)
	}
	return f, drop, nil
}

// counted is a reader that reports its progress.
type counted struct {
	in   io.Reader
	done int64
	told func(done int64)
}

// Read implements io.Reader.
func (c *counted) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	c.done += int64(n)
	c.told(c.done)
	return n, err
}
