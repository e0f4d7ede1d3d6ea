package tier

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Need is Root, or the name of a package of Debian.
type Need string

// Root is the need of a test that mounts, or that makes networks or containers.
const Root Need = "root"

// OutsideVar is the environment variable that names the machine's network namespace, in a test that has left it.
const OutsideVar = "STEPPE_TEST_OUTSIDE"

// Needs installs the packages that a test needs. For a user who is not root, it skips the test if a need cannot be met.
func Needs(t testing.TB, needs ...Need) {
	t.Helper()
	for _, need := range needs {
		if need == Root {
			if os.Geteuid() != 0 {
				t.Skip("it needs root")
			}
			continue
		}
		out, err := Command("internal/tools/setup/setup.sh", string(need)).CombinedOutput()
		if err != nil && os.Geteuid() != 0 {
			t.Skipf("it needs the package %s", need)
		}
		if err != nil {
			t.Fatalf("installing %s: %v\n%s", need, err, out)
		}
	}
}

// Command returns a command that prepares a test. It runs in the root of the checkout and in the machine's own network, from
// where it can fetch modules and packages.
func Command(args ...string) *exec.Cmd {
	if outside := os.Getenv(OutsideVar); outside != "" {
		args = append([]string{"nsenter", "--net=" + outside}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = Checkout()
	return cmd
}

// Run runs a Command with its output in the test's log, and ends the test if it fails.
func Run(t testing.TB, args ...string) {
	t.Helper()
	cmd := Command(args...)
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
}

// Checkout returns the absolute path of a file in the checkout that holds the working directory.
func Checkout(path ...string) string {
	dir, _ := os.Getwd() // without it the path stays relative, and its use fails
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "GNUmakefile")); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return filepath.Join(dir, filepath.Join(path...))
}

// Cache returns a path for something that takes long to make, and that all checkouts of the user share.
func Cache(t testing.TB, path ...string) string {
	t.Helper()
	dir, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "steppe", filepath.Join(path...))
}
