package image

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/plugins"
)

// reportEvery is the interval between progress reports of a pull.
const reportEvery = 500 * time.Millisecond

// pull is a pull in progress. Callers with the same request share it.
type pull struct {
	waiting     int // number of callers; guarded by Store.mu
	cancel      context.CancelFunc
	ended       chan struct{}
	done, total atomic.Int64
	image       *Image
	err         error
	loads       bool    // the image is loaded from an archive, not pulled
	tenant      *Tenant // nil for the operator
	repository  string  // empty for an archive
	owner       string  // the namespace whose credentials are used; empty if the pull needs no job's credentials
	blobDir     string
	job         string
	trust       *plugins.ImageTrust
}

// ErrRemote is returned if a Request has Local set, but cannot be served without asking a registry.
var ErrRemote = errors.New("a registry must be asked")

// RateLimited reports whether a pull failed because of a registry's rate limit. A rate-limited pull is not retried if the store
// already has an image of that name.
func RateLimited(err error) bool {
	e, ok := errors.AsType[*registry.Error](err)
	return ok && e.Kind == registry.Limited
}

// name returns the name that the request asks for, with its pinned digest.
func (r *Request) name() (Name, error) {
	n, err := ParseName(r.Ref)
	if err != nil || r.Digest == "" {
		return n, err
	}
	if !digestForm().MatchString(r.Digest) {
		return n, fmt.Errorf("image %s: %q is not a digest", r.Ref, r.Digest)
	}
	n.Digest = r.Digest
	return n, nil
}

// accepts reports whether a local image may stand for the name n without a word from its registry. A digest that a job has written
// counts only in a repository that is known to have it, because a namespace's rules judge the name.
func (r *Request) accepts(n Name, img *Image) bool {
	if n.Digest == "" {
		return !r.Fresh
	}
	return r.Digest != "" || r.Tenant == nil || n.Host == "" || slices.Contains(img.repositories, n.repository()) ||
		slices.ContainsFunc(img.Names, func(name string) bool { return inRepository(name, n.repository()) })
}

// Pull makes an image available locally. It contacts a registry if r.Tenant has no access to a local image with that digest or name, if
// that is not known to meet r.Trust, or if r.Fresh is set and no digest is given. report may be nil, and is never called
// concurrently.
func (s *Store) Pull(ctx context.Context, r Request, report func(Progress)) (*Image, error) {
	n, err := r.name()
	if err != nil {
		return nil, err
	}
	img, err := s.Find(n.String())
	if err == nil && img.Serves(r.Tenant) && r.accepts(n, img) && Supply(s.o.Dir, img.Digest, r.BlobDir, r.Tenant) {
		if img.Meets(n, r.Trust) {
			return img, s.touch(img.Digest)
		}
		if img.Loaded && !r.Fresh && !r.Local {
			return nil, refuseLoaded(r.Ref, img)
		}
	}
	if n.Host == "" {
		return nil, fmt.Errorf("image %s: %w, and a digest alone names no registry", n, ErrNotFound)
	}
	if r.Local {
		return nil, ErrRemote
	}
	as := func(auth *Auth, source string) (*Image, error) {
		var c *registry.Credentials
		key := fmt.Sprint(n, r.Fresh, r.Tenant, r.BlobDir, r.Trust)
		p := &pull{tenant: r.Tenant, repository: n.repository(), blobDir: r.BlobDir, job: r.Job, trust: r.Trust}
		if auth != nil && auth.Username != "" {
			c = registry.Password(auth.Username, auth.Password, source)
			key = fmt.Sprintf("%s %q %q", key, auth.Username, auth.Password)
		}
		if c != nil && auth == r.Auth && r.Tenant != nil {
			p.owner = r.Tenant.Namespace
		}
		return s.wait(ctx, key, s.join(key, n, c, p), report)
	}
	if r.Auth != nil || r.Login == nil {
		return as(r.Auth, "the job")
	}
	img, err = as(r.Login, "steppe registry login")
	if e := (*registry.Error)(nil); errors.As(err, &e) && e.Kind == registry.Refused { // an expired login must not prevent pulling public images
		if img, again := as(nil, ""); again == nil {
			s.o.Log.Warn("an image was pulled without the cluster's login", "error", err)
			return img, nil
		}
	}
	return img, err
}

// join returns the running pull with this key, or starts p if there is none.
func (s *Store) join(key string, n Name, auth *registry.Credentials, p *pull) *pull {
	s.mu.Lock()
	defer s.mu.Unlock()
	if running := s.pulls[key]; running != nil {
		running.waiting++
		return running
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.waiting = 1
	p.cancel = cancel
	p.ended = make(chan struct{})
	s.pulls[key] = p
	s.background.Go(func() {
		defer cancel()
		p.image, p.err = s.pull(ctx, n, auth, p)
		s.mu.Lock()
		if s.pulls[key] == p {
			delete(s.pulls, key)
		}
		s.mu.Unlock()
		close(p.ended)
	})
	return p
}

// wait waits for a pull and reports its progress. The pull is canceled when its last caller gives up.
func (s *Store) wait(ctx context.Context, key string, p *pull, report func(Progress)) (*Image, error) {
	if report == nil {
		report = func(Progress) {}
	}
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for {
		select {
		case <-p.ended:
			if p.err == nil {
				report(Progress{p.total.Load(), p.total.Load()})
			}
			return p.image, p.err
		case <-tick.C:
			report(Progress{p.done.Load(), p.total.Load()})
		case <-ctx.Done():
			s.mu.Lock()
			p.waiting--
			last := p.waiting == 0
			if last && s.pulls[key] == p {
				delete(s.pulls, key) // later callers start a new pull
			}
			s.mu.Unlock()
			if last {
				p.cancel()
				<-p.ended
			}
			return nil, context.Cause(ctx)
		}
	}
}

// pull tries the registry's mirrors in order, then the registry itself. Layers from a failed attempt are reused.
func (s *Store) pull(ctx context.Context, n Name, auth *registry.Credentials, p *pull) (*Image, error) {
	var failed error
	here, err := s.Find(n.String())
	impatient := err == nil && here.Serves(p.tenant) && here.Meets(n, p.trust)
	for _, m := range s.o.Registries[n.Host].Mirrors {
		src, err := s.mirror(ctx, m, n, impatient)
		if err == nil {
			var img *Image
			if img, err = s.pullFrom(ctx, src, n, p); err == nil {
				return img, nil
			}
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if errors.Is(err, errFull) {
			return nil, explain(ctx, n, nil, err, nil) // another source would not help
		}
		s.o.Log.Warn("skipping a mirror", "mirror", m, "image", n.String(), "error", err)
		failed = err
	}
	src, err := s.client(ctx, registry.Options{Host: n.Host, Repository: n.Repository, Credentials: auth, Impatient: impatient})
	if err == nil {
		var img *Image
		if img, err = s.pullFrom(ctx, src, n, p); err == nil {
			return img, nil
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return nil, explain(ctx, n, src, err, failed)
}

func (s *Store) pullFrom(ctx context.Context, src *registry.Client, n Name, p *pull) (*Image, error) {
	c, err := s.resolveFor(ctx, src, n, p)
	if err != nil {
		s.rereadCertificates()
		return nil, err
	}
	signer, err := s.checkSignature(ctx, src, n, c, p.trust)
	if err != nil {
		return nil, err
	}
	img, err := s.install(ctx, c, []string{n.String()}, p)
	if err == nil {
		err = s.noteOrigin(n, img.Digest, signer)
	}
	owner := ""
	if p.owner != "" {
		owner = p.tenant.Key()
	}
	if err == nil {
		img, err = s.grant(img.Digest, owner)
	}
	if err != nil || !img.Loaded {
		return img, err
	}
	img.Loaded = false
	return img, s.markPulled(img.Digest)
}

// resolve resolves a name to an image's content. A tag is checked with HEAD first, so that an image that is
// already stored does not count against the registry's pull limit.
func (s *Store) resolve(ctx context.Context, src *registry.Client, through source, n Name, known func(string) bool) (*content, error) {
	if n.Digest == "" {
		digest, err := src.Digest(ctx, n.Tag)
		if err == nil && known(digest) {
			return &content{digest: digest}, nil
		}
		// For other failures, try GET: its response has the registry's error message, and some registries lack
		// HEAD.
		if e, ok := errors.AsType[*registry.Error](err); ok && e.Temporary() {
			return nil, err
		}
	}
	return read(ctx, through, n.reference(), n.Digest, s.machine, known)
}

func (s *Store) has(digest string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.images[digest] != nil
}

// install fetches an image's layers, writes its record and gives it the names.
func (s *Store) install(ctx context.Context, c *content, names []string, p *pull) (*Image, error) {
	if len(c.layers) == 0 { // already stored
		return s.name(c.digest, names)
	}
	p.total.Store(s.missing(c))
	p.done.Store(0)
	keys, err := s.fillFor(ctx, c, p)
	if err != nil {
		if errors.Is(err, errFull) {
			_, sweepErr := s.sweep(0) // free the layers that this failed pull had completed
			err = joinErrors(err, sweepErr)
		}
		return nil, err
	}
	defer s.unpin(keys)
	r := &record{Digest: c.digest, Created: c.created, Config: c.config, Boot: s.boot, Loaded: p.loads, audience: audience{Access: restricted}}
	if c.manifest != c.digest {
		r.Manifest = c.manifest
	}
	s.mu.RLock()
	for _, key := range keys {
		r.Layers = append(r.Layers, layerRef{key, s.layers[key].size})
	}
	s.mu.RUnlock()
	if err := s.record(r); err != nil {
		return nil, err
	}
	s.syncInBackground(r.Digest)
	return s.name(r.Digest, names)
}

// missing returns the number of bytes that must be fetched.
func (s *Store) missing(c *content) (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, l := range c.layers {
		if s.layers[l.diff] == nil {
			bytes += max(l.size, 0)
		}
	}
	return bytes
}
