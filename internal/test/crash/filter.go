package crash

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// calls are the system calls that change a file system, by number; legacyCalls
// are those that newer architectures do not have.
var calls = map[int]string{
	unix.SYS_OPENAT: "openat", unix.SYS_WRITE: "write", unix.SYS_WRITEV: "writev",
	unix.SYS_PWRITE64: "pwrite64", unix.SYS_PWRITEV: "pwritev",
	unix.SYS_FTRUNCATE: "ftruncate", unix.SYS_FALLOCATE: "fallocate",
	unix.SYS_FSYNC: "fsync", unix.SYS_FDATASYNC: "fdatasync",
	unix.SYS_RENAMEAT: "renameat", unix.SYS_RENAMEAT2: "renameat2",
	unix.SYS_UNLINKAT: "unlinkat", unix.SYS_MKDIRAT: "mkdirat",
	// These calls fail as if the kernel lacked them, so callers fall back to ordinary writes.
	unix.SYS_COPY_FILE_RANGE: "copy_file_range", unix.SYS_SENDFILE: "sendfile", unix.SYS_SPLICE: "splice",
}

// nameOf names a system call.
func nameOf(nr int) string {
	if name, ok := calls[nr]; ok {
		return name
	}
	return legacyCalls[nr]
}

// listenerFD is the descriptor of the socket over which a watched process sends its seccomp listener.
const listenerFD = 3

// submit installs a seccomp filter that lets the parent process intercept the system calls of this process and its
// descendants.
func submit() error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the call's number
	for _, set := range []map[int]string{calls, legacyCalls} {
		for nr := range set {
			filter = append(filter,
				unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(nr), Jf: 1},
				unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
		}
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("no new privileges: %w", err)
	}
	// The filter applies to all threads, and only a fatal signal interrupts a thread that waits for the parent's
	// reply.
	flags := unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC |
		unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, uintptr(flags), uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return fmt.Errorf("seccomp: %w", errno)
	}
	if err := unix.Sendmsg(listenerFD, []byte{0}, unix.UnixRights(int(fd)), nil, 0); err != nil {
		return fmt.Errorf("hand over the listener: %w", err)
	}
	return unix.Close(int(fd))
}

// receive gets the seccomp listener from a watched process.
func receive(socket *os.File) (int, error) {
	oob := make([]byte, unix.CmsgSpace(4))
	var n int
	conn, err := socket.SyscallConn()
	if err != nil {
		return -1, err
	}
	var got error
	err = conn.Read(func(fd uintptr) bool {
		_, n, _, _, got = unix.Recvmsg(int(fd), make([]byte, 1), oob, unix.MSG_CMSG_CLOEXEC)
		return got != unix.EAGAIN
	})
	if err != nil || got != nil {
		return -1, fmt.Errorf("receive the listener: %w", cmp.Or(err, got))
	}
	msgs, err := unix.ParseSocketControlMessage(oob[:n])
	if err != nil || len(msgs) != 1 {
		return -1, errNoListener
	}
	fds, err := unix.ParseUnixRights(&msgs[0])
	if err != nil || len(fds) != 1 {
		return -1, errNoListener
	}
	return fds[0], nil
}

// notice is struct seccomp_notif: an intercepted system call that is waiting for a reply.
type notice struct {
	id    uint64
	pid   uint32
	flags uint32
	nr    int32
	arch  uint32
	ip    uint64
	args  [6]uint64
}

// answer is struct seccomp_notif_resp.
type answer struct {
	id    uint64
	val   int64
	errno int32
	flags uint32
}

// next waits for a system call; ok is false when no process is left.
func next(listener int) (n notice, ok bool, err error) {
	for {
		p := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(p, -1); err != nil {
			if err == unix.EINTR {
				continue
			}
			return n, false, err
		}
		if p[0].Revents&unix.POLLIN == 0 {
			return n, false, nil
		}
		n = notice{}
		switch err := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)); err {
		case nil:
			return n, true, nil
		case unix.ENOENT, unix.EINTR: // the process that made the system call has died
		default:
			return n, false, err
		}
	}
}

// reply lets an intercepted system call proceed if errno is 0, and otherwise makes it fail. It is not an error if
// the caller has died.
func reply(listener int, n notice, errno syscall.Errno) error {
	a := answer{id: n.id, errno: -int32(errno)}
	if errno == 0 {
		a.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	if err := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&a)); err != nil && err != unix.ENOENT {
		return err
	}
	return nil
}

// isPending reports whether the caller of an intercepted system call still waits for the reply. /proc cannot tell: a process loses its
// memory and files before it becomes a zombie.
func isPending(listener int, n notice) bool {
	return ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_ID_VALID, unsafe.Pointer(&n.id)) == nil
}

func ioctl(fd int, req uintptr, arg unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), req, uintptr(arg)); errno != 0 {
		return errno
	}
	return nil
}
