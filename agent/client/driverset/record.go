package driverset

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/plugins/host"
)

// record is the path of a file, next to a driver's sockets, with a copy of its reattach data. If the client's
// state is lost, the process is found through this file instead of being orphaned.
type record string

// recordOf returns the path of a plugin's record, or "" if dir is "". It escapes the slash in the network plugin's
// name.
func recordOf(dir, name string) record {
	if dir == "" {
		return ""
	}
	return record(filepath.Join(dir, "driver-"+strings.ReplaceAll(name, "/", "%2F")+".json"))
}

// read returns the data that was last written, or nil if there is none.
func (r record) read() ([]byte, error) {
	if r == "" {
		return nil, nil
	}
	data, err := os.ReadFile(string(r))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read how to find a driver's process: %w", err)
	}
	return data, nil
}

// write stores data. Nil data deletes the record.
func (r record) write(data []byte) error {
	if r == "" {
		return nil
	}
	path := string(r)
	if data == nil {
		return durable.Remove(path)
	}
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return fmt.Errorf("keep how to find a driver's process: %w", err)
	}
	return os.Rename(path+".new", path)
}

// Recorded reports whether pid is a plugin process that is listed in one of the reattach records in dir.
func Recorded(dir string, pid int) bool {
	paths, _ := filepath.Glob(string(recordOf(dir, "*")))
	return slices.ContainsFunc(paths, func(path string) bool {
		data, _ := record(path).read() // a damaged record matches no process
		var r host.Reattach
		return json.Unmarshal(data, &r) == nil && r.PID == pid && r.Runs()
	})
}
