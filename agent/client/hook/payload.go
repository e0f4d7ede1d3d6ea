package hook

import (
	"cmp"
	"context"
	"os"
	"path"

	"github.com/steppe-project/steppe/agent/client/allocdir"
)

// payloadMode makes the payload file readable whichever user the task runs as.
const payloadMode = 0o644

// payload writes a dispatched job's payload to the task's file. It is rewritten at every start, so changes that the
// task made to it are undone. os.Root keeps the agent from following the task's symlinks out of the directory.
func payload(_ context.Context, b *Build) error {
	d := b.Task.DispatchPayload
	if d == nil || len(b.Job.Payload) == 0 {
		return nil
	}
	root, err := b.Dir.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	local, err := root.OpenRoot(path.Join(b.Task.Name, allocdir.Local))
	if err != nil {
		return err
	}
	defer local.Close()
	if err := makeReadable(local, path.Dir(path.Clean(d.File))); err != nil {
		return err
	}
	// Remove the old file first, so that a symlink in its place is not followed and the agent owns the new file.
	if err := local.Remove(d.File); err != nil && !os.IsNotExist(err) {
		return err
	}
	f, err := local.OpenFile(d.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, payloadMode)
	if err != nil {
		return err
	}
	_, err = f.Write(b.Job.Payload)
	if err == nil {
		err = f.Chmod(payloadMode) // this overrides the umask
	}
	return cmp.Or(err, f.Close())
}

// makeReadable makes the missing directories of a path, open to every user whatever the umask is.
func makeReadable(root *os.Root, dir string) error {
	if _, err := root.Stat(dir); !os.IsNotExist(err) || dir == "." {
		return err
	}
	if err := makeReadable(root, path.Dir(dir)); err != nil {
		return err
	}
	if err := root.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return root.Chmod(dir, 0o755)
}
