//go:build unix

package source

import (
	"io/fs"
	"time"

	"golang.org/x/sys/unix"
)

// changeTime returns the inode's time, which also moves when a tool such as tar sets the old modification time again.
func changeTime(name string, _ fs.FileInfo) time.Time {
	var st unix.Stat_t
	if unix.Lstat(name, &st) != nil {
		return time.Now()
	}
	return time.Unix(st.Ctim.Unix())
}
