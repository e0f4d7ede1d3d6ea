package entry

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// Stage does for another runtime what the launcher does with the image: it looks up the user and fills the volumes. It leaves
// the sources and parts mounted at their staging paths in the caller's mount namespace, and the caller unmounts them, also after
// an error. Shared sources are left out, because unmounting them would propagate to the machine.
func (s *Spec) Stage(warn func(string)) error {
	staged := slices.DeleteFunc(slices.Clone(s.Image.Sources), func(source Source) bool { return source.Shared })
	for _, p := range s.Image.Parts {
		staged = append(staged, p.Source)
	}
	var copies []int
	defer func() {
		for _, fd := range copies {
			unix.Close(fd)
		}
	}()
	err := thread.Disposable(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := s.enter(s.Image, warn); err != nil {
			return err
		}
		for _, source := range staged {
			fd, err := (&Source{Path: source.At}).copy()
			if err != nil {
				return err
			}
			copies = append(copies, fd)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for n, source := range staged {
		if err := source.place(copies[n]); err != nil {
			return fmt.Errorf("%s cannot be mounted: %w", source.Path, err)
		}
	}
	return nil
}
