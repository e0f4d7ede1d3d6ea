package artifact

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/retry"
)

const (
	self       = "/proc/self/exe"
	mainArg    = "__artifact"
	confineArg = "confine"
	// tries is the number of download attempts per task start. After that the task's restart policy applies.
	tries = 3
	// The fetcher process saves the raw file as download, and unpacks it into the directory tree.
	download = "download"
	tree     = "tree"
)

// Main turns this process into the fetcher if it was started as one. Call it first in main.
func Main(args []string) (handled bool) {
	if len(args) < 2 || args[1] != mainArg {
		return false
	}
	var out response
	var err error
	if len(args) > 2 {
		runtime.LockOSThread() // Landlock restricts only the calling thread, and any program that it executes
		if err = confine(); err == nil {
			err = unix.Exec(self, args[:2], os.Environ())
		}
		err = fmt.Errorf("cannot confine the download: %w; use Linux 5.13 or later with Landlock, "+
			"or set client { artifact { disable_filesystem_isolation = true } }", err)
	} else {
		out.Path, err = serve()
	}
	if err != nil {
		out.Error, out.Permanent = err.Error(), !retry.Transient(err)
	}
	_ = json.NewEncoder(os.Stdout).Encode(out) // the agent treats a missing response as an error
	return true
}

// confine restricts the calling thread's writes to its working directory tree and /dev/null.
func confine() error {
	abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return errno
	}
	writes := uint64(unix.LANDLOCK_ACCESS_FS_WRITE_FILE | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
		unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG | unix.LANDLOCK_ACCESS_FS_MAKE_SYM)
	if abi >= 2 {
		writes |= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if abi >= 3 {
		writes |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	const special = unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK |
		unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_SOCK
	handled := unix.LandlockRulesetAttr{Handled_access_fs: writes | special}
	rules, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&handled)), unsafe.Sizeof(handled), 0)
	if errno != 0 {
		return errno
	}
	for name, access := range map[string]uint64{".": writes, os.DevNull: unix.LANDLOCK_ACCESS_FS_WRITE_FILE} {
		fd, err := unix.Open(name, unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		rule := unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: int32(fd)}
		if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, rules, unix.LANDLOCK_RULE_PATH_BENEATH,
			uintptr(unsafe.Pointer(&rule)), 0, 0, 0); errno != 0 {
			return errno
		}
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, rules, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// serve fetches into the working directory, and returns the result's path.
func serve() (string, error) {
	var o request
	if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
		return "", err
	}
	s, err := parse(o)
	if err != nil {
		return "", err
	}
	unix.Umask(0o022)
	err = retry.Policy{First: 500 * time.Millisecond, Max: time.Second, Attempts: tries}.Do(context.Background(), func() error {
		if err := os.RemoveAll(tree); err != nil {
			return err
		}
		if err := os.Mkdir(tree, 0o755); err != nil {
			return err
		}
		return s.fetch()
	})
	if err != nil {
		return "", err
	}
	return s.result()
}

// result returns the path of the requested subdirectory or file within the tree directory.
func (s *source) result() (string, error) {
	found := tree
	if s.subdir != "" {
		matches, err := filepath.Glob(path.Join(tree, s.subdir))
		if err != nil || len(matches) != 1 {
			return "", fmt.Errorf("%d paths in the artifact match %q, but exactly one must", len(matches), s.subdir)
		}
		found = matches[0]
	}
	if entries, err := os.ReadDir(found); err == nil && s.Artifact.GetterMode == "file" {
		if len(entries) != 1 || !entries[0].Type().IsRegular() {
			return "", errors.New(`mode = "file", but it is not one file: write mode = "dir", or options { archive = false }`)
		}
		found = path.Join(found, entries[0].Name())
	}
	return found, nil
}
