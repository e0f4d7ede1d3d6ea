package faults

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/tools/releases"
)

// Root is the repository's root, seen from this package's tests.
const Root = "../../.."

// Binary is the program under test, built by Main.
var Binary string

// scratch is the directory that holds the test clusters' files. Its path is short, because socket paths are
// limited.
var scratch string

// Main builds the binary (or uses the one in STEPPE_BIN), runs the tests and cleans up. As root it runs in its own network
// namespace, because starting agents probe the machine by setting up a real network.
func Main(m *testing.M) int {
	if os.Geteuid() == 0 && os.Getenv(outsideVar) == "" {
		return apart()
	}
	dir, err := os.MkdirTemp("", "stf")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	// Users other than root run the binary too.
	if err := os.Chmod(dir, 0o755); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	scratch, Binary = dir, filepath.Join(dir, "steppe")
	if err := provide(os.Getenv("STEPPE_BIN")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// outsideVar is the environment variable that tells an isolated test process where the host's network namespace is.
const outsideVar = dbimages.OutsideVar

// apart runs this test binary again in a new network namespace.
func apart() int {
	self, err := os.Executable()
	if err == nil {
		cmd := exec.Command("sh", append([]string{"-c", `ip link set lo up && exec "$@"`, "-", self}, os.Args[1:]...)...)
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/ns/net", outsideVar, os.Getpid()))
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		err = cmd.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests in a network of their own:", err)
		return 1
	}
	return 0
}

// provide puts the binary into the scratch directory, from which each test cluster links to it.
func provide(ready string) error {
	if ready != "" {
		b, err := os.ReadFile(ready)
		if err != nil {
			return err
		}
		return os.WriteFile(Binary, b, 0o755)
	}
	return buildAt(Root, Binary)
}

// buildAt builds the binary from the source tree at root. It links statically, like a release, because the demo puts the binary into an image.
func buildAt(root, out string, flags ...string) error {
	build := exec.Command("go", "build", "-buildvcs=false", "-tags=seccomp,netgo,osusergo,runc_nocriu,steppe_faults",
		`-ldflags=-s -w -linkmode external -extldflags "-static"`, "-o", out)
	build.Args = append(append(build.Args, flags...), ".")
	if outside := os.Getenv(outsideVar); outside != "" { // the build may have to fetch modules
		build = exec.Command("nsenter", append([]string{"--net=" + outside}, build.Args...)...)
	}
	build.Dir = root
	build.Env = append(build.Environ(), "GOGC=400") // compiles faster
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build in %s: %w\n%s", root, err, text)
	}
	return nil
}

// FirstRelease is the oldest version, from which an upgrade changes the most.
const FirstRelease = "0.1.0"

// PreviousVersion is the version or commit that STEPPE_PREVIOUS names, or else FirstRelease.
func PreviousVersion() string {
	return cmp.Or(os.Getenv("STEPPE_PREVIOUS"), FirstRelease)
}

// Previous builds the binary of PreviousVersion, unless STEPPE_PREVIOUS_BIN names one. It skips the test if the Git history is
// unavailable, as in a shallow clone or a source archive.
func Previous(t testing.TB) string {
	t.Helper()
	if ready := os.Getenv("STEPPE_PREVIOUS_BIN"); ready != "" {
		return ready
	}
	commit := PreviousVersion()
	released, err := releases.Read(Root)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range released {
		if r.Version == commit {
			commit = r.Commit
		}
	}
	name := exec.Command("git", "rev-parse", "--verify", "--quiet", commit+"^{commit}")
	name.Dir = Root
	id, err := name.Output()
	if err != nil {
		t.Skipf("commit %s is not in this clone: %v", commit, err)
	}
	// Always build in the same directory, because Go's build cache is keyed by path.
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = scratch
	}
	tree := filepath.Join(cache, "steppe-test", string(bytes.TrimSpace(id)))
	const script = `test -d "$2" || { mkdir -p "$2.new" && git -C "$3" archive "$1" | tar -x -C "$2.new" && mv "$2.new" "$2"; }`
	if text, err := exec.Command("sh", "-c", script, "sh", commit, tree, Root).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	// Turn optimization off, because optimizing the generated codecs takes most of the build time.
	out := filepath.Join(scratch, "previous")
	if err := buildAt(tree, out, "-gcflags=./...=-N -l -dwarf=false"); err != nil {
		t.Fatal(err)
	}
	t.Logf("the previous version is %s", bytes.TrimSpace(id))
	return out
}

// Use replaces the agent's binary, from its next start on.
func (a *Agent) Use(binary string) {
	a.site.t.Helper()
	err := os.Remove(a.bin)
	if err == nil {
		err = os.Link(binary, a.bin)
	}
	if err != nil {
		a.site.t.Fatal(err)
	}
}
