package image

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/sockpath"
)

// Before the driver downloads a layer, it sends a SharedLayer to the agent's socket, and gets one byte back. If the agent does not
// answer, the layer comes from the registry.
const (
	// FromPeer says that the agent has fetched the layer, which is among the Shared files.
	FromPeer byte = iota + 1
	// KeepForPeers has the driver download the layer and add it to the Shared files. The driver sends a byte for each
	// megabyte, and closes the connection when it has finished or failed.
	KeepForPeers
)

const (
	progressStep = 1 << 20
	sharedDir    = "shared"
	sharedSocket = "agent.sock"
	// The shared files take at most maxShared bytes, and one part in sharedShare of the free space.
	maxShared   = 4 << 30
	sharedShare = 10
)

// SharedLayer is a layer that a job needs.
type SharedLayer struct {
	Namespace, Job string
	// Repository and Owner are those of the pull. They are part of the file's name, so a request that only has the right digest
	// finds nothing.
	Repository, Owner string
	Blob              string
	Size              int64
}

// Shared is the directory of a Store, as the place where the blobs of recent pulls are kept for other nodes. The driver and the agent
// both use it.
type Shared string

func (s Shared) dir() string { return filepath.Join(string(s), sharedDir) }

func (s Shared) path(l SharedLayer) string {
	return filepath.Join(s.dir(), fileOf(digestOf(fmt.Appendf(nil, "%q %q %q", l.Repository, l.Owner, l.Blob))))
}

// Listen empties the directory, and opens the agent's socket in it. Only the agent's user can connect.
func (s Shared) Listen() (l *net.UnixListener, err error) {
	if err := errors.Join(os.RemoveAll(s.dir()), os.MkdirAll(string(s), 0o755), os.Mkdir(s.dir(), 0o700)); err != nil {
		return nil, err
	}
	err = sockpath.Within(s.dir(), sharedSocket, func(path string) error {
		if l, err = net.ListenUnix("unix", &net.UnixAddr{Name: path}); err == nil {
			l.SetUnlinkOnClose(false) // the path will mean something else by then
		}
		return err
	})
	return l, err
}

// Open opens a layer's blob.
func (s Shared) Open(l SharedLayer) (*os.File, error) { return os.Open(s.path(l)) }

// files lists the blobs, finished or not, the newest first.
func (s Shared) files() (list []fs.FileInfo) {
	entries, _ := os.ReadDir(s.dir()) // no directory, no files
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			list = append(list, info)
		}
	}
	slices.SortFunc(list, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	return list
}

// Trim deletes the blobs that are older than age, and reports whether any are left.
func (s Shared) Trim(age time.Duration) (left bool) { return s.trim(time.Now().Add(-age), maxShared) }

func (s Shared) trim(before time.Time, room int64) (left bool) {
	for _, f := range s.files() {
		room -= f.Size()
		keep := room >= 0 && f.ModTime().After(before)
		if keep || durable.Remove(filepath.Join(s.dir(), f.Name())) != nil {
			left = true
		}
	}
	return left
}

// limit returns how many bytes the blobs may take.
func (s Shared) limit() int64 {
	d, _ := diskOf(string(s)) // an unknown disk has no room
	return min(maxShared, d.free/sharedShare)
}

// Partial is a blob on its way into the Shared files. The caller must close it.
type Partial struct {
	layer SharedLayer
	path  string
	file  *os.File
	sum   hash.Hash
	left  int64
}

// Create begins a blob. The oldest ones make room for it.
func (s Shared) Create(l SharedLayer) (*Partial, error) {
	s.trim(time.Time{}, s.limit()-l.Size)
	f, err := os.CreateTemp(s.dir(), "partial-")
	if err != nil {
		return nil, err
	}
	p := &Partial{layer: l, path: s.path(l), file: f, sum: sha256.New(), left: l.Size}
	if err := f.Truncate(l.Size); err != nil { // so that it counts against the limit from now on
		return nil, joinErrors(err, p.Close())
	}
	return p, nil
}

// Write implements io.Writer. With its last byte, the blob is checked and gets its name.
func (p *Partial) Write(data []byte) (int, error) {
	if int64(len(data)) > p.left {
		return 0, fmt.Errorf("blob %.19s has more than %d bytes", p.layer.Blob, p.layer.Size)
	}
	n, err := io.MultiWriter(p.file, p.sum).Write(data)
	p.left -= int64(n)
	if err != nil || p.left > 0 || n == 0 {
		return n, err
	}
	if err := checkSum(p.sum, p.layer.Blob); err != nil {
		return n, err
	}
	return n, os.Rename(p.file.Name(), p.path)
}

// Missing returns the number of bytes that have yet to be written.
func (p *Partial) Missing() int64 { return p.left }

// Close deletes the blob unless it is complete.
func (p *Partial) Close() error { return joinErrors(p.file.Close(), durable.Remove(p.file.Name())) }

// openLayer opens a layer's blob, which comes from another node if the agent can get it.
func (s *Store) openLayer(ctx context.Context, l layerSource, p *pull) (io.ReadCloser, error) {
	files := Shared(s.o.Dir)
	if !s.o.Share || p.job == "" || p.tenant == nil || p.blobDir != "" || l.size <= 0 || l.size > files.limit() {
		return l.open(ctx)
	}
	layer := SharedLayer{Namespace: p.tenant.Namespace, Job: p.job, Repository: p.repository, Owner: p.owner, Blob: l.blob, Size: l.size}
	var agent net.Conn
	err := sockpath.Within(files.dir(), sharedSocket, func(path string) (err error) {
		agent, err = net.Dial("unix", path)
		return err
	})
	if err != nil {
		return l.open(ctx)
	}
	switch ask(ctx, agent, layer) {
	case FromPeer:
		if f, err := files.Open(layer); err == nil {
			agent.Close()
			return f, nil
		}
	case KeepForPeers:
		if kept, err := files.Create(layer); err == nil {
			return keep(ctx, l, kept, agent)
		}
	}
	agent.Close()
	return l.open(ctx)
}

func ask(ctx context.Context, agent net.Conn, l SharedLayer) byte {
	defer context.AfterFunc(ctx, func() { agent.Close() })()
	answer := make([]byte, 1)
	if request, err := json.Marshal(l); err == nil {
		_, _ = agent.Write(request) // a failure leaves the answer empty
		_, _ = agent.Read(answer)
	}
	return answer[0]
}

// keeping copies a blob to the Shared files while it is read. If that fails, the pull goes on.
type keeping struct {
	io.ReadCloser
	kept  *Partial // nil once it is complete or has failed
	agent net.Conn
}

func keep(ctx context.Context, l layerSource, kept *Partial, agent net.Conn) (io.ReadCloser, error) {
	blob, err := l.open(ctx)
	k := &keeping{ReadCloser: blob, kept: kept, agent: agent}
	if err != nil {
		k.end()
		return nil, err
	}
	return k, nil
}

// Read implements io.Reader.
func (k *keeping) Read(p []byte) (int, error) {
	n, err := k.ReadCloser.Read(p)
	if k.kept == nil {
		return n, err
	}
	before := k.kept.Missing()
	if _, failed := k.kept.Write(p[:n]); failed != nil || k.kept.Missing() == 0 {
		k.end()
	} else if before/progressStep != k.kept.Missing()/progressStep {
		_, _ = k.agent.Write([]byte{0}) // without an agent, nobody waits for the blob
	}
	return n, err
}

func (k *keeping) end() {
	if k.kept != nil {
		_ = k.kept.Close() // Trim removes what is left
		k.agent.Close()
		k.kept = nil
	}
}

// Close implements io.Closer.
func (k *keeping) Close() error {
	k.end()
	return k.ReadCloser.Close()
}
