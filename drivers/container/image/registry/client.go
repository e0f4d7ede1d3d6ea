package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

const (
	maxManifestBytes = 4 << 20 // the limit of Docker's registry
	maxErrorBytes    = 64 << 10
	maxTags          = 1000
)

// Options say where a repository is and how to speak to it.
type Options struct {
	// Host is "name[:port]", Repository "library/redis".
	Host, Repository string
	// Credentials are sent if the registry asks for them. They may be nil.
	Credentials *Credentials
	// CredentialsErr is the error from looking up credentials. It is reported if the registry requires some.
	CredentialsErr error
	// Transport is the result of NewTransport for this host.
	Transport http.RoundTripper
	// Plain allows HTTP without TLS, tried when TLS does not work.
	Plain bool
	// Push asks for tokens that may also write.
	Push bool
	// Impatient makes a request fail at once when it hits a rate limit. It is for callers that can do without an
	// answer.
	Impatient bool
	// Stall is how long to wait for data before the request is retried once; 0 = 30 seconds.
	Stall time.Duration
	// Pause is the delay before the first retry, and doubles after each; 0 = 200 ms.
	Pause time.Duration
}

// Client speaks to one repository. It is safe for concurrent use.
type Client struct {
	o    Options
	http *http.Client

	mu     sync.Mutex
	scheme string // "" until the first answer
}

// Manifest is a manifest or index as the registry sent it.
type Manifest struct {
	MediaType string
	Body      []byte
}

// New returns a client. It does not connect yet.
func New(o Options) *Client {
	o.Stall = cmp.Or(o.Stall, 30*time.Second)
	o.Pause = cmp.Or(o.Pause, firstPause)
	c := &Client{o: o}
	c.http = &http.Client{
		Transport: &authenticator{client: c, logins: map[string]http.RoundTripper{}},
		CheckRedirect: func(_ *http.Request, via []*http.Request) error {
			if len(via) >= 10 {
				return errors.New("the registry redirects too many times")
			}
			return nil
		},
	}
	return c
}

// accepted is the Accept header for manifests.
var accepted = strings.Join([]string{
	"application/vnd.oci.image.index.v1+json",
	"application/vnd.docker.distribution.manifest.list.v2+json",
	"application/vnd.oci.image.manifest.v1+json",
	"application/vnd.docker.distribution.manifest.v2+json",
}, ", ")

// Manifest fetches the manifest with a tag or digest.
func (c *Client) Manifest(ctx context.Context, reference string) (*Manifest, error) {
	m, _, err := c.manifest(ctx, "manifests/"+reference)
	return m, err
}

func (c *Client) manifest(ctx context.Context, path string) (m *Manifest, header http.Header, err error) {
	err = c.retry(ctx, func() (err error) {
		var body []byte
		if body, header, err = c.read(ctx, http.MethodGet, path, accepted); err != nil {
			return err
		}
		kind, _, _ := strings.Cut(header.Get("Content-Type"), ";")
		m = &Manifest{MediaType: strings.TrimSpace(kind), Body: body}
		return nil
	})
	return m, header, err
}

// Referrers fetches a page of the index of the manifests that refer to a digest. page is "" for the first, and next is "" after the last.
func (c *Client) Referrers(ctx context.Context, digest, page string) (m *Manifest, next string, err error) {
	m, header, err := c.manifest(ctx, "referrers/"+digest+page)
	link, _, _ := strings.Cut(header.Get("Link"), ">")
	if _, query, more := strings.Cut(link, "?"); more { // only the query is followed, so that no request goes elsewhere
		next = "?" + query
	}
	return m, next, err
}

// Digest resolves a tag to a digest with a HEAD request, which Docker Hub does not count as a pull. It returns "" if the
// registry sends no digest.
func (c *Client) Digest(ctx context.Context, tag string) (digest string, err error) {
	err = c.retry(ctx, func() error {
		_, header, err := c.read(ctx, http.MethodHead, "manifests/"+tag, accepted)
		digest = header.Get("Docker-Content-Digest")
		return err
	})
	return digest, err
}

// Tags lists tags of the repository, a thousand at most.
func (c *Client) Tags(ctx context.Context) ([]string, error) {
	body, _, err := c.read(ctx, http.MethodGet, fmt.Sprintf("tags/list?n=%d", maxTags), "application/json")
	if err != nil {
		return nil, err
	}
	var list struct{ Tags []string }
	return list.Tags, json.Unmarshal(body, &list)
}

// read performs a request and returns its whole body, which must be small.
func (c *Client) read(ctx context.Context, method, what, accept string) ([]byte, http.Header, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(c.o.Stall, func() { cancel(c.stalled()) })
	defer watch.Stop()
	r, err := c.request(ctx, method, what, http.Header{"Accept": {accept}})
	if err != nil {
		return nil, nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(io.LimitReader(r.Body, maxManifestBytes+1))
	if err != nil {
		return nil, nil, c.unreachable(ctx, err)
	}
	if len(body) > maxManifestBytes {
		return nil, nil, &Error{Kind: Garbage, Host: c.o.Host, Text: fmt.Sprintf("its answer has more than %d bytes", maxManifestBytes)}
	}
	return body, r.Header, nil
}

// request sends a request for a path in the repository. Any status other than success is an error.
func (c *Client) request(ctx context.Context, method, what string, header http.Header) (*http.Response, error) {
	r, err := c.send(ctx, method, what, header)
	if err != nil {
		return nil, c.unreachable(ctx, err)
	}
	if r.StatusCode == http.StatusOK || r.StatusCode == http.StatusPartialContent {
		return r, nil
	}
	defer discard(r.Body)
	return nil, c.refusalOf(r)
}

// send sends a request over TLS, and falls back to plain HTTP if TLS fails and the options allow it.
func (c *Client) send(ctx context.Context, method, what string, header http.Header) (*http.Response, error) {
	c.mu.Lock()
	scheme := c.scheme
	c.mu.Unlock()
	schemes := []string{scheme}
	if scheme == "" {
		schemes = []string{"https"}
		if c.o.Plain {
			schemes = []string{"https", "http"}
		}
	}
	var first error
	for _, s := range schemes {
		req, err := http.NewRequestWithContext(ctx, method, s+"://"+server(c.o.Host)+"/v2/"+c.o.Repository+"/"+what, nil)
		if err != nil {
			return nil, err
		}
		req.Header = header.Clone()
		req.Header.Set("User-Agent", "steppe")
		r, err := c.http.Do(req)
		if err == nil {
			c.mu.Lock()
			c.scheme = s
			c.mu.Unlock()
			return r, nil
		}
		if _, answered := errors.AsType[*Error](err); answered || ctx.Err() != nil {
			return nil, err
		}
		if first == nil || errors.Is(first, http.ErrSchemeMismatch) {
			first = err
		}
	}
	return nil, first
}

// server returns the host to connect to for a registry. It differs from the name only for Docker Hub.
func server(host string) string {
	if host == DockerHub {
		return "registry-1.docker.io"
	}
	return host
}

func discard(body io.ReadCloser) {
	_, _ = io.CopyN(io.Discard, body, maxErrorBytes) // so that the connection can be used again
	body.Close()
}

// isRegistry reports whether credentials may be sent to an address.
func (c *Client) isRegistry(u *url.URL) bool {
	return u.Host == server(c.o.Host) && (u.Scheme == "https" || c.o.Plain)
}

// redacted returns a URL without its user information and query, which may be secret.
func redacted(u *url.URL) string { return u.Scheme + "://" + u.Host + u.Path }
