// Package embedded embeds the container launcher as a small separate program. Starting the full binary would take
// most of a container's start time, because all of its packages would be initialized twice per container.
//
// Path returns an executable for shim.Config.Launcher. It is empty, which selects the full binary, if the kernel
// refuses sealed memory files or the build lacks the tag steppe_launcher. `make build` sets the tag; `go build`
// and tests do not. The file is sealed, so that no container can modify the launcher of later ones and
// libcontainer need not copy it for each (CVE-2019-5736). It exists as long as this process.
//
//	sc := &shim.Config{Launcher: embedded.Path(), Launch: payload, ...}
package embedded

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unsafe"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/sys/unix"
)

// seals are the memfd seals that libcontainer requires to treat a file as immutable.
const seals = unix.F_SEAL_SEAL | unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_WRITE

// Path returns the launcher's path, which any process with this one's privileges can open. The first call creates
// the file.
func Path() string {
	f := launcher()
	if f == nil {
		return ""
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd())
}

// launcher returns the sealed file, which stays open until this process exits.
var launcher = sync.OnceValue(func() *os.File {
	if program == "" {
		return nil
	}
	unpacked, err := gzip.NewReader(strings.NewReader(program))
	if err != nil {
		return nil
	}
	f, err := sealed(unpacked)
	if err != nil {
		return nil // fall back to the full binary, which is only slower
	}
	release(program)
	return f
})

// sealed copies a program into a file in memory that nobody can write to.
func sealed(content io.Reader) (*os.File, error) {
	fd, err := unix.MemfdCreate("steppe-launcher", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING|unix.MFD_EXEC)
	if err == unix.EINVAL { // before Linux 6.3 every such file was executable
		fd, err = unix.MemfdCreate("steppe-launcher", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	}
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "steppe-launcher")
	if _, err := io.Copy(f, content); err != nil {
		f.Close()
		return nil, err
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, seals); err != nil {
		f.Close()
		return nil, os.NewSyscallError("fcntl", err)
	}
	return f, nil
}

// release drops the pages of the embedded program from this process's memory. The kernel reads them from the
// executable again if they are needed.
func release(text string) {
	page := uintptr(os.Getpagesize())
	from := uintptr(unsafe.Pointer(unsafe.StringData(text)))
	skip := (page - from%page) % page
	if n := uintptr(len(text)); n > skip+page {
		inside := text[skip : skip+(n-skip)/page*page]
		_ = unix.Madvise(unsafe.Slice(unsafe.StringData(inside), len(inside)), unix.MADV_DONTNEED)
	}
}
