package tree

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// pathAt returns a path for system calls that take no directory descriptor. Only its last element can be a symlink made by a task.
func pathAt(dir int, name string) string {
	if dir == unix.AT_FDCWD {
		return name
	}
	return "/proc/self/fd/" + strconv.Itoa(dir) + "/" + name
}

// sized calls get with a buffer that is large enough for its result.
func sized(get func([]byte) (int, error)) ([]byte, error) {
	for {
		size, err := get(nil)
		if err != nil || size == 0 {
			return nil, err
		}
		buf := make([]byte, size)
		size, err = get(buf)
		if err == nil {
			return buf[:size], nil
		}
		if !errors.Is(err, unix.ERANGE) { // ERANGE means that the value has just grown, so retry
			return nil, err
		}
	}
}

// xattrNames lists a file's attributes. It leaves out the SELinux label, which each machine's policy assigns.
func xattrNames(path string) ([]string, error) {
	list, err := sized(func(buf []byte) (int, error) { return unix.Llistxattr(path, buf) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	if len(list) == 0 {
		return nil, err
	}
	names := strings.Split(string(list[:len(list)-1]), "\x00")
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "security.selinux" }), nil
}

func readXattrs(path string) ([]Xattr, error) {
	names, err := xattrNames(path)
	if err != nil {
		return nil, err
	}
	var out []Xattr
	for _, name := range names {
		value, err := sized(func(buf []byte) (int, error) { return unix.Lgetxattr(path, name, buf) })
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err != nil {
			return nil, err
		}
		out = append(out, Xattr{name, value})
	}
	return out, nil
}

// writeXattrs gives a file the attributes of e, and no others.
func (r *Root) writeXattrs(path string, e *Entry) (err error) {
	var present []string
	if !r.Fresh {
		present, err = xattrNames(path)
	}
	if err != nil {
		return err
	}
	for _, name := range present {
		if slices.ContainsFunc(e.Xattrs, func(x Xattr) bool { return x.Name == name }) {
			continue
		}
		if err := unix.Lremovexattr(path, name); err != nil && !refused(err) && !errors.Is(err, unix.ENODATA) {
			return err
		}
	}
	for _, x := range e.Xattrs {
		err := unix.Lsetxattr(path, x.Name, x.Value, 0)
		required := r.Strict && x.Name == "security.capability" && !errors.Is(err, unix.ENOTSUP)
		if refused(err) && !required {
			r.warn("the extended attribute %q cannot be set here: %v", x.Name, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// refused reports whether an error means that the user lacks permission, or that the file system does not support the operation.
func refused(err error) bool {
	return errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOTSUP) ||
		errors.Is(err, unix.EINVAL) || errors.Is(err, unix.E2BIG) || errors.Is(err, unix.ERANGE)
}
