package tree

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// nameEvents add a name to a directory or remove one.
	nameEvents = unix.FAN_CREATE | unix.FAN_DELETE | unix.FAN_MOVED_FROM | unix.FAN_MOVED_TO
	// inodeEvents are the events for changes to a file. Writes through mmap or asynchronous I/O cause no event until the file's last close.
	inodeEvents = unix.FAN_MODIFY | unix.FAN_ATTRIB | unix.FAN_CLOSE_WRITE | unix.FAN_MOVE_SELF
	// maxNoticed bounds the files and names that a notifier remembers.
	maxNoticed = 250_000
	// drainEvery is the interval between reads of the event queue. Waiting lets the kernel merge repeated events for a file.
	drainEvery    = 20 * time.Millisecond
	maxEventBytes = 1 << 10
)

// dirName identifies a directory entry by its name and the directory's inode.
type dirName struct {
	dir  uint64
	name string
}

// notifier uses fanotify to track which inodes change on a whole file system. Watching only the tree's directories would miss
// writes through a hard link that is outside the tree or has since been removed.
type notifier struct {
	fd, root int
	stop     context.CancelFunc
	reader   sync.WaitGroup

	mu     sync.Mutex
	buffer []byte
	// inodes maps the file handle of each changed file to its inode number, or to 0 if the file was deleted.
	inodes map[string]uint64
	names  map[dirName]bool
	// err is set once a change may have been missed.
	err error
}

func newNotifier(path string) (*notifier, error) {
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	n := &notifier{fd: -1, root: root, stop: stop, buffer: make([]byte, 64<<10), inodes: map[string]uint64{}, names: map[dirName]bool{}}
	if err := n.subscribe(); err != nil {
		n.close()
		return nil, fmt.Errorf("the kernel does not report the changes of this file system: %w", err)
	}
	n.reader.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(drainEvery):
				n.mu.Lock()
				n.drain(ctx)
				n.mu.Unlock()
			}
		}
	})
	return n, nil
}

func (n *notifier) subscribe() (err error) {
	switch fileSystem(n.root) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
	default: // network and layered file systems can change without an event
		return errors.New("it is not ext4, XFS or btrfs")
	}
	handle, _, err := unix.NameToHandleAt(n.root, "", unix.AT_EMPTY_PATH)
	if err != nil {
		return err
	}
	if _, err := n.inodeOf(handle); err != nil {
		return err
	}
	const flags = unix.FAN_CLOEXEC | unix.FAN_NONBLOCK | unix.FAN_UNLIMITED_QUEUE | unix.FAN_REPORT_FID | unix.FAN_REPORT_DFID_NAME
	if n.fd, err = unix.FanotifyInit(flags, unix.O_RDONLY); err != nil {
		return err
	}
	return unix.FanotifyMark(n.fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, nameEvents|inodeEvents|unix.FAN_ONDIR, n.root, ".")
}

// close is safe to call on a nil notifier.
func (n *notifier) close() {
	if n == nil {
		return
	}
	n.stop()
	n.reader.Wait()
	_ = unix.Close(n.fd)
	_ = unix.Close(n.root)
}

// noticed returns all that has changed up to this call.
func (n *notifier) noticed(ctx context.Context) (inodes []uint64, names []dirName, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.drain(ctx)
	return slices.Collect(maps.Values(n.inodes)), slices.Collect(maps.Keys(n.names)), cmp.Or(n.err, ctx.Err())
}

// drain reads events until the queue has been empty. The caller holds mu.
func (n *notifier) drain(ctx context.Context) {
	for n.err == nil && ctx.Err() == nil {
		size, err := unix.Read(n.fd, n.buffer)
		if errors.Is(err, unix.EAGAIN) {
			return
		}
		for rest := n.buffer[:max(size, 0)]; err == nil && len(rest) > 0; {
			length := binary.NativeEndian.Uint32(rest)
			err = n.note(rest[:length])
			rest = rest[length:]
		}
		if err != nil {
			n.err = err
			_ = unix.FanotifyMark(n.fd, unix.FAN_MARK_FLUSH|unix.FAN_MARK_FILESYSTEM, 0, n.root, ".") // unsubscribe, or the event queue would keep growing
		}
		if size < len(n.buffer)-maxEventBytes {
			return
		}
	}
}

// note records one event: a struct fanotify_event_metadata, followed by its fanotify_event_info_fid structs.
func (n *notifier) note(event []byte) error {
	order := binary.NativeEndian
	mask := order.Uint64(event[8:])
	if mask&unix.FAN_Q_OVERFLOW != 0 || len(n.inodes)+len(n.names) > maxNoticed {
		return errors.New("too many files of its file system have changed")
	}
	for rest := event[order.Uint16(event[6:]):]; len(rest) > 0; {
		info := rest[:order.Uint16(rest[2:])]
		rest = rest[len(info):]
		end := 20 + order.Uint32(info[12:])
		handle := info[16:end] // the file handle's type and bytes
		inode, seen := n.inodes[string(handle)]
		if !seen {
			var err error
			inode, err = n.inodeOf(unix.NewFileHandle(int32(order.Uint32(handle)), handle[4:]))
			// A deleted file can be ignored, because the removal of each of its links causes a separate event.
			if err != nil && !errors.Is(err, unix.ESTALE) && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("a changed file cannot be looked up: %w", err)
			}
			n.inodes[string(handle)] = inode
		}
		if info[0] == unix.FAN_EVENT_INFO_TYPE_DFID_NAME && mask&nameEvents != 0 {
			n.names[dirName{inode, unix.ByteSliceToString(info[end:])}] = true
		}
	}
	return nil
}

func (n *notifier) inodeOf(handle unix.FileHandle) (uint64, error) {
	const flags = unix.O_PATH | unix.O_CLOEXEC
	fd, err := unix.OpenByHandleAt(n.root, handle, flags)
	// Retry, because ext4 returns ENOMEM for a deleted file's handle while its inode number is being reused for a new file.
	for try := 0; errors.Is(err, unix.ENOMEM) && try < 100; try++ {
		time.Sleep(time.Millisecond)
		fd, err = unix.OpenByHandleAt(n.root, handle, flags)
	}
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	return st.Ino, err
}

// heldBy returns the inodes, on any file system, that a process could modify without causing a fanotify event: files that it
// has open for writing or has mapped as shared memory.
func heldBy(pid int) (inodes []uint64, err error) {
	dir := "/proc/" + strconv.Itoa(pid)
	mappings, err := os.ReadFile(dir + "/maps")
	if err != nil || len(mappings) == 0 { // the main thread may have exited while other threads still run
		return nil, cmp.Or(err, errors.New("it is ending"))
	}
	for line := range strings.Lines(string(mappings)) {
		// Include read-only shared mappings, because they may have been writable earlier.
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasSuffix(fields[1], "s") {
			inode, err := strconv.ParseUint(fields[4], 10, 64)
			if err != nil {
				return nil, err
			}
			inodes = append(inodes, inode)
		}
	}
	files, err := os.ReadDir(dir + "/fdinfo")
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		info, err := os.ReadFile(dir + "/fdinfo/" + f.Name()) // unlike stat, this cannot block on a network file system
		if errors.Is(err, fs.ErrNotExist) {
			continue // the file was closed meanwhile, which causes an event
		}
		inode, writable, unknown := parseFileInfo(string(info))
		if err := cmp.Or(err, unknown); err != nil {
			return nil, err
		}
		if writable {
			inodes = append(inodes, inode)
		}
	}
	return inodes, nil
}

func parseFileInfo(info string) (inode uint64, writable bool, err error) {
	field := func(name string) string {
		_, rest, _ := strings.Cut(info, "\n"+name+":")
		value, _, _ := strings.Cut(rest, "\n")
		return strings.TrimSpace(value)
	}
	if cmp.Or(field("UserFiles"), "0") != "0" || cmp.Or(field("scm_fds"), "0") != "0" {
		return 0, false, errors.New("it holds files in an io_uring or a socket")
	}
	flags, badFlags := strconv.ParseUint(field("flags"), 8, 64)
	inode, err = strconv.ParseUint(field("ino"), 10, 64)
	return inode, flags&unix.O_ACCMODE != unix.O_RDONLY, cmp.Or(badFlags, err)
}
