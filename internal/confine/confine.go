// Package confine keeps a command within one directory, when it deploys files whose author may not have its user's rights.
//
// Contract and invariants:
//
//   - A process is confined if Variable is set, and during To. Otherwise the functions do the same as those of package os.
//   - Whatever opens a path that a deployed file can name, or gives such a file the environment, goes through this package.
//   - A path is judged after its links are followed, and one outside is refused whether or not it exists.
//   - It is no sandbox against another process that changes links meanwhile. Uploads have the kernel's, which macOS and Windows lack.
package confine

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
)

// Variable is the environment variable that has the directory.
const Variable = "STEPPE_MCP_DIR"

// ErrOutside is the cause of a refusal.
var ErrOutside = errors.New("it is outside the directory in which steppe mcp was started")

// harmless are the files outside that Compose files commonly name.
var harmless = []string{os.DevNull, "/etc/localtime", "/etc/timezone"}

// narrowed is the directory of To, or nil.
var narrowed atomic.Pointer[string]

// To confines the whole process to a directory of its own while work runs.
func To(dir string, work func()) {
	defer narrowed.Store(narrowed.Swap(&dir))
	work()
}

func directory() string {
	if dir := narrowed.Load(); dir != nil {
		return *dir
	}
	return os.Getenv(Variable)
}

// Active reports whether the process is confined.
func Active() bool { return directory() != "" }

// Check returns an error if the process may not read a path.
func Check(name string) error {
	if !Active() || slices.Contains(harmless, name) {
		return nil
	}
	return Within(directory(), name)
}

// Within returns an error unless a path is in a directory.
func Within(dir, name string) error {
	full := name
	if !filepath.IsAbs(name) {
		here, err := os.Getwd()
		if err != nil {
			return err
		}
		full = here + string(filepath.Separator) + name
	}
	top := resolve(dir)
	// Some callers clean a path and others do not, which differs if .. follows a link.
	for _, form := range []string{full, filepath.Clean(full)} {
		if below, err := filepath.Rel(top, resolve(form)); top == "" || err != nil || !filepath.IsLocal(below) {
			return &fs.PathError{Op: "read", Path: name, Err: ErrOutside}
		}
	}
	return nil
}

// resolve follows the links in as much of an absolute path as exists, and returns that part, or "" if it cannot tell.
func resolve(name string) string {
	target, err := filepath.EvalSymlinks(name)
	if err == nil {
		return target
	}
	if _, err := os.Stat(name); err == nil || name == filepath.Dir(name) { // the kernel follows links that Go cannot, as those in /proc
		return ""
	}
	return resolve(filepath.Dir(name))
}

// Open is os.Open.
func Open(name string) (*os.File, error) {
	if err := Check(name); err != nil {
		return nil, err
	}
	return os.Open(name)
}

// Stat is os.Stat.
func Stat(name string) (fs.FileInfo, error) {
	if err := Check(name); err != nil {
		return nil, err
	}
	return os.Stat(name)
}

// DirFS is os.DirFS.
func DirFS(dir string) fs.FS {
	if !Active() {
		return os.DirFS(dir)
	}
	return dirFS(dir)
}

type dirFS string

func (dir dirFS) Open(name string) (fs.File, error) {
	if err := Check(string(dir) + "/" + name); err != nil {
		return nil, err
	}
	return os.DirFS(string(dir)).Open(name)
}

// Stat keeps fs.Stat from opening a pipe, which would block.
func (dir dirFS) Stat(name string) (fs.FileInfo, error) {
	if err := Check(string(dir) + "/" + name); err != nil {
		return nil, err
	}
	return fs.Stat(os.DirFS(string(dir)), name)
}

// Environ is os.Environ. That of a confined process has its token and the passwords of proxies, so it is withheld.
func Environ() []string {
	if Active() {
		return nil
	}
	return os.Environ()
}
