package image

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// uploadLife is how long an upload or an uploaded blob stays after its last use.
	uploadLife = time.Hour
	// maxUploads limits a tenant's uploads and uploaded blobs together.
	maxUploads = 2000
)

// Errors of uploads.
var (
	ErrNoUpload    = errors.New("there is no such upload: it has failed or expired, or its node has restarted")
	ErrOffset      = errors.New("the chunk does not follow the data so far")
	ErrNoRoom      = errors.New("there is no room for the upload")
	ErrManyUploads = fmt.Errorf("the namespace has %d uploads that are in no image yet, which end after an hour", maxUploads)
	ErrWrongDigest = errors.New("the data does not have the digest that was given")
)

// Uploads keeps the blobs of pushes until a manifest makes them an image. No tenant sees those of another. They do not outlast the
// process, because no push has succeeded yet.
type Uploads struct {
	holder *Holder

	mu      sync.Mutex
	tenants map[string]*tenantUploads
}

type tenantUploads struct {
	// byName has the uploads in progress by ID, and the finished ones by digest.
	byName map[string]*upload
	bytes  int64
}

type upload struct {
	name, dir string
	size      int64
	sum       hash.Hash // nil once it is finished
	busy      bool
	expiry    *time.Timer
}

func (u *upload) path() string { return filepath.Join(u.dir, "blob") }

// Uploads returns an empty set of uploads in the Holder's staging area.
func (h *Holder) Uploads() *Uploads {
	return &Uploads{holder: h, tenants: map[string]*tenantUploads{}}
}

// Begin starts an upload, and returns its ID.
func (s *Uploads) Begin(tenant string) (id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tenants[tenant]; t != nil && len(t.byName) >= maxUploads {
		return "", ErrManyUploads
	}
	u := &upload{name: rand.Text(), sum: sha256.New()}
	if u.dir, err = s.holder.tempDir(); err != nil {
		return "", err
	}
	if s.tenants[tenant] == nil {
		s.tenants[tenant] = &tenantUploads{byName: map[string]*upload{}}
	}
	s.tenants[tenant].byName[u.name] = u
	u.expiry = time.AfterFunc(uploadLife, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !u.busy { // otherwise its writer sets the timer again
			s.remove(tenant, u)
		}
	})
	return u.name, nil
}

// find returns an upload or blob, or nil, and postpones its end. The caller holds s.mu.
func (s *Uploads) find(tenant, name string) *upload {
	if s.tenants[tenant] == nil || s.tenants[tenant].byName[name] == nil {
		return nil
	}
	u := s.tenants[tenant].byName[name]
	u.expiry.Reset(uploadLife)
	return u
}

// remove deletes an upload or blob, which may be nil or gone. The caller holds s.mu.
func (s *Uploads) remove(tenant string, u *upload) {
	t := s.tenants[tenant]
	if u == nil || t == nil || t.byName[u.name] != u {
		return
	}
	u.expiry.Stop()
	delete(t.byName, u.name)
	t.bytes -= u.size
	if len(t.byName) == 0 {
		delete(s.tenants, tenant)
	}
	_ = os.RemoveAll(u.dir) // the next start of the agent removes what is left
}

// Remove deletes uploads by ID, or blobs by digest.
func (s *Uploads) Remove(tenant string, names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		s.remove(tenant, s.find(tenant, name))
	}
}

// Size returns the bytes of an upload by its ID, or of a blob by its digest.
func (s *Uploads) Size(tenant, name string) (size int64, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u := s.find(tenant, name); u != nil {
		return u.size, true
	}
	return 0, false
}

// Chunk is data for an upload.
type Chunk struct {
	Data io.Reader
	// Offset is where the data belongs, or -1 for the end.
	Offset int64
	// Digest finishes the upload, which must then have it.
	Digest string
	// Room limits the bytes of all of the tenant's uploads and blobs.
	Room int64
}

// Append adds a chunk to an upload, and returns the size so far. Any error but ErrOffset removes the upload. ErrNoRoom also removes
// the tenant's finished blobs, since they would keep a smaller push out.
func (s *Uploads) Append(tenant, id string, c Chunk) (size int64, err error) {
	u, size, err := s.claim(tenant, id, c.Offset)
	if err != nil {
		return size, err
	}
	err = s.write(tenant, u, c)
	s.mu.Lock()
	defer s.mu.Unlock()
	u.busy = false
	switch {
	case err == nil && s.find(tenant, id) != u:
		err = ErrNoUpload
	case err == nil && c.Digest != "":
		s.remove(tenant, s.find(tenant, c.Digest))
		byName := s.tenants[tenant].byName
		delete(byName, id)
		u.name, u.sum, byName[c.Digest] = c.Digest, nil, u
	case errors.Is(err, ErrNoRoom) && s.tenants[tenant] != nil:
		for _, other := range s.tenants[tenant].byName {
			if other.sum == nil {
				s.remove(tenant, other)
			}
		}
	}
	if err != nil {
		s.remove(tenant, u)
	}
	return u.size, err
}

// claim makes the caller the only writer of an upload.
func (s *Uploads) claim(tenant, id string, offset int64) (u *upload, size int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch u = s.find(tenant, id); {
	case u == nil || u.sum == nil:
		return nil, 0, ErrNoUpload
	case u.busy || offset >= 0 && offset != u.size:
		return nil, u.size, ErrOffset
	}
	u.busy = true
	return u, u.size, nil
}

func (s *Uploads) write(tenant string, u *upload, c Chunk) (err error) {
	f, err := os.OpenFile(u.path(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = joinErrors(err, f.Close()) }()
	to := io.MultiWriter(&meter{s, tenant, u, c.Room}, s.holder.budget, &durable.Writeback{File: f}, u.sum)
	if _, err := io.CopyBuffer(to, c.Data, make([]byte, 256<<10)); err != nil {
		return err
	}
	if got := "sha256:" + hexOf(u.sum); c.Digest != "" && got != c.Digest {
		return fmt.Errorf("%w: it is %s, and not %.80s", ErrWrongDigest, got, c.Digest)
	}
	return nil
}

// meter counts the bytes of an upload against its tenant's room.
type meter struct {
	*Uploads
	tenant string
	upload *upload
	room   int64
}

func (m *meter) Write(data []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tenants[m.tenant]
	switch {
	case t == nil || t.byName[m.upload.name] != m.upload:
		return 0, ErrNoUpload
	case t.bytes+int64(len(data)) > m.room:
		return 0, ErrNoRoom
	}
	t.bytes += int64(len(data))
	m.upload.size += int64(len(data))
	return len(data), nil
}

// Copy writes a finished blob to w.
func (s *Uploads) Copy(w io.Writer, tenant, digest string) error {
	s.mu.Lock()
	u := s.find(tenant, digest)
	s.mu.Unlock()
	if u == nil || checkDigests(digest) != nil {
		return ErrNoUpload
	}
	_, err := copyChecked(w, u.path(), digest)
	return err
}

// Stage adds one of the finished blobs of an image's namespace to it, and reports whether there is one. Its digest was checked
// as it arrived.
func (s *Uploads) Stage(into *Staged, digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.find(into.Namespace, digest)
	if u == nil || checkDigests(digest) != nil || os.Link(u.path(), into.path(digest)) != nil {
		return false
	}
	into.Blobs[digest] = u.size
	return true
}
