package exec

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
)

// defaultChroot maps the host paths that a task sees by default to their paths in the chroot.
var defaultChroot = map[string]string{
	"/bin": "/bin", "/etc": "/etc", "/lib": "/lib", "/lib32": "/lib32", "/lib64": "/lib64", "/sbin": "/sbin",
	"/usr": "/usr", "/run/resolvconf": "/run/resolvconf", "/run/systemd/resolve": "/run/systemd/resolve",
}

// hiddenEtc lists the host's secret files, which the default chroot masks. They are not masked if the agent's configuration
// sets its own chroot_env.
var hiddenEtc = []string{
	"/etc/shadow", "/etc/shadow-", "/etc/gshadow", "/etc/gshadow-", "/etc/sudoers", "/etc/sudoers.d", "/etc/ssh",
	"/etc/ssl/private", "/etc/krb5.keytab", "/etc/nomad.d", "/etc/steppe", "/etc/steppe.d", "/etc/kubernetes",
}

// privateDir is the subdirectory of the task's directory that only the agent may use. It is masked in the
// container.
const privateDir = "/private"

func checkChroot(m map[string]string) error {
	for from, to := range m {
		if !filepath.IsAbs(from) || !filepath.IsAbs(to) || filepath.Clean(to) == "/" {
			return fmt.Errorf("chroot_env: %q = %q must be absolute paths, and not to the root itself", from, to)
		}
	}
	return nil
}

// chrootMounts returns the mounts of host directories into root. Where the host has a symbolic link, as /bin often
// is, the task gets the same link. Paths that do not exist are skipped, and returned in missing if chroot_env
// named them.
func chrootMounts(root string, chroot map[string]string) (mounts []*configs.Mount, missing []string, err error) {
	own := chroot == nil
	if own {
		chroot = defaultChroot
	}
	dir, err := os.OpenRoot(root)
	if err != nil {
		return nil, nil, fmt.Errorf("the task's directory: %w", err)
	}
	defer dir.Close()
	for _, from := range seq.SortedKeys(chroot) {
		to := filepath.Clean(chroot[from])
		info, err := os.Lstat(from)
		if errors.Is(err, fs.ErrNotExist) {
			if !own {
				missing = append(missing, from)
			}
			continue
		}
		if err != nil {
			return nil, nil, fmt.Errorf("chroot_env: %w", err)
		}
		if info.Mode()&fs.ModeSymlink != 0 && filepath.Clean(from) == to && linkedInside(from, chroot) {
			if err := copyLink(dir, from, to); err != nil {
				return nil, nil, fmt.Errorf("chroot_env: link %s: %w", to, err)
			}
			continue
		}
		mounts = append(mounts, oci.Bind(from, to, true))
	}
	// Parents first, so that /usr does not cover /usr/local.
	slices.SortStableFunc(mounts, func(a, b *configs.Mount) int { return strings.Compare(a.Destination, b.Destination) })
	return mounts, missing, nil
}

// linkedInside reports whether the target of a link is itself in the chroot.
func linkedInside(link string, chroot map[string]string) bool {
	target, err := filepath.EvalSymlinks(link)
	if err != nil {
		return false
	}
	for from, to := range chroot {
		if from == to && from != link && subpath.Within(target, from) {
			return true
		}
	}
	return false
}

// copyLink recreates a host symbolic link in the task's directory. An identical link from an earlier run is kept,
// and an empty directory is replaced.
func copyLink(dir *os.Root, from, to string) error {
	target, err := os.Readlink(from)
	if err != nil {
		return err
	}
	name := strings.TrimPrefix(to, "/")
	if have, err := dir.Readlink(name); err == nil && have == target {
		return nil
	}
	if parent := filepath.Dir(name); parent != "." {
		if err := dir.MkdirAll(parent, 0o755); err != nil {
			return err
		}
	}
	if err := dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return dir.Symlink(target, name)
}
