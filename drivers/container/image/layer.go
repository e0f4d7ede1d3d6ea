package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image/unpack"
	"golang.org/x/sys/unix"
)

const (
	filesDir  = "fs"
	layerFile = "layer.json"
	// chained is the key prefix of layers whose content depends on the layers below them, because they have hard
	// links to lower files or contain directories without a tar entry of their own.
	chained = "c-"
	// maxTail limits the padding after the end of a tar. No known program writes that much.
	maxTail = 64 << 20
)

// layerMeta is the metadata that is stored next to a layer's files.
type layerMeta struct {
	Size int64
	Boot string // the boot ID at the time of unpacking
}

func (s *Store) layerPath(key string) string { return s.path("layers", key, filesDir) }

// loadLayers handles layers that belong to no image, which an interrupted pull leaves behind. It keeps them unless
// the machine has rebooted since.
func (s *Store) loadLayers() error {
	entries, err := os.ReadDir(s.path("layers"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if s.layers[e.Name()] != nil {
			continue
		}
		dir := s.path("layers", e.Name())
		var note layerMeta
		data, err := os.ReadFile(filepath.Join(dir, layerFile))
		if err == nil {
			err = json.Unmarshal(data, &note)
		}
		if err == nil && note.Boot == s.boot {
			s.layers[e.Name()] = &layer{size: note.Size, last: time.Now()}
			continue
		}
		if err := unpack.Remove(dir); err != nil {
			return err
		}
	}
	return nil
}

// unfinished is an unpacked layer that cannot be completed until the layers below it are available.
type unfinished struct {
	dir  string // temporary directory
	rest *unpack.Rest
}

// layer finds or fetches a layer and pins it, which prevents its removal until unpin is called. A layer that can be completed
// only with the layers below it is returned as unfinished instead, and will be stored under the key chain.
func (s *Store) layer(ctx context.Context, p layerSource, chain string, done *atomic.Int64) (key string, open *unfinished, err error) {
	for {
		s.mu.Lock()
		for _, key := range []string{p.diff, chain} {
			if l := s.layers[key]; l != nil {
				l.pins++
				s.mu.Unlock()
				return key, nil, nil
			}
		}
		other := s.fetching[p.diff]
		if other == nil {
			mine := make(chan struct{})
			s.fetching[p.diff] = mine
			s.mu.Unlock()
			key, open, err = s.fetch(ctx, p, done)
			s.mu.Lock()
			delete(s.fetching, p.diff)
			if l := s.layers[key]; l != nil && err == nil {
				l.repository = p.repository
			}
			s.mu.Unlock()
			close(mine)
			return key, open, err
		}
		s.mu.Unlock()
		select { // if the other fetch fails, try again: this pull may have another registry or better credentials
		case <-other:
		case <-ctx.Done():
			return "", nil, context.Cause(ctx)
		}
	}
}

// fetch unpacks a layer from its source.
func (s *Store) fetch(ctx context.Context, p layerSource, done *atomic.Int64) (key string, open *unfinished, err error) {
	release, err := s.slots.Acquire(ctx, p.namespace)
	if err != nil {
		return "", nil, context.Cause(ctx)
	}
	defer release()
	dir, err := os.MkdirTemp(s.tmp, "layer-")
	if err != nil {
		return "", nil, err
	}
	defer func() {
		if err != nil {
			err = joinErrors(err, unpack.Remove(dir))
		}
	}()
	files := filepath.Join(dir, filesDir)
	if err := os.Mkdir(files, 0o755); err != nil {
		return "", nil, err
	}
	rest, err := s.unpack(ctx, files, p, done)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = fmt.Errorf("%w: %w", errFull, err)
	}
	if err != nil {
		return "", nil, err
	}
	if rest.Skipped > 0 {
		s.o.Log.Info("a layer has devices or extended attributes that cannot be created on this node", "layer", p.diff, "count", rest.Skipped)
	}
	if rest.Open() {
		return "", &unfinished{dir, rest}, nil
	}
	return p.diff, nil, s.place(dir, p.diff, rest.Bytes)
}

// unpack writes a layer's files and checks both of its hashes.
func (s *Store) unpack(ctx context.Context, files string, p layerSource, done *atomic.Int64) (*unpack.Rest, error) {
	ctx, cancel := context.WithCancel(ctx)
	blob, err := p.open(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	defer blob.Close()
	packed, plain := sha256.New(), sha256.New()
	in, err := Decompress(&countingReader{in: blob, sum: packed, done: done})
	if err != nil {
		cancel()
		return nil, fmt.Errorf("layer %s: %w", short(p.diff), err)
	}
	defer in.Close()
	a := readAhead(io.TeeReader(in, plain))
	defer a.stop()
	defer cancel() // must run before the deferred stop, which waits for the reader
	rest, err := unpack.Layer(ctx, files, a, unpack.Limits{Take: s.budget.take})
	if err == nil {
		err = drain(a)
	}
	if err != nil {
		return nil, fmt.Errorf("layer %s: %w", short(p.diff), err)
	}
	if got := hexOf(packed); p.blob != "" && "sha256:"+got != p.blob {
		return nil, fmt.Errorf("layer %s is damaged: received sha256:%s instead of %s", short(p.diff), got, p.blob)
	}
	if got := hexOf(plain); got != p.diff {
		return nil, fmt.Errorf("layer %s is damaged: unpacked it is %s", short(p.diff), short(got))
	}
	return rest, nil
}

// drain reads the bytes after the end of a tar, because the layer's compressed and uncompressed hashes both cover them.
func drain(in io.Reader) error {
	n, err := io.CopyN(io.Discard, in, maxTail)
	if n == maxTail {
		return fmt.Errorf("more than %s follow the end of its archive", megabytes(maxTail))
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func hexOf(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)) }

// short abbreviates a hash for messages.
func short(hash string) string { return hash[:min(len(hash), 12)] }

// countingReader hashes and counts what is read.
type countingReader struct {
	in   io.Reader
	sum  hash.Hash
	done *atomic.Int64
}

// Read implements io.Reader.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	c.sum.Write(p[:n])
	c.done.Add(int64(n))
	return n, err
}

// place moves an unpacked layer to its final path and pins it.
func (s *Store) place(dir, key string, size int64) error {
	note, err := json.Marshal(layerMeta{Size: size, Boot: s.boot})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, layerFile), note, 0o600); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	err = os.Rename(dir, s.path("layers", key))
	if errors.Is(err, fs.ErrExist) || errors.Is(err, unix.ENOTEMPTY) { // another process was faster
		err = unpack.Remove(dir)
	}
	if err != nil {
		return err
	}
	l := s.layers[key]
	if l == nil {
		l = &layer{size: size}
		s.layers[key] = l
	}
	l.pins++
	return nil
}

// unpin releases layers that a pull has pinned, once its image record is written or it has failed.
func (s *Store) unpin(keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, key := range keys {
		if l := s.layers[key]; l != nil {
			l.pins--
			l.last = now
		}
	}
}

// chains returns for each layer the key to use if it depends on the layers below it.
func chains(parts []layerSource) []string {
	out := make([]string, len(parts))
	id := ""
	for i, p := range parts {
		sum := sha256.Sum256([]byte(strings.TrimSpace(id + " " + p.diff)))
		id = hex.EncodeToString(sum[:])
		out[i] = chained + id
	}
	return out
}

// fill fetches the missing layers of an image, pins all of its layers and returns their keys.
func (s *Store) fill(ctx context.Context, c *content, done *atomic.Int64) (keys []string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	type result struct {
		i    int
		key  string
		open *unfinished
		err  error
	}
	results := make(chan result, len(c.layers))
	names := chains(c.layers)
	for i, p := range c.layers {
		go func() {
			key, open, err := s.layer(ctx, p, names[i], done)
			results <- result{i, key, open, err}
		}()
	}
	keys = make([]string, len(c.layers))
	open := make([]*unfinished, len(c.layers))
	for range c.layers {
		r := <-results
		if r.err != nil && err == nil {
			err = r.err
			cancel(err) // abort the other layer fetches with the same error
		}
		keys[r.i], open[r.i] = r.key, r.open
	}
	for i, u := range open {
		if u == nil {
			continue
		}
		if err == nil {
			if err = u.rest.Finish(filepath.Join(u.dir, filesDir), s.lowers(keys[:i])); err == nil {
				err = s.place(u.dir, names[i], u.rest.Bytes)
			}
		}
		if err != nil {
			err = joinErrors(err, unpack.Remove(u.dir))
			continue
		}
		keys[i] = names[i]
	}
	if err != nil {
		s.unpin(slices.DeleteFunc(keys, func(k string) bool { return k == "" }))
		return nil, err
	}
	return keys, nil
}

// lowers are the directories of layers, the topmost first.
func (s *Store) lowers(keys []string) []string {
	out := make([]string, 0, len(keys))
	for _, key := range slices.Backward(keys) {
		out = append(out, s.layerPath(key))
	}
	return out
}
