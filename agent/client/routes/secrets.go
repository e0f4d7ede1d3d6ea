package routes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// fetchMin and fetchMax bound the backoff for requesting secrets that a server did not have.
	fetchMin = 100 * time.Millisecond
	fetchMax = 5 * time.Second
	// fetchTimeout bounds one call.
	fetchTimeout = 10 * time.Second
)

// versions tracks one kind of secret: the version that the catalogue announces, and the one that was fetched.
type versions[T any] struct {
	announced map[string]uint64
	fetched   map[string]*T
	index     func(*T) uint64
}

// announce replaces the announced versions, and drops fetched secrets that are no longer announced. It reports whether it dropped any.
func (v *versions[T]) announce(announced map[string]uint64) (forgot bool) {
	v.announced = announced
	before := len(v.fetched)
	maps.DeleteFunc(v.fetched, func(name string, _ *T) bool { return announced[name] == 0 })
	return len(v.fetched) < before
}

// missing lists the secrets whose fetched version differs from the one in the catalogue. A lower version counts too, because
// restoring a snapshot can move versions back.
func (v *versions[T]) missing() []string {
	var names []string
	for name, index := range v.announced {
		if have := v.fetched[name]; have == nil || v.index(have) != index {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// add stores a server's answer, and reports whether it had anything new.
func (v *versions[T]) add(answer map[string]*T) (news bool) {
	for name, secret := range answer {
		have := v.fetched[name]
		if secret != nil && v.announced[name] != 0 && (have == nil || v.index(have) != v.index(secret)) {
			v.fetched[name] = secret
			news = true
		}
	}
	return news
}

// held returns every secret that the catalogue lists. The value is nil if no version of the secret has been fetched yet.
func (v *versions[T]) held() map[string]*T {
	out := make(map[string]*T, len(v.announced))
	for name := range v.announced {
		out[name] = v.fetched[name]
	}
	return out
}

// secrets holds the TLS certificates and user credentials that the catalogue lists for the ingress.
type secrets struct {
	cfg    Config
	wanted chan struct{}

	mu       sync.Mutex
	keyPairs versions[routing.KeyPair]
	users    versions[routing.Users]
	unsaved  bool

	// The file has a JSON object of certificates by their hosts, and one more for each change. saved is their sum. Only run uses these.
	file  durable.Journal
	saved map[string]*routing.KeyPair
}

func newSecrets(cfg Config) *secrets {
	s := &secrets{
		cfg:      cfg,
		wanted:   make(chan struct{}, 1),
		keyPairs: versions[routing.KeyPair]{fetched: map[string]*routing.KeyPair{}, index: func(p *routing.KeyPair) uint64 { return p.Index }},
		users:    versions[routing.Users]{fetched: map[string]*routing.Users{}, index: func(u *routing.Users) uint64 { return u.Index }},
	}
	s.file.Path = cfg.File
	saved, err := readKeyPairs(cfg.File)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("HTTPS waits for the servers: the saved certificates cannot be read", "file", cfg.File, "error", err)
	}
	maps.Copy(s.keyPairs.fetched, saved)
	return s
}

// readKeyPairs reads the file. It leaves out a last change that a crash has torn.
func readKeyPairs(path string) (saved map[string]*routing.KeyPair, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	objects := json.NewDecoder(bytes.NewReader(data))
	if err := objects.Decode(&saved); err != nil {
		return nil, err
	}
	for objects.Decode(&saved) == nil { // each adds to the map
	}
	return saved, nil
}

// want tells the run goroutine to fetch the secrets that a catalogue's routes need.
func (s *secrets) want(c *Catalog) {
	keyPairs := map[string]uint64{}
	users := map[string]uint64{}
	wantHost := func(host string) {
		if certificate := c.Certificates[host]; certificate != nil && certificate.KeyIndex != 0 {
			keyPairs[host] = certificate.KeyIndex
		}
	}
	for _, e := range c.Entries {
		if !e.Served() {
			continue
		}
		if e.Route.HTTPS != model.HTTPSOff {
			wantHost(e.Host)
			wantHost(model.AnyHost)
		}
		if e.UsersIndex != 0 {
			users[routing.Key(e.Namespace, e.UsersVariable())] = e.UsersIndex
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved = s.keyPairs.announce(keyPairs) || s.unsaved
	s.users.announce(users)
	wake.Signal(s.wanted)
}

func (s *secrets) held() (map[string]*routing.KeyPair, map[string]*routing.Users) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keyPairs.held(), s.users.held()
}

// run fetches missing secrets until ctx ends, and calls fetched whenever new ones have arrived.
func (s *secrets) run(ctx context.Context, fetched func()) {
	var again <-chan time.Time
	var pause time.Duration
	for {
		select {
		case <-s.wanted:
		case <-again:
		case <-ctx.Done():
			if s.file.HasChanges() { // an earlier release reads only one object
				s.write(s.file.Replace, s.saved)
			}
			return
		}
		complete, err := s.fetch(ctx, fetched)
		s.save()
		if complete {
			again = nil
			pause = 0
			continue
		}
		next := retry.Double(pause, fetchMin, fetchMax)
		if next == fetchMax && pause < fetchMax {
			s.cfg.Logger.Warn("the ingress lacks certificates or users, because no server has given them yet", "error", err)
		}
		pause = next
		again = time.After(retry.Jitter(pause))
	}
}

// fetch requests each missing secret once, and reports whether all secrets are now present.
func (s *secrets) fetch(ctx context.Context, fetched func()) (complete bool, err error) {
	var requests []*msg.IngressSecretsRequest
	s.mu.Lock()
	for names := range slices.Chunk(s.users.missing(), msg.MaxIngressSecrets) {
		requests = append(requests, &msg.IngressSecretsRequest{Variables: names})
	}
	for names := range slices.Chunk(s.keyPairs.missing(), msg.MaxIngressSecrets) {
		requests = append(requests, &msg.IngressSecretsRequest{Hosts: names})
	}
	s.mu.Unlock()
	for _, r := range requests {
		limited, cancel := context.WithTimeout(ctx, fetchTimeout)
		resp, err := s.cfg.Secrets(limited, r)
		cancel()
		if err != nil {
			return false, err
		}
		if s.add(resp) {
			fetched()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.users.missing())+len(s.keyPairs.missing()) == 0, nil
}

func (s *secrets) add(resp *msg.IngressSecretsResponse) (news bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	news = s.keyPairs.add(resp.KeyPairs)
	s.unsaved = s.unsaved || news
	return s.users.add(resp.Users) || news
}

// save writes the certificates that do not come from a variable, if they have changed.
func (s *secrets) save() {
	s.mu.Lock()
	if !s.unsaved {
		s.mu.Unlock()
		return
	}
	s.unsaved = false
	saved := maps.Clone(s.keyPairs.fetched)
	s.mu.Unlock()
	maps.DeleteFunc(saved, func(_ string, p *routing.KeyPair) bool { return p == nil || p.Source == routing.SourceVariable })
	changes, removes := map[string]*routing.KeyPair{}, false
	for host, pair := range saved {
		if pair != s.saved[host] {
			changes[host] = pair
		}
	}
	for host := range s.saved {
		removes = removes || saved[host] == nil
	}
	s.saved = saved
	if removes || s.file.NeedsWhole() { // a private key does not outstay its route
		s.write(s.file.Replace, saved)
	} else if len(changes) > 0 {
		s.write(s.file.Append, changes)
	}
}

func (s *secrets) write(to func([]byte) error, pairs map[string]*routing.KeyPair) {
	data, err := json.Marshal(pairs)
	if err == nil {
		err = to(data)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot save the ingress's certificates, which are needed to boot without servers", "error", err)
	}
}
