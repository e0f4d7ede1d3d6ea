package faults

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/tools/releases"
)

// Versions returns the released versions, oldest first.
func Versions(t testing.TB) (versions []string) {
	t.Helper()
	for _, r := range readReleases(t) {
		versions = append(versions, r.Version)
	}
	return versions
}

// LastVersion returns the newest released version.
func LastVersion(t testing.TB) string {
	t.Helper()
	versions := Versions(t)
	return versions[len(versions)-1]
}

func readReleases(t testing.TB) []releases.Release {
	t.Helper()
	all, err := releases.Read(Root)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// buildRelease builds the commit $1 with its own makefile, and moves the binary to $2.
const buildRelease = `[ ! -e "$2" ] || exit 0
mkdir -p "$(dirname "$2")"
tree=$(mktemp -d "$2.XXXXXX")
trap 'rm -rf "$tree"' EXIT
git clone -q --shared --no-checkout . "$tree"
git -C "$tree" checkout -q --detach "$1"
make -s -C "$tree" build
mv "$tree/bin/steppe" "$2"`

// Released returns the binary of a released version, which is built once and kept in the user's cache directory.
func Released(t testing.TB, version string) string {
	t.Helper()
	all := readReleases(t)
	i := slices.IndexFunc(all, func(r releases.Release) bool { return r.Version == version })
	if i < 0 {
		t.Fatalf("packaging/releases.txt has no version %s", version)
	}
	commit := all[i].Commit
	if tier.Command("git", "cat-file", "-e", commit).Run() != nil {
		t.Skipf("this clone lacks version %s: run git fetch --unshallow", version)
	}
	kept := tier.Cache(t, "releases", commit)
	tier.Run(t, "sh", "-ec", buildRelease, "-", commit, kept)

	// Agents link to their binary, so it must be in their file system.
	dir, err := os.MkdirTemp(scratch, "release")
	if err != nil {
		t.Fatal(err)
	}
	tier.Run(t, "install", kept, filepath.Join(dir, "steppe"))
	return filepath.Join(dir, "steppe")
}
