package entry

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// PinIPCNamespace creates an IPC namespace and keeps it alive by mounting it at path. It does nothing if one is
// already mounted there.
func PinIPCNamespace(path string) error {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) == nil && fs.Type == unix.NSFS_MAGIC {
		return nil
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return thread.Disposable(func() error {
		if err := unix.Unshare(unix.CLONE_NEWIPC); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		return os.NewSyscallError("mount", unix.Mount("/proc/thread-self/ns/ipc", path, "", unix.MS_BIND, ""))
	})
}
