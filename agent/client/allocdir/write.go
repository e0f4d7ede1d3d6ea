package allocdir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"
)

// WriteSecret replaces a file below a task's secrets/ or local/, readable by whoever may
// enter secrets/. Links that the task made do not lead out of that directory.
func (d *Dir) WriteSecret(task, name string, data []byte) error {
	all, err := d.Open()
	if err != nil {
		return err
	}
	defer all.Close()
	secrets, err := all.Lstat(path.Join(task, Secrets))
	if err != nil {
		return err
	}
	top, name, _ := strings.Cut(name, "/")
	root, err := all.OpenRoot(path.Join(task, top))
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	next := name + "." + rand.Text()
	f, err := root.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	owner := secrets.Sys().(*syscall.Stat_t)
	if err = errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(secrets.Mode()&0o644), f.Close()); err == nil {
		err = root.Rename(next, name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(next))
	}
	return nil
}

// Writable tells why a job may not have a file put at a clean path of its allocation's directory.
func Writable(task, name string) error {
	below := func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }
	switch {
	case !below(task) && !below(Shared):
		return fmt.Errorf("%q leads out of the task's directory", name)
	case below(path.Join(task, Private)), below(path.Join(Shared, Logs)):
		return fmt.Errorf("%q belongs to the agent: choose a destination below local/", name)
	}
	return nil
}
