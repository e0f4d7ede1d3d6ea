package git

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/filemode"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/retry"
)

const (
	lfsPointer     = "version https://git-lfs.github.com/spec/"
	lfsType        = "application/vnd.git-lfs+json"
	lfsBatch       = 100
	lfsParallel    = 8
	maxAnswerBytes = 1 << 20
)

var pointerForm = lazy.Regexp(`^version \S+\s+oid sha256:([0-9a-f]{64})\s+size (\d{1,18})\s*$`)

// lfsFile is a file for which the commit has only a pointer. OID is empty if that cannot be read.
type lfsFile struct {
	OID  string `json:"oid"`
	Size int64  `json:"size"`
	name string
	mode filemode.FileMode
}

func readPointer(name string, mode filemode.FileMode, text []byte) lfsFile {
	file := lfsFile{name: name, mode: mode}
	if m := pointerForm().FindSubmatch(text); m != nil {
		file.OID = string(m[1])
		file.Size, _ = strconv.ParseInt(string(m[2]), 10, 64) // 18 digits always fit
	}
	return file
}

// link is an address with the headers that open it. Both may be secret, so errors name only its host.
type link struct {
	Href   string
	Header map[string]string
}

// lfsObject is a server's answer about one file.
type lfsObject struct {
	OID           string
	Authenticated bool
	Actions       struct{ Download link }
	Error         struct{ Message string }
}

// lfsServer finds the module's LFS API.
func (m *module) lfsServer(ctx context.Context) (server link, err error) {
	sections, err := m.config(".lfsconfig")
	if err != nil {
		return server, err
	}
	r := m.remote
	server.Href = strings.TrimSuffix(strings.TrimSuffix(r.URL.String(), "/"), ".git") + ".git/info/lfs"
	if address := cmp.Or(sections["lfs"]["url"], sections[`remote"origin"`]["lfsurl"]); address != "" {
		if r, err = r.resolve(address); err != nil {
			return server, fmt.Errorf("the url in .lfsconfig: %w", err)
		}
		if sameServer(r.URL, m.origin.URL) && r.Login.Token == "" && !m.Untrusted {
			r = m.origin.sibling(r.URL.Path)
		}
		server.Href = r.URL.String()
	}
	switch {
	case r.URL.Scheme != "ssh":
		return link{server.Href, r.authorization()}, nil
	case r.Login.KeySeed == nil:
		return server, invalid("the url in .lfsconfig is that of another SSH server, which gets no key: give its https address")
	}
	command := "git-lfs-authenticate %s download" // servers are written for git-lfs, which uses no quotes
	if strings.Contains(r.URL.Path, " ") {
		command = "git-lfs-authenticate '%s' download"
	}
	p, err := r.start(ctx, command)
	if err != nil {
		return server, err
	}
	if err := json.NewDecoder(io.LimitReader(p.out, maxAnswerBytes)).Decode(&server); err != nil {
		return server, fmt.Errorf("git-lfs-authenticate fails on %s: %s", r.URL.Host, cmp.Or(p.complaint(), err.Error()))
	}
	return server, nil
}

// follow requests a link. Files are often kept on another host, to which a redirect takes none of the headers.
func (l link) follow(ctx context.Context, transport *http.Transport, method string, body []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, l.Href, bytes.NewReader(body))
	if err != nil || req.URL.Scheme != "https" && req.URL.Scheme != "http" {
		return nil, invalid("the LFS server gives no http or https address")
	}
	req.Header.Set("User-Agent", "git-lfs/steppe")
	if body != nil {
		req.Header.Set("Accept", lfsType)
		req.Header.Set("Content-Type", lfsType)
	}
	public := req.Header.Clone()
	for name, value := range l.Header {
		req.Header.Set(name, value)
	}
	client := http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return invalid("it redirects more than %d times", maxRedirects)
		}
		if !sameServer(next.URL, req.URL) || !sameServer(via[len(via)-1].URL, req.URL) {
			next.Header = public
		}
		return nil
	}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, errors.Unwrap(err))
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	said := struct{ Message string }{http.StatusText(resp.StatusCode)}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), lfsType) {
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxAnswerBytes)).Decode(&said) // the status is enough
	}
	err = fmt.Errorf("%s answers %d: %.*s", resp.Request.URL.Host, resp.StatusCode, maxComplaint, said.Message)
	if retry.TransientStatus(resp.StatusCode) {
		return nil, err
	}
	return nil, invalid("%w", err)
}

// batch asks an LFS server where files are, and returns its answers by OID.
func (l link) batch(ctx context.Context, transport *http.Transport, files []lfsFile) (map[string]lfsObject, error) {
	request, _ := json.Marshal(map[string]any{"operation": "download", "transfers": []string{"basic"}, "objects": files})
	l.Href = strings.TrimSuffix(l.Href, "/") + "/objects/batch"
	body, err := l.follow(ctx, transport, http.MethodPost, request)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	server, _ := url.Parse(l.Href) // it has just been used
	var answer struct{ Objects []lfsObject }
	if json.NewDecoder(io.LimitReader(body, maxAnswerBytes)).Decode(&answer) != nil {
		return nil, fmt.Errorf("%s sends no complete list of LFS files", server.Host)
	}
	objects := map[string]lfsObject{}
	for _, o := range answer.Objects {
		download := &o.Actions.Download
		if to, err := url.Parse(download.Href); err == nil && sameServer(to, server) && !o.Authenticated && len(download.Header) == 0 {
			download.Header = l.Header
		}
		objects[o.OID] = o
	}
	return objects, nil
}

// fetchLFS writes up to lfsBatch files. Each is either whole or absent afterwards.
func (m *module) fetchLFS(ctx context.Context, files []lfsFile) error {
	sum := m.written
	for _, file := range files {
		sum.bytes += file.Size
		if sum.bytes > m.MaxBytes {
			return m.tooLarge()
		}
		if file.OID == "" {
			return invalid("the pointer of %q is damaged, or needs an extension of Git LFS: commit the file again", file.name)
		}
	}
	m.written = sum
	server, err := m.lfsServer(ctx)
	if err != nil {
		return err
	}
	transport := m.origin.transport()
	transport.DisableKeepAlives, transport.MaxIdleConnsPerHost = false, lfsParallel
	defer transport.CloseIdleConnections()
	objects, err := server.batch(ctx, transport, files)
	if err != nil {
		return err
	}
	var downloads errgroup.Group
	downloads.SetLimit(lfsParallel)
	for _, file := range files {
		downloads.Go(func() error {
			if err := m.writeLFS(ctx, transport, file, objects[file.OID]); err != nil {
				return fmt.Errorf("%q: %w", file.name, err)
			}
			return nil
		})
	}
	return downloads.Wait()
}

func (f *fetch) writeLFS(ctx context.Context, transport *http.Transport, file lfsFile, o lfsObject) error {
	if o.Actions.Download.Href == "" {
		return invalid("the server does not give it (%.*s): upload it with git lfs push --all", maxComplaint, cmp.Or(o.Error.Message, "no reason"))
	}
	body, err := o.Actions.Download.follow(ctx, transport, http.MethodGet, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	hash := sha256.New()
	err = f.create(file.name, file.mode, io.TeeReader(io.LimitReader(body, file.Size), hash))
	if err == nil && hex.EncodeToString(hash.Sum(nil)) != file.OID {
		return errors.Join(invalid("what the server sends does not have the pointer's checksum"), f.root.Remove(file.name))
	}
	return err
}

// postponeLFS divides a module's files in LFS into parts.
func (m *module) postponeLFS() {
	for needed, all := range m.pointers {
		for files := range slices.Chunk(all, lfsBatch) {
			what := fmt.Sprintf("the LFS file %q", files[0].name)
			if len(files) > 1 {
				what += fmt.Sprintf(" and %d more", len(files)-1)
			}
			m.postpone(needed, what, func(ctx context.Context) error { return m.fetchLFS(ctx, files) })
		}
	}
}
