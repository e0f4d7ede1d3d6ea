package image

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// One part in reserveShare of the disk, but at most maxReserve bytes, is left free for other uses.
	reserveShare = 20
	maxReserve   = 2 << 30
	// budgetStep is how many bytes may be written before the free space is checked again.
	budgetStep = 64 << 20
)

// errFull is wrapped by errors of a full disk.
var errFull = errors.New("the disk is full")

// disk holds the total, used and available bytes of a file system.
type disk struct{ size, used, free int64 }

func diskOf(dir string) (disk, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return disk{}, fmt.Errorf("image store: %s: %w", dir, err)
	}
	block := int64(st.Bsize)
	return disk{size: int64(st.Blocks) * block, used: int64(st.Blocks-st.Bfree) * block, free: int64(st.Bavail) * block}, nil
}

// diskBudget limits writes so that they do not fill the disk.
type diskBudget struct {
	disk func() (disk, error)
	mu   sync.Mutex
	left int64
}

// take reserves n bytes. It fails if that would cut into the disk's reserve.
func (r *diskBudget) take(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n <= r.left {
		r.left -= n
		return nil
	}
	d, err := r.disk()
	if err != nil {
		return err
	}
	usable := d.free - min(d.size/reserveShare, maxReserve)
	if n > usable {
		return fmt.Errorf("%w: %s are needed, and %s are free apart from the reserved space", errFull, megabytes(n), megabytes(max(usable, 0)))
	}
	r.left = min(usable-n, budgetStep)
	return nil
}

// Write reserves the space for data whose size is not known beforehand.
func (r *diskBudget) Write(data []byte) (int, error) { return len(data), r.take(int64(len(data))) }

func megabytes(n int64) string { return fmt.Sprintf("%d MB", (n+1<<20-1)>>20) }
