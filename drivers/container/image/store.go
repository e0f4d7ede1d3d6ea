package image

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image/unpack"
	"golang.org/x/sys/unix"
)

// Options of a store.
type Options struct {
	// Dir is where everything of the store lives.
	Dir string
	// Registries are the operator's settings, by host.
	Registries map[string]Registry
	// DockerConfig is the path of Docker's config.json; "" = the one in the user's home.
	DockerConfig string
	// CredentialHelper names a program docker-credential-<helper> to ask for any registry; "" = none.
	CredentialHelper string
	// Parallel is how many layers are fetched at a time; 0 = four.
	Parallel int
	// Log may be nil.
	Log *slog.Logger
}

// Registry is what an operator says of one registry.
type Registry struct {
	// Mirrors are asked before it, in this order: "host[:port][/path]".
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
	tmp     string   // of this process
	tmpLock *os.File // held while the process lives
	machine []platform
	slots   chan struct{}
	room    *room
	// How registries are spoken to; the zero values are the usual.
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	pause time.Duration

	change     sync.Mutex         // held while images are added, changed or removed on disk; taken before mu
	mu         sync.RWMutex       // of what follows; never held over what may take long
	images     map[string]*record // by digest
	names      map[string]string  // names in full and manifests' digests, to digests
	users      map[string]string  // tasks, to digests
	layers     map[string]*layer  // by key
	pulls      map[string]*pull
	fetching   map[string]chan struct{} // layers, by the hash of their tar
	transports map[string]*http.Transport
	background sync.WaitGroup
}

// Open opens the store in o.Dir, or begins one, and removes what a crash left.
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
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, fmt.Errorf("image store: %w", err)
	}
	s := &Store{
		o: o, boot: strings.TrimSpace(string(boot)), machine: runnable(), slots: make(chan struct{}, o.Parallel),
		room:   &room{disk: func() (disk, error) { return diskOf(o.Dir) }},
		images: map[string]*record{}, names: map[string]string{}, users: map[string]string{}, layers: map[string]*layer{},
		pulls: map[string]*pull{}, fetching: map[string]chan struct{}{}, transports: map[string]*http.Transport{},
	}
	for _, step := range []func() error{s.makeDirs, s.cleanTmp, s.loadImages, s.loadLayers, s.loadUsers} {
		if err := step(); err != nil {
			return nil, both(fmt.Errorf("image store: %w", err), s.Close())
		}
	}
	return s, nil
}

// Close waits for what goes on in the background, after all other calls have
// returned. A store that is not closed is not damaged.
func (s *Store) Close() error {
	s.background.Wait()
	if s.tmpLock == nil {
		return nil
	}
	return both(unpack.Remove(s.tmp), s.tmpLock.Close())
}

func (s *Store) path(elem ...string) string {
	return filepath.Join(append([]string{s.o.Dir}, elem...)...)
}

func (s *Store) makeDirs() error {
	if err := os.MkdirAll(s.o.Dir, 0o755); err != nil {
		return err
	}
	// Layers have setuid programs, and files that users of the machine must not reach.
	for _, dir := range []string{"layers", "images", "tmp", "users", filepath.Join("users", s.boot)} {
		if err := os.MkdirAll(s.path(dir), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// cleanTmp removes the directories of processes that have ended, and makes this one's.
func (s *Store) cleanTmp() error {
	entries, err := os.ReadDir(s.path("tmp"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		old := s.path("tmp", e.Name())
		lock, err := lockDir(old)
		if errors.Is(err, unix.EWOULDBLOCK) {
			continue // its process lives
		}
		if err != nil {
			return err
		}
		if err := both(unpack.Remove(old), lock.Close()); err != nil {
			return err
		}
	}
	if s.tmp, err = os.MkdirTemp(s.path("tmp"), ""); err != nil {
		return err
	}
	s.tmpLock, err = lockDir(s.tmp)
	return err
}

func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return f, nil
}

// Find gives an image that is here, by name or digest.
func (s *Store) Find(ref string) (*Image, error) {
	n, err := ParseName(ref)
	if err != nil {
		return nil, err
	}
	key := n.Digest
	if key == "" {
		key = n.String()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r := s.images[s.names[key]]; r != nil {
		return s.image(r), nil
	}
	return nil, fmt.Errorf("image %s: %w", ref, ErrNotFound)
}

// List gives all images, by digest.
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

// both joins two errors in one line; either may be nil.
func both(a, b error) error {
	if a == nil || b == nil {
		return errors.Join(a, b)
	}
	return fmt.Errorf("%w; %w", a, b)
}
