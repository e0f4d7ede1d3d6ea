// Package releases reads packaging/releases.txt, the table of released versions.
package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Release is a row of the table.
type Release struct{ Version, Commit string }

// Read returns the releases of the checkout at root, oldest first.
func Read(root string) (all []Release, err error) {
	file := filepath.Join(root, "packaging", "releases.txt")
	text, err := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		switch fields := strings.Fields(line); {
		case len(fields) == 0 || strings.HasPrefix(line, "#"):
		case len(fields) != 2:
			return nil, fmt.Errorf("%s: %q is not a version and a commit", file, line)
		default:
			all = append(all, Release{Version: fields[0], Commit: fields[1]})
		}
	}
	return all, err
}
