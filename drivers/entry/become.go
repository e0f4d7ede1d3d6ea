package entry

import (
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"
)

// Become changes the user for a command in a running container, after Recall has loaded the container's saved settings. The new
// user is looked up in the current files of the container that process pid runs in. The groups from group_add, and a HOME set
// by the image, are kept.
func (s *Spec) Become(user string, pid int) error {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("the container's files: %w", err)
	}
	defer unix.Close(root)
	for _, path := range []string{"/etc/passwd", "/etc/group"} {
		if !isRegularOrAbsent(root, path) {
			return fmt.Errorf("the container's %s is not a regular file", path)
		}
	}
	was, next := &Spec{Config: &configs.Config{}}, &Spec{Config: &configs.Config{}}
	if err := was.become(&Image{User: strconv.Itoa(s.UID)}, root); err != nil {
		return err
	}
	next.Env = slices.DeleteFunc(s.Env, func(kv string) bool { return slices.Contains(was.Env, kv) })
	if err := next.become(&Image{User: user}, root); err != nil {
		return err
	}
	added := slices.DeleteFunc(s.Groups, func(gid int) bool { return slices.Contains(was.Groups, gid) })
	s.UID = next.UID
	s.GID = next.GID
	s.Groups = append(next.Groups, added...)
	s.Env = next.Env
	return nil
}

// isRegularOrAbsent reports whether path is a regular file or missing. The check keeps the driver from reading a
// pipe or device that the container has put there.
func isRegularOrAbsent(root int, path string) bool {
	f, err := openInRoot(root, path, unix.O_PATH)
	if err != nil {
		return os.IsNotExist(err)
	}
	defer f.Close()
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}
