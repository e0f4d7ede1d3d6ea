// Package dbimages makes images of the real PostgreSQL, MariaDB and Valkey for tests, from the distribution's packages.
// Where the distribution has no Valkey, Redis answers to its names. The engine postgres18 is PostgreSQL 18 from conda-forge. It needs
// micromamba, so only the tests of make accept may use it. The engine members has etcd and NATS.
//
// The images keep the contracts of the official ones: the same paths and variables, and an entrypoint that starts as root and
// changes to user 999, or starts as that user. The packages are only unpacked, so nothing is installed or started on the machine.
package dbimages

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/tier"
)

//go:embed build.sh entrypoints
var sources embed.FS

// Name returns the name of the image of an engine: postgres, postgres18, mariadb, valkey or members. Its tag is no version, so db create needs
// -version where the version matters.
func Name(engine string) string { return "localhost/" + engine + ":test" }

// Archive returns the path of a file for steppe image load. The first call for an engine builds it in the user's cache directory.
func Archive(engine string) (string, error) {
	entrypoint, err := sources.ReadFile("entrypoints/" + strings.TrimSuffix(engine, "18") + ".sh")
	if err != nil {
		return "", fmt.Errorf("there is no image of %q: choose postgres, postgres18, mariadb, valkey or members", engine)
	}
	build, err := sources.ReadFile("build.sh")
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "steppe", "databases")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// Tests in several processes may ask at once.
	lock, err := os.Create(filepath.Join(dir, engine+".lock"))
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", err
	}
	file := filepath.Join(dir, fmt.Sprintf("%s-%.6x.tar", engine, sha256.Sum256(append(build, entrypoint...))))
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	out, err := tier.Command("bash", "-c", string(build), "build.sh", engine, Name(engine), file, string(entrypoint)).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("building the image of %s: %w\n%s", engine, err, out)
	}
	return file, nil
}
