// Package sockpath reaches Unix sockets whose paths are too long for a socket's address.
package sockpath

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Within calls use with a short path to a file in dir. The path is valid until use returns.
func Within(dir, name string, use func(path string) error) error {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(fd)
	return use(fmt.Sprintf("/proc/self/fd/%d/%s", fd, name))
}
