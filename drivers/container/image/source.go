package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/agext/levenshtein"
	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/plugins"
)

// client returns a registry client, filling in o from the store's settings. If o has no credentials, it uses those
// that docker login saved.
func (s *Store) client(ctx context.Context, o registry.Options) (*registry.Client, error) {
	o.Plain = o.Plain || s.o.Registries[o.Host].Insecure || isLoopback(o.Host)
	o.Pause = s.pause
	var err error
	if o.Transport, err = s.transport(o.Host); err != nil {
		return nil, err
	}
	if o.Credentials == nil {
		keys := registry.Keychain{Config: s.o.DockerConfig, Helper: s.o.CredentialHelper}
		o.Credentials, o.CredentialsErr = keys.Find(ctx, o.Host, o.Repository)
		if o.CredentialsErr != nil { // not fatal: public images need no credentials
			s.o.Log.Warn("contacting a registry without credentials", "registry", o.Host, "error", o.CredentialsErr)
		}
	}
	return registry.New(o), nil
}

// mirror returns a client for the mirror at "[http://]host[:port][/path]". The job's credentials are not sent to
// it.
func (s *Store) mirror(ctx context.Context, address string, n Name, impatient bool) (*registry.Client, error) {
	_, rest, ok := strings.Cut(address, "://")
	if !ok {
		rest = address
	}
	host, path, _ := strings.Cut(strings.Trim(rest, "/"), "/")
	if !hostForm().MatchString(host) {
		return nil, fmt.Errorf("%q is not a valid mirror address", address)
	}
	return s.client(ctx, registry.Options{
		Host: host, Repository: strings.TrimPrefix(path+"/"+n.Repository, "/"),
		Plain: strings.HasPrefix(address, "http://"), Impatient: impatient,
	})
}

// dockerCerts has a directory of certificates for each registry that needs some.
const dockerCerts = "/etc/docker/certs.d"

// transport returns the HTTP transport for a registry, which all pulls share.
func (s *Store) transport(host string) (http.RoundTripper, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.transports[host]; t != nil {
		return t, nil
	}
	r := s.o.Registries[host]
	t, err := registry.NewTransport(registry.TransportOptions{
		CAFile: r.CAFile, CertsDir: filepath.Join(dockerCerts, host), AnyCertificate: r.Insecure || isLoopback(host), Dial: s.dial,
	})
	if err != nil {
		return nil, err
	}
	s.transports[host] = t
	return t, nil
}

// rereadCertificates drops the cached transports, so that later pulls read the certificate files again. It is
// called after a failed pull, which the operator may fix by adding a certificate.
func (s *Store) rereadCertificates() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.transports {
		t.CloseIdleConnections()
	}
	clear(s.transports)
}

// isLoopback reports whether a registry is on this machine.
func isLoopback(host string) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	ip := net.ParseIP(strings.Trim(name, "[]"))
	return name == "localhost" || strings.HasSuffix(name, ".localhost") || ip != nil && ip.IsLoopback()
}

// explain builds the error of a failed pull for the job's author. It marks temporary failures as recoverable.
func explain(ctx context.Context, n Name, src *registry.Client, err, mirror error) error {
	var e *registry.Error
	temporary := errors.Is(err, errFull)
	if errors.As(err, &e) {
		temporary = e.Temporary()
		if e.Kind == registry.Unknown && src != nil {
			err = unknown(ctx, n, src)
		}
	}
	switch {
	case Untrusted(mirror) && !Untrusted(err):
		err = fmt.Errorf("%w. %s %w", mirror, errtext.MirrorsVerdict, err)
	case mirror != nil:
		err = fmt.Errorf("%w; %s %w", err, errtext.LastMirror, mirror)
	}
	err = fmt.Errorf("image %s: %w", n, err)
	local := n.Host == "localhost" && !errors.Is(err, errFull) || n.Host == registry.DockerHub && !temporary // such names are used for locally built images
	if local && !Untrusted(err) {
		err = fmt.Errorf("%w. If no registry has this image, load it with steppe image load", err)
	}
	if temporary {
		return plugins.Recoverable(err)
	}
	return err
}

const (
	tagsTimeout = 5 * time.Second
	tagsShown   = 5
)

// unknown returns an error that says whether the image or only its tag is unknown, and suggests similar tags.
func unknown(ctx context.Context, n Name, src *registry.Client) error {
	if n.Digest != "" {
		return fmt.Errorf("the registry %s has no image with this digest", n.Host)
	}
	ctx, cancel := context.WithTimeout(ctx, tagsTimeout)
	defer cancel()
	tags, err := src.Tags(ctx)
	if err != nil || len(tags) == 0 {
		return fmt.Errorf("the registry %s has no such image", n.Host)
	}
	alike := map[string]float64{}
	for _, t := range tags {
		alike[t] = levenshtein.Similarity(t, n.Tag, nil)
	}
	slices.SortFunc(tags, func(a, b string) int {
		return cmp.Or(cmp.Compare(alike[b], alike[a]), strings.Compare(a, b))
	})
	return fmt.Errorf("the registry %s has no tag %q of it, but %s", n.Host, n.Tag, strings.Join(tags[:min(len(tags), tagsShown)], ", "))
}
