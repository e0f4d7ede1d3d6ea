package upload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/steppe-project/steppe/api"
)

// nobody is the user and group ID that the process drops privileges to.
const nobody = 65534

// Attributes returns the process attributes that allow the upload helper to call chroot: a new user namespace, or nil when running as root.
func Attributes() *syscall.SysProcAttr {
	if os.Geteuid() == 0 {
		return nil
	}
	return &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}
}

// Confine makes the working directory the process's root, writes the files into dir there, and enters dir.
func Confine(dir string, files []api.UploadedFile) error {
	if err := syscall.Chroot("."); err != nil {
		return Unconfined(err)
	}
	syscall.Umask(0o022)
	if err := errors.Join(os.Chmod("/", 0o755), os.Chmod("/"+Socket, 0o666), os.MkdirAll(dir, 0o755), os.Chdir(dir)); err != nil {
		return err
	}
	for _, f := range files {
		mode := os.FileMode(0o644)
		if f.Executable {
			mode = 0o755
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(f.Name), 0o755), os.WriteFile(f.Name, append(f.Base64, f.Content...), mode)); err != nil {
			return fmt.Errorf("the agent has no room for the uploaded files: %w", err)
		}
	}
	// Dropping privileges is a second line of defence. It fails in a user namespace, where there is no other user, but the
	// process then has no rights outside anyway.
	_ = syscall.Setgroups(nil)
	_ = syscall.Setgid(nobody)
	_ = syscall.Setuid(nobody)
	return nil
}

// Unconfined is the error for a process that cannot be isolated from the machine's files.
func Unconfined(cause error) error {
	return fmt.Errorf("this agent reads no uploaded files, because it cannot keep them apart from its own (%w): "+
		"run it as root, allow its user to make user namespaces, or use steppe apply", cause)
}
