package artifact

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
)

const maxRedirects = 10

// get begins a download. The headers from the job are sent only to the original host, not to other hosts that it redirects to.
func (s *source) get(u *url.URL) (io.ReadCloser, error) {
	req, err := http.NewRequest(http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, errors.New("the source is not a valid URL")
	}
	headers := func(r *http.Request, via []*http.Request) error {
		r.Header.Del("Referer") // it would leak the query string
		for name, value := range s.Artifact.GetterHeaders {
			r.Header.Del(name)
			if r.URL.Host == s.url.Host && (r.URL.Scheme == s.url.Scheme || r.URL.Scheme == "https") {
				r.Header.Set(name, value)
			}
		}
		if host := r.Header.Get("Host"); host != "" {
			r.Host = host
		}
		if len(via) >= maxRedirects {
			return fmt.Errorf("more than %d redirects", maxRedirects)
		}
		return nil
	}
	client := http.Client{Timeout: s.Config.HTTPTimeout, CheckRedirect: headers, Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableCompression: true, DisableKeepAlives: true, DialContext: s.dial,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: s.Artifact.GetterInsecure},
	}}
	_ = headers(req, nil) // cannot fail here: headers returns errors only for redirects
	resp, err := client.Do(req)
	if err != nil {
		return nil, retry.AsTransient(errors.Unwrap(err)) // unwrap to keep the URL out of the message
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, retry.AsTransient(fmt.Errorf("the server answered %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)))
	}
	if err := s.downloadBudget().spend(resp.ContentLength); err != nil {
		return nil, errors.Join(err, resp.Body.Close())
	}
	if encoding := strings.ToLower(resp.Header.Get("Content-Encoding")); encoding == "gzip" || encoding == "x-gzip" {
		return decoded(body{resp.Body}, u == s.url && s.isGzipFile())
	}
	return body{resp.Body}, nil
}

// isGzipFile reports whether the artifact itself is said to be compressed with gzip.
func (s *source) isGzipFile() bool {
	format, _ := s.format() // unpack reports an invalid format
	return strings.HasSuffix(format, "gz") || format == "" && slices.Contains([]string{".gz", ".tgz"}, path.Ext(s.name()))
}

// decoded decompresses a response with Content-Encoding: gzip, which object stores send even when it was not requested. Some
// servers wrongly set that header on a plain .gz file; such a file is left compressed.
func decoded(in io.ReadCloser, isGzipFile bool) (io.ReadCloser, error) {
	buffered := bufio.NewReader(in)
	out := struct {
		io.Reader
		io.Closer
	}{buffered, in}
	if start, _ := buffered.Peek(buffered.Size()); isGzipFile && !holdsGzip(start) { // a Peek error recurs at the next read
		return out, nil
	}
	plain, err := gzip.NewReader(buffered)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the server says Content-Encoding: gzip, but: %w", err), in.Close())
	}
	out.Reader = plain
	return out, nil
}

// holdsGzip reports whether the start of a gzip stream has another one inside.
func holdsGzip(start []byte) bool {
	outer, err := gzip.NewReader(bytes.NewReader(start))
	if err == nil {
		_, err = gzip.NewReader(outer)
	}
	return err == nil
}

func (s *source) downloadBudget() *budget {
	return &budget{limit: s.Config.MaxBytes, unit: "bytes", setting: "http_max_size"}
}

func (s *source) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: s.Config.StallTimeout}).DialContext(ctx, network, address)
	if err != nil || s.Config.StallTimeout == 0 {
		return conn, err
	}
	return stallConn{conn, s.Config.StallTimeout}, nil
}

// stallConn is a connection whose reads fail if the server sends nothing for too long.
type stallConn struct {
	net.Conn
	patience time.Duration
}

func (c stallConn) Read(b []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.patience)) // if the connection is closed, Read reports it
	n, err := c.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("the server sent nothing for %v", c.patience)
	}
	return n, err
}

// body is a response body whose read errors are retryable.
type body struct{ io.ReadCloser }

func (b body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = retry.AsTransient(fmt.Errorf("the download broke off: %w", err))
	}
	return n, err
}
