package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image/unpack"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/keylock"
)

// Options of a store.
type Options struct {
	// Dir is the store's root directory.
	Dir string
	// Registries are the operator's settings, by host.
	Registries map[string]Registry
	// DockerConfig is the path of Docker's config.json; "" = the one in the user's home.
	DockerConfig string
	// CredentialHelper names a program docker-credential-<helper> to ask for any registry; "" = none.
	CredentialHelper string
	// Parallel is how many layers are fetched at a time for one namespace; 0 = four. The limit across all namespaces is twice that.
	Parallel int
	// Share lets layers come from other nodes and go to them, if the agent offers that.
	Share bool
	// Log may be nil.
	Log *slog.Logger
}

// Registry holds the operator's settings for one registry.
type Registry struct {
	// Mirrors are tried in order before the registry. Each is "host[:port][/path]".
	Mirrors []string
	// Insecure allows plain HTTP and certificates of unknown authorities.
	Insecure bool
	// CAFile is a PEM file of authorities that are trusted beside the machine's.
	CAFile string
}

const defaultParallel = 4

// Store keeps images in a directory. It is safe for concurrent use.
type Store struct {
	o       Options
	boot    string
	tmp     string   // this process's temporary directory
	tmpLock *os.File // held while the process lives
	machine []platform
	slots   *keylock.Pool
	budget  *diskBudget
	// Tests set dial and pause to override the defaults of registry clients.
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	pause time.Duration

	change     sync.Mutex         // held while images are added, changed or removed on disk; taken before mu
	mu         sync.RWMutex       // guards the fields below; never held during slow operations
	images     map[string]*record // by digest
	names      map[string]string  // image digests, by full name or manifest digest
	users      map[string]string  // image digests, by task ID
	layers     map[string]*layer  // by key
	pulls      map[string]*pull
	fetching   map[string]chan struct{} // layer fetches in progress, by the hash of the tar
	transports map[string]*http.Transport
	background sync.WaitGroup
}

// Open opens or creates the store in o.Dir, and cleans up after a crash.
func Open(o Options) (*Store, error) {
	if o.Dir == "" {
		return nil, errors.New("image store: no directory is configured")
	}
	if o.Parallel <= 0 {
		o.Parallel = defaultParallel
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	boot := durable.BootID()
	if boot == "" {
		return nil, errors.New("image store: the ID of this boot cannot be read: mount /proc")
	}
	s := &Store{
		o: o, boot: boot, machine: runnable(), slots: keylock.NewPool(2 * o.Parallel),
		budget: &diskBudget{disk: func() (disk, error) { return diskOf(o.Dir) }},
		images: map[string]*record{}, names: map[string]string{}, users: map[string]string{}, layers: map[string]*layer{},
		pulls: map[string]*pull{}, fetching: map[string]chan struct{}{}, transports: map[string]*http.Transport{},
	}
	for _, step := range []func() error{s.makeDirs, s.cleanTmp, s.loadImages, s.loadLayers, s.loadUsers} {
		if err := step(); err != nil {
			return nil, joinErrors(fmt.Errorf("image store: %w", err), s.Close())
		}
	}
	return s, nil
}

// Close waits for background work. Call it after all other calls have returned. Exiting without Close does not
// damage the store.
func (s *Store) Close() error {
	s.background.Wait()
	if s.tmpLock == nil {
		return nil
	}
	return joinErrors(unpack.Remove(s.tmp), s.tmpLock.Close())
}

func (s *Store) path(elem ...string) string {
	return filepath.Join(append([]string{s.o.Dir}, elem...)...)
}

func (s *Store) makeDirs() error {
	if err := os.MkdirAll(s.o.Dir, 0o755); err != nil {
		return err
	}
	// Keep these directories private: layers contain setuid programs, and files that the machine's users must not reach.
	for _, dir := range []string{"layers", "images", "tmp", "users", filepath.Join("users", s.boot)} {
		if err := os.MkdirAll(s.path(dir), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// cleanTmp removes the temporary directories of processes that have exited, and creates one for this process.
func (s *Store) cleanTmp() error {
	turn, err := durable.LockDir(s.path("tmp"), unix.LOCK_EX) // or another process would remove the new directory before it is locked
	if err != nil {
		return err
	}
	defer turn.Close()
	entries, err := os.ReadDir(s.path("tmp"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		old := s.path("tmp", e.Name())
		lock, err := durable.LockDir(old, unix.LOCK_EX|unix.LOCK_NB)
		if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist) {
			continue // its process is still running, or has just removed it
		}
		if err != nil {
			return err
		}
		if err := joinErrors(unpack.Remove(old), lock.Close()); err != nil {
			return err
		}
	}
	if s.tmp, err = os.MkdirTemp(s.path("tmp"), ""); err != nil {
		return err
	}
	s.tmpLock, err = durable.LockDir(s.tmp, unix.LOCK_EX|unix.LOCK_NB)
	return err
}

// Find returns a local image by name or digest.
func (s *Store) Find(ref string) (*Image, error) {
	n, err := ParseName(ref)
	if err != nil {
		return nil, err
	}
	key := cmp.Or(n.Digest, n.String())
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r := s.images[s.names[key]]; r != nil {
		return s.image(r), nil
	}
	return nil, fmt.Errorf("image %s: %w", ref, ErrNotFound)
}

// List returns all images, sorted by digest.
func (s *Store) List() ([]*Image, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := make([]*Image, 0, len(s.images))
	for _, r := range s.images {
		out = append(out, s.image(r))
	}
	slices.SortFunc(out, func(a, b *Image) int { return strings.Compare(a.Digest, b.Digest) })
	return out, nil
}

// joinErrors joins two errors in one line; either may be nil.
func joinErrors(a, b error) error {
	if a == nil || b == nil {
		return errors.Join(a, b)
	}
	return fmt.Errorf("%w; %w", a, b)
}
