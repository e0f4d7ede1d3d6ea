package volume

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// source is what backups and restores have found at a path that the operator chose. Such a path often remains as an
// empty directory when its disk is missing, and backups of that would in time displace the good ones.
type source struct {
	// Mount is the mount point of the file system that had the path.
	Mount    string
	HadFiles bool
}

func mountOf(path string) string { return locate(path).mount.Mountpoint }

func (c *Copier) sourcePath(v *model.HostVolume) string {
	return filepath.Join(c.home(v).dir, sourceName)
}

func (c *Copier) lastSource(v *model.HostVolume) (last source) {
	text, _ := os.ReadFile(c.sourcePath(v)) // there is none before the first backup
	_ = json.Unmarshal(text, &last)
	return last
}

// checkSource returns the present source of a volume whose data is at path. It fails if the disk has gone.
func (c *Copier) checkSource(v *model.HostVolume, path string) (source, error) {
	if v.Managed() {
		return source{}, nil
	}
	last := c.lastSource(v)
	now := source{Mount: mountOf(path), HadFiles: last.HadFiles}
	if len(now.Mount) < len(last.Mount) && subpath.Within(path, last.Mount) {
		return now, model.Errorf(model.CodeConflict,
			"%s was a mount point, and nothing is mounted there now: mount its disk. If it is to stay so, delete %s on node %s",
			last.Mount, c.sourcePath(v), v.NodeName)
	}
	return now, nil
}

// noteSource records a source in which so many files were found, and returns a warning if it has lost them all.
func (c *Copier) noteSource(v *model.HostVolume, now source, files int64) (warnings []string) {
	if v.Managed() {
		return nil
	}
	if now.HadFiles && files == 0 {
		warnings = []string{fmt.Sprintf("it is empty, and had files before: check its disk. If it is meant to be empty, delete %s on node %s",
			c.sourcePath(v), v.NodeName)}
	}
	now.HadFiles = now.HadFiles || files > 0
	if now == c.lastSource(v) {
		return warnings
	}
	text, _ := json.Marshal(now) // it cannot fail for this type
	_, err := c.makeHome(v)
	if err == nil {
		err = durable.WriteFile(c.sourcePath(v), text, 0o600)
	}
	if err != nil {
		warnings = append(warnings, fmt.Sprintf("later backups may not notice if its disk is missing: %v", err))
	}
	return warnings
}
