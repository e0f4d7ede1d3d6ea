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

// source records the state in which backups and restores last found a path that the operator chose. If its disk is not mounted,
// such a path often remains as an empty directory, and empty backups would eventually displace the good ones.
type source struct {
	// Mount is the mount point of the file system that contained the path.
	Mount    string
	HadFiles bool
}

func mountOf(path string) string { return locate(path).mount.Mountpoint }

func (c *Copier) sourcePath(v *model.HostVolume) string {
	return filepath.Join(c.home(v).dir, sourceName)
}

func (c *Copier) lastSource(v *model.HostVolume) (last source) {
	text, _ := os.ReadFile(c.sourcePath(v)) // the file does not exist before the first backup
	_ = json.Unmarshal(text, &last)
	return last
}

// checkSource returns the current source record for a volume whose data is at path. It fails if the volume's disk is no longer mounted.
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

// noteSource saves a source record with the number of files found. It returns a warning if the path had files before and is now empty.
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
