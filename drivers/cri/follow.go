package cri

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/cri/podnet"
	"github.com/steppe-project/steppe/internal/memtrim"
)

// followArg is the first argument of a follower. The runtime's socket and the run's directory come after it.
const followArg = "__follow"

const (
	// CRI cannot wait for a container. A follower asks often after the start and after a signal, and then more and more seldom.
	minPause = 10 * time.Millisecond
	maxPause = time.Second
	// nudge tells a follower that its container may be about to end. It does no harm to one that has no handler yet.
	nudge = unix.SIGWINCH
	// maxLogBytes is the size at which the runtime's log is replaced by an empty one.
	maxLogBytes = 4 << 20
	// reasonRemoved is the reason for a container that its runtime no longer knows, and reasonOOM is CRI's for lack of memory.
	reasonRemoved = "Removed"
	reasonOOM     = "OOMKilled"
	killedCode    = 128 + int(unix.SIGKILL)
)

// Main runs a follower or the CNI program, if the process was started as one.
func Main(args []string) (handled bool) {
	if len(args) != 4 || args[1] != followArg {
		return podnet.Main(args)
	}
	memtrim.AfterStartup()
	code, err := follow(args[2], args[3], os.Stdout, os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, "steppe: cannot follow the task's container:", err)
		code = 1
	}
	os.Exit(code)
	return true
}

// follow copies a container's output until it has ended, and returns its exit code. It outlasts restarts of the runtime.
func follow(socket, dir string, stdout, stderr io.Writer) (code int, err error) {
	id, err := os.ReadFile(filepath.Join(dir, idFile))
	if err != nil {
		return 0, err
	}
	r, err := connect(socket)
	if err != nil {
		return 0, err
	}
	defer r.conn.Close()
	watched, err := os.Open(dir)
	if err != nil {
		return 0, err
	}
	defer watched.Close()
	wakes := make(chan os.Signal, 2)
	signal.Notify(wakes, unix.SIGIO, nudge)
	log := &runtimeLog{path: filepath.Join(dir, logFile), stdout: stdout, stderr: stderr}
	pause := minPause
	ask := time.NewTimer(0)
	for {
		// This is dnotify, because a user has only 128 instances of inotify. On a kernel without it, lines wait for the timer.
		const modified, created = 0x2, 0x4
		_, _ = unix.FcntlInt(watched.Fd(), unix.F_NOTIFY, modified|created)
		log.copy()
		select {
		case s := <-wakes:
			if s == nudge {
				pause = minPause
				ask.Reset(0)
			}
			continue
		case <-ask.C:
		}
		if end := r.poll(string(id), log); end != nil {
			log.copy()
			_ = os.WriteFile(filepath.Join(dir, exitFile), []byte(end.Reason), 0o600) // without it, the exit only lacks its reason
			return int(end.ExitCode), nil
		}
		ask.Reset(pause)
		pause = min(pause+pause/4, maxPause)
	}
}

// poll returns the status of a container that has ended, and otherwise nil. It has a full log replaced.
func (r *runtime) poll(id string, log *runtimeLog) *api.ContainerStatus {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	answer, err := r.ContainerStatus(ctx, &api.ContainerStatusRequest{ContainerId: id})
	switch {
	case status.Code(err) == codes.NotFound:
		return &api.ContainerStatus{ExitCode: int32(killedCode), Reason: reasonRemoved}
	case answer.GetStatus().GetState() == api.ContainerState_CONTAINER_EXITED:
		return answer.Status
	case err == nil && log.retire():
		_, _ = r.ReopenContainerLog(ctx, &api.ReopenContainerLogRequest{ContainerId: id}) // if it fails, the log is still full next time
	}
	return nil
}

// runtimeLog reads the log that a runtime writes. Each of its lines is "TIME STREAM TAG TEXT".
type runtimeLog struct {
	path           string
	stdout, stderr io.Writer
	// The runtime may still add some lines to the previous file after it has begun the current one.
	previous, current *logReader
}

type logReader struct {
	file *os.File
	in   *bufio.Reader
	line []byte // the part of a line that has been read
	size int
}

// copy writes what is new in the log to the two streams.
func (l *runtimeLog) copy() {
	if l.replaced() {
		if f, err := os.Open(l.path); err == nil {
			if l.previous != nil {
				l.drain(l.previous)
				l.previous.file.Close()
			}
			l.previous, l.current = l.current, &logReader{file: f, in: bufio.NewReader(f)}
		}
	}
	l.drain(l.previous)
	l.drain(l.current)
}

// replaced reports whether there is a file at the log's path that has not been opened yet.
func (l *runtimeLog) replaced() bool {
	now, err := os.Stat(l.path)
	if err != nil || l.current == nil {
		return err == nil
	}
	open, err := l.current.file.Stat()
	return err == nil && !os.SameFile(now, open)
}

// retire removes a full log, which can still be read and written, and reports whether the runtime must begin a new one.
func (l *runtimeLog) retire() bool {
	if l.current == nil || l.current.size < maxLogBytes || l.replaced() {
		return false
	}
	_ = os.Remove(l.path) // it is gone already if the runtime has failed to begin one
	return true
}

func (l *runtimeLog) drain(r *logReader) {
	if r == nil {
		return
	}
	stdout, stderr := bufio.NewWriter(l.stdout), bufio.NewWriter(l.stderr)
	defer stderr.Flush() // the shim reads these pipes for as long as this process runs
	defer stdout.Flush()
	for {
		part, err := r.in.ReadBytes('\n')
		r.line = append(r.line, part...)
		r.size += len(part)
		if err != nil {
			return
		}
		if fields := bytes.SplitN(r.line, []byte(" "), 4); len(fields) == 4 {
			out, text := stdout, fields[3]
			if string(fields[1]) == "stderr" {
				out = stderr
			}
			if bytes.HasPrefix(fields[2], []byte("P")) { // a part of a line
				text = text[:len(text)-1]
			}
			_, _ = out.Write(text)
		}
		r.line = r.line[:0]
	}
}
