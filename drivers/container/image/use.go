package image

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// markFile is an empty file. The usage files of tasks are hard links to it, since a link costs a fifth of a
	// new file.
	markFile = "mark"
	// lastEvery is the granularity with which an image's last use is persisted.
	lastEvery   = time.Hour
	prefixBytes = 32 // hex digits of the digest in the name of a usage file
	maxFileName = 255
)

// Use records that a task uses an image until Release is called. user identifies the task. The record survives a
// restart of this process, but not a reboot. Each user has one image, and calls for the same user must not be
// concurrent.
func (s *Store) Use(digest, user string) error {
	s.mu.Lock()
	r := s.images[s.names[digest]]
	if r == nil {
		s.mu.Unlock()
		return fmt.Errorf("image %s: %w", digest, ErrNotFound)
	}
	former := s.release(user)
	r.use.users[user] = true
	r.use.last = time.Now()
	s.users[user] = r.Digest
	s.mu.Unlock()
	if former == r.Digest {
		return nil
	}
	err := s.noteUser(r.Digest, user)
	if err == nil && former != "" {
		err = s.forgetUser(former, user)
	}
	if err != nil {
		s.mu.Lock()
		s.release(user)
		s.mu.Unlock()
		return fmt.Errorf("image store: %w", err)
	}
	return nil
}

// Release ends a task's use of its image, after its root file system was unmounted. It does nothing for an unknown
// user.
func (s *Store) Release(user string) error {
	s.mu.RLock()
	digest := s.users[user]
	s.mu.RUnlock()
	if digest == "" {
		return nil
	}
	if err := s.forgetUser(digest, user); err != nil {
		return fmt.Errorf("image store: %w", err)
	}
	s.mu.Lock()
	s.release(user)
	s.mu.Unlock()
	return s.touch(digest)
}

// release removes a user from memory and returns the digest of its image. The caller holds s.mu.
func (s *Store) release(user string) string {
	digest := s.users[user]
	delete(s.users, user)
	if r := s.images[digest]; r != nil {
		delete(r.use.users, user)
	}
	return digest
}

// touch notes that an image was used now.
func (s *Store) touch(digest string) error {
	now := time.Now()
	s.mu.Lock()
	r := s.images[digest]
	if r == nil {
		s.mu.Unlock()
		return nil
	}
	r.use.last = now
	known := now.Sub(r.use.saved) < lastEvery
	if !known {
		r.use.saved = now
	}
	s.mu.Unlock()
	if known {
		return nil
	}
	if err := os.Chtimes(s.recordPath(digest), now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("image store: %w", err)
	}
	return nil
}

// userPath returns the path of a usage file. Its name contains the digest and the user. If that would be too long,
// it contains a hash of the user instead, and the second result is false.
func (s *Store) userPath(digest, user string) (path string, says bool) {
	prefix := digest[len("sha256:"):][:prefixBytes]
	if name := prefix + "-" + url.PathEscape(user); len(name) <= maxFileName {
		return s.path("users", s.boot, name), true
	}
	sum := sha256.Sum256([]byte(user))
	return s.path("users", s.boot, prefix+"="+hex.EncodeToString(sum[:])), false
}

// noteUser creates a usage file. If the user does not fit in the file's name, it is stored as the content.
func (s *Store) noteUser(digest, user string) error {
	path, says := s.userPath(digest, user)
	if says && os.Link(s.path("users", s.boot, markFile), path) == nil {
		return nil
	}
	return os.WriteFile(path, []byte(user), 0o600)
}

func (s *Store) forgetUser(digest, user string) error {
	path, _ := s.userPath(digest, user)
	return durable.Remove(path)
}

// loadUsers reads the usage files. Tasks of earlier boots have ended, but their images count as used just now,
// because the tasks may start again.
func (s *Store) loadUsers() error {
	images := make(map[string]*record, len(s.images))
	for digest, r := range s.images {
		images[digest[len("sha256:"):][:prefixBytes]] = r
	}
	boots, err := os.ReadDir(s.path("users"))
	if err != nil {
		return err
	}
	for _, b := range boots {
		if err := s.loadBoot(b.Name(), images); err != nil {
			return err
		}
	}
	return os.WriteFile(s.path("users", s.boot, markFile), nil, 0o600)
}

// loadBoot reads the usage files of one boot. images is keyed by digest prefix.
func (s *Store) loadBoot(boot string, images map[string]*record) error {
	entries, err := os.ReadDir(s.path("users", boot))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if len(e.Name()) <= prefixBytes {
			continue
		}
		r := images[e.Name()[:prefixBytes]]
		if r == nil {
			s.o.Log.Warn("a task uses an image that is gone", "file", s.path("users", boot, e.Name()))
			continue
		}
		if boot != s.boot {
			if err := s.touch(r.Digest); err != nil {
				return err
			}
			continue
		}
		user, err := s.userOf(e.Name())
		if err != nil {
			return err
		}
		s.users[user] = r.Digest
		r.use.users[user] = true
		r.use.last = time.Now()
	}
	if boot == s.boot {
		return nil
	}
	return os.RemoveAll(s.path("users", boot))
}

func (s *Store) userOf(name string) (string, error) {
	if name[prefixBytes] == '-' {
		return url.PathUnescape(name[prefixBytes+1:])
	}
	data, err := os.ReadFile(s.path("users", s.boot, name))
	return string(data), err
}
