// Package fs reads the files of allocations for users: directory listings, file contents, and logs across their
// rotated files, either once or as they grow. Logs reads one output stream, and Output merges stdout and stderr by
// time. ReadLines reads whole lines from a cursor, for log shipping, and Blocks reads them in bulk, to search or archive them.
//
// Contract and invariants:
//
//   - Every path is inside the allocation's directory, whatever links tasks have
//     made. What lies in a task's secrets and private directories is refused.
//   - Frames hold at most MaxFrame bytes. An empty frame is a heartbeat; while
//     something is followed, one comes at least every Heartbeat.
//   - Following ends when the reader goes, the file is deleted, or its writer has
//     ended and everything was sent. A reader that is slow slows only itself.
//
// Example:
//
//	err := fs.Logs(ctx, root, fs.LogRequest{Task: "web", Type: "stdout", Follow: true, Over: over}, stream.Send)
package fs

import "time"

const (
	// MaxFrame is the largest piece of a file in one frame.
	MaxFrame = 64 << 10
	// Heartbeat is how often an empty frame is sent while a followed file does not grow.
	Heartbeat = time.Second
	// poll is how often a followed file is checked for growth. Polling at this rate is unnoticeable and cheap,
	// whereas inotify watches are a limited resource.
	poll = 100 * time.Millisecond
	// MaxEntries bounds a listing.
	MaxEntries = 10_000
	// sniffed is the number of bytes used to detect a file's content type.
	sniffed = 512
)
