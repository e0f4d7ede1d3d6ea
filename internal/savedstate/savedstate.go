// Package savedstate reads the cluster's state and keys out of a backup run, for the commands and for a standby cluster's leader.
package savedstate

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/model/backup"
)

// State is the cluster's state in one backup run.
type State struct {
	Region string
	// Keys holds the files with the keys that encrypt the cluster's variables, by file name.
	Keys map[string][]byte
	// Snapshot is an unlinked file with an archive as operator snapshot save writes it. The caller closes it.
	Snapshot *os.File
}

// Read has unpack restore a backup of the state below the empty directory scratch, reads it, and removes scratch.
func Read(scratch string, unpack func(dir string) error) (*State, error) {
	defer os.RemoveAll(scratch)
	dir := filepath.Join(scratch, "state") // use a subdirectory, because the restore changes its target directory's mode
	if err := unpack(dir); err != nil {
		return nil, err
	}
	region, err := os.ReadFile(filepath.Join(dir, backup.RegionFile))
	if err != nil {
		return nil, err
	}
	out := &State{Region: strings.TrimSpace(string(region)), Keys: map[string][]byte{}}
	files, err := os.ReadDir(filepath.Join(dir, backup.KeysDir))
	for _, f := range files {
		if err == nil && backup.IsSavedKey(f.Name()) {
			out.Keys[f.Name()], err = os.ReadFile(filepath.Join(dir, backup.KeysDir, f.Name()))
		}
	}
	if err == nil {
		out.Snapshot, err = os.Open(filepath.Join(dir, backup.SnapshotFile))
	}
	return out, err
}
