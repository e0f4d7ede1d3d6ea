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
	"github.com/steppe-project/steppe/internal/seq"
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
	index     func(*T) uint64
	announced map[string]uint64
	fetched   map[string]*T
	// missing has the names whose fetched version differs from the announced one. A lower version counts too, because restoring a
	// snapshot can move versions back. changed has those that the table lacks, and unsaved those that the file may lack.
	missing, changed, unsaved map[string]bool
}

func newVersions[T any](index func(*T) uint64) versions[T] {
	return versions[T]{index, map[string]uint64{}, map[string]*T{}, map[string]bool{}, map[string]bool{}, map[string]bool{}}
}

// announce sets the version that is wanted of a secret. With 0, the secret is dropped.
func (v *versions[T]) announce(name string, index uint64) {
	v.changed[name] = true
	v.announced[name] = index
	if index == 0 {
		if v.fetched[name] != nil {
			v.unsaved[name] = true
		}
		delete(v.announced, name)
		delete(v.fetched, name)
	}
	v.noteMissing(name)
}

func (v *versions[T]) noteMissing(name string) {
	delete(v.missing, name)
	if wanted, have := v.announced[name], v.fetched[name]; wanted != 0 && (have == nil || v.index(have) != wanted) {
		v.missing[name] = true
	}
}

// add stores a server's answer, and reports whether it had anything new.
func (v *versions[T]) add(answer map[string]*T) (news bool) {
	for name, secret := range answer {
		have := v.fetched[name]
		if secret != nil && v.announced[name] != 0 && (have == nil || v.index(have) != v.index(secret)) {
			v.fetched[name], v.changed[name], v.unsaved[name] = secret, true, true
			v.noteMissing(name)
			news = true
		}
	}
	return news
}

// names returns those that are announced or fetched.
func (v *versions[T]) names() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(v.announced)), maps.Keys(v.fetched))
}

// handTo updates a map of every announced secret, in which one that has not been fetched is nil. It returns the names that have changed.
func (v *versions[T]) handTo(held map[string]*T) (names []string) {
	for name := range v.changed {
		names = append(names, name)
		held[name] = v.fetched[name]
		if v.announced[name] == 0 {
			delete(held, name)
		}
	}
	v.changed = map[string]bool{}
	return names
}

// secrets holds the TLS certificates and user credentials that the catalogue lists for the ingress.
type secrets struct {
	cfg    Config
	wanted chan struct{}

	mu       sync.Mutex
	keyPairs versions[routing.KeyPair]
	users    versions[routing.Users]
	// keyIndexes has the catalogue's version of each certificate. hosts and variables count the routes that need a certificate or users.
	keyIndexes       map[string]uint64
	hosts, variables map[string]int

	// The file has a JSON object of certificates by their hosts, and one more for each change. saved is their sum. Only run uses these.
	file  durable.Journal
	saved map[string]*routing.KeyPair
}

func newSecrets(cfg Config) *secrets {
	s := &secrets{
		cfg:      cfg,
		wanted:   make(chan struct{}, 1),
		keyPairs: newVersions(func(p *routing.KeyPair) uint64 { return p.Index }),
		users:    newVersions(func(u *routing.Users) uint64 { return u.Index }),
	}
	s.file.Path = cfg.File
	saved, err := readKeyPairs(cfg.File)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("HTTPS waits for the servers: the saved certificates cannot be read", "file", cfg.File, "error", err)
	}
	maps.Copy(s.keyPairs.fetched, saved)
	s.saved = maps.Clone(s.keyPairs.fetched)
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

// want tells the run goroutine to fetch the secrets that the routes need after an update.
func (s *secrets) want(u *Update) {
	s.mu.Lock()
	defer s.mu.Unlock()
	added, removed := u.Added, u.Removed
	var hosts, variables []string
	if u.Full {
		added, removed, hosts, variables = u.Entries, nil, s.keyPairs.names(), s.users.names()
		s.keyIndexes, s.hosts, s.variables = map[string]uint64{}, map[string]int{}, map[string]int{}
	}
	for host, certificate := range u.Certificates {
		hosts = append(hosts, host)
		delete(s.keyIndexes, host)
		if certificate != nil {
			s.keyIndexes[host] = certificate.KeyIndex
		}
	}
	count := func(e *routing.Entry, by int) {
		if e.Route.HTTPS != model.HTTPSOff {
			hosts = append(hosts, e.Host, model.AnyHost)
			s.hosts[e.Host] += by
			s.hosts[model.AnyHost] += by
		}
		if e.UsersIndex != 0 {
			key := routing.Key(e.Namespace, e.UsersVariable())
			variables = append(variables, key)
			s.variables[key] += by
			if by > 0 {
				s.users.announce(key, e.UsersIndex)
			}
		}
	}
	for _, e := range seq.Select(removed, (*routing.Entry).Served) {
		count(e, -1)
	}
	for _, e := range seq.Select(added, (*routing.Entry).Served) {
		count(e, 1)
	}
	for _, host := range hosts {
		index := s.keyIndexes[host]
		if s.hosts[host] == 0 {
			delete(s.hosts, host)
			index = 0
		}
		s.keyPairs.announce(host, index)
	}
	for _, key := range seq.Select(variables, func(key string) bool { return s.variables[key] == 0 }) {
		delete(s.variables, key)
		s.users.announce(key, 0)
	}
	wake.Signal(s.wanted)
}

// handTo brings the secrets of a table up to date.
func (s *secrets) handTo(t *table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.changes.Hosts = append(t.changes.Hosts, s.keyPairs.handTo(t.KeyPairs)...)
	t.changes.Users = append(t.changes.Users, s.users.handTo(t.Users)...)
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
	for names := range slices.Chunk(seq.SortedKeys(s.users.missing), msg.MaxIngressSecrets) {
		requests = append(requests, &msg.IngressSecretsRequest{Variables: names})
	}
	for names := range slices.Chunk(seq.SortedKeys(s.keyPairs.missing), msg.MaxIngressSecrets) {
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
	return len(s.users.missing)+len(s.keyPairs.missing) == 0, nil
}

func (s *secrets) add(resp *msg.IngressSecretsResponse) (news bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	news = s.keyPairs.add(resp.KeyPairs)
	return s.users.add(resp.Users) || news
}

// save writes the certificates that do not come from a variable, if they have changed.
func (s *secrets) save() {
	changes, removes := map[string]*routing.KeyPair{}, false
	s.mu.Lock()
	for host := range s.keyPairs.unsaved {
		if pair := s.keyPairs.fetched[host]; pair != nil && pair.Source != routing.SourceVariable {
			changes[host], s.saved[host] = pair, pair
		} else if s.saved[host] != nil {
			delete(s.saved, host)
			removes = true
		}
	}
	s.keyPairs.unsaved = map[string]bool{}
	s.mu.Unlock()
	switch {
	case removes, len(changes) > 0 && s.file.NeedsWhole(): // a private key does not outstay its route
		s.write(s.file.Replace, s.saved)
	case len(changes) > 0:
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
