// Package git lists the branches and tags of a remote repository, and fetches the files of one commit, with its submodules and
// files in LFS. It needs no git program, reads no configuration of the machine, and bounds everything that a server can send.
package git

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	maxAddressBytes = 500
	maxRedirects    = 3
	// maxComplaint limits what an SSH server says about a failure.
	maxComplaint = 300
)

// ErrRefused means that the server does not accept the login for the repository.
var ErrRefused = errors.New("the server refuses access")

var (
	shortForm = lazy.Regexp(`^([\w.-]+)@([\w.-]+):(.+)$`)
	pathForm  = lazy.Regexp(`^[\w/~][\w/~.+@% -]*$`)
)

// IsAddress reports whether a text is meant as the address of a repository, rather than as a local path.
func IsAddress(text string) bool {
	return strings.Contains(text, "://") || shortForm().MatchString(text)
}

// Remote is a repository on a server.
type Remote struct {
	URL   *url.URL
	Login repos.Credentials
	// HostKey is the key that an SSH server must have. If it is empty, the first connection sets it.
	HostKey string
	Dialer  net.Dialer
}

// Parse reads an address. Its errors do not repeat that, because it may have a password.
func Parse(address string) (*Remote, error) {
	u, err := url.Parse(address)
	if m := shortForm().FindStringSubmatch(address); m != nil {
		u, err = &url.URL{Scheme: "ssh", User: url.User(m[1]), Host: m[2], Path: m[3]}, nil
	}
	const form = "write the repository as git@HOST:PATH, ssh://git@HOST:PORT/PATH or https://HOST/PATH"
	if err != nil || len(address) > maxAddressBytes || u.Hostname() == "" || !pathForm().MatchString(u.Path) || u.RawQuery+u.Fragment != "" {
		return nil, model.Errorf(model.CodeInvalid, form)
	}
	switch _, hasPassword := u.User.Password(); {
	case u.Scheme != "ssh" && u.Scheme != "https" && u.Scheme != "http":
		return nil, model.Errorf(model.CodeInvalid, form)
	case hasPassword || u.User != nil && u.Scheme != "ssh":
		return nil, model.Errorf(model.CodeInvalid, "others can read a repository's address: leave the login out of it, and give -git-token-file")
	}
	return &Remote{URL: u}, nil
}

// Identify returns a name for a directory of a repository that is the same over HTTPS and SSH, and has no login. It is "" if the
// address cannot be read.
func Identify(address, dir string) string {
	if u, err := url.Parse(address); err == nil && strings.HasPrefix(u.Scheme, "http") {
		u.User = nil
		address = u.String()
	}
	remote, err := Parse(address)
	if err != nil {
		return ""
	}
	repository := strings.TrimSuffix(path.Join(remote.URL.Hostname(), remote.URL.Path), ".git")
	return path.Join(strings.ToLower(repository), dir)
}

// PublicKey returns the deploy key of a seed, as a line of authorized_keys.
func PublicKey(seed []byte) string { return keyLine(signer(seed).PublicKey()) }

func signer(seed []byte) ssh.Signer {
	s, _ := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed)) // it fails only for unknown kinds of key
	return s
}

func keyLine(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// A session talks to git-upload-pack until its context ends. After the references, it answers one request.
type session struct {
	*Refs
	ask func(request []byte) (io.Reader, error)
}

func (r *Remote) open(ctx context.Context) (*session, error) {
	if r.URL.Scheme == "ssh" {
		return r.openSSH(ctx)
	}
	resp, err := r.call(ctx, http.MethodGet, strings.TrimSuffix(r.URL.String(), "/")+"/info/refs?service=git-upload-pack", nil)
	if err != nil {
		return nil, err
	}
	next := resp.Request.URL.ResolveReference(&url.URL{Path: "../git-upload-pack"}).String()
	refs, err := readRefs(resp.Body)
	return &session{refs, func(request []byte) (io.Reader, error) {
		resp, err := r.call(ctx, http.MethodPost, next, request)
		if err != nil {
			return nil, err
		}
		return resp.Body, nil
	}}, err
}

// authorization returns the header for the token, if there is one.
func (r *Remote) authorization() map[string]string {
	login := r.Login.Token
	if login == "" {
		return nil
	}
	if !strings.Contains(login, ":") {
		login = "x-access-token:" + login
	}
	return map[string]string{"Authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(login))}
}

func (r *Remote) transport() *http.Transport {
	return &http.Transport{DialContext: r.Dialer.DialContext, DisableKeepAlives: true, MaxResponseHeaderBytes: 1 << 16, TLSHandshakeTimeout: listTime}
}

// call never shows the body of a failure, which may come from a server that the user could not ask directly.
func (r *Remote) call(ctx context.Context, method, address string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "git/steppe") // some servers recognize clients by the prefix
	req.Header.Set("Content-Type", "application/x-git-upload-pack-request")
	for name, value := range r.authorization() {
		req.Header.Set(name, value)
	}
	client := http.Client{
		Transport: r.transport(),
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if next.URL.Scheme != r.URL.Scheme || next.URL.Host != r.URL.Host || len(via) > maxRedirects {
				return fmt.Errorf("the server redirects to %s://%s: give the repository's present address", next.URL.Scheme, next.URL.Host)
			}
			return nil
		},
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	context.AfterFunc(ctx, func() { resp.Body.Close() })
	switch code := resp.StatusCode; {
	case code == http.StatusUnauthorized || code == http.StatusForbidden || code == http.StatusNotFound:
		return nil, fmt.Errorf("%w (%d): check the address; a private repository needs -git-token-file or its SSH address", ErrRefused, code)
	case code != http.StatusOK:
		return nil, fmt.Errorf("the server answers %d %s", code, http.StatusText(code))
	case !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/x-git-upload-pack-"):
		return nil, errors.New("it is no git repository: give the address that git clone takes")
	}
	return resp, nil
}

// hostKeyAlgorithms puts those of the pinned key first, so that a server may add a key of another kind. It has none for
// certificates, which would change with each renewal.
func hostKeyAlgorithms(pinned string) []string {
	rsa := []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	others := []string{ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521}
	kind, _, _ := strings.Cut(pinned, " ")
	if kind == ssh.KeyAlgoRSA {
		return slices.Concat(rsa, others)
	}
	if i := slices.Index(others, kind); i > 0 {
		others[0], others[i] = others[i], others[0]
	}
	return slices.Concat(others, rsa)
}

func (r *Remote) login(ctx context.Context) (*ssh.Client, error) {
	address := net.JoinHostPort(r.URL.Hostname(), cmp.Or(r.URL.Port(), "22"))
	conn, err := r.Dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	seen := make(chan string, 1) // the library calls back from a goroutine of its own
	pinned := r.HostKey
	config := &ssh.ClientConfig{
		User: cmp.Or(r.URL.User.Username(), "git"), Auth: []ssh.AuthMethod{ssh.PublicKeys(signer(r.Login.KeySeed))},
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			pinned = cmp.Or(pinned, keyLine(key))
			if pinned != keyLine(key) {
				return fmt.Errorf("the server's host key has changed to %s: if that is right, deploy with -new-host-key", ssh.FingerprintSHA256(key))
			}
			select {
			case seen <- pinned:
			default:
			}
			return nil
		},
		HostKeyAlgorithms: hostKeyAlgorithms(pinned),
	}
	c, channels, requests, err := ssh.NewClientConn(conn, address, config)
	if len(seen) == 0 {
		return nil, err
	}
	r.HostKey = <-seen
	if err != nil {
		return nil, fmt.Errorf("%w to the deploy key", ErrRefused)
	}
	return ssh.NewClient(c, channels, requests), nil
}

// process is a program that runs on an SSH server.
type process struct {
	in              io.Writer
	out, complaints io.Reader
}

func (p *process) complaint() string {
	said, _ := io.ReadAll(io.LimitReader(p.complaints, maxComplaint))
	return string(bytes.TrimSpace(said))
}

// start runs a command, in which %s stands for the repository's path.
func (r *Remote) start(ctx context.Context, command string) (*process, error) {
	client, err := r.login(ctx)
	if err != nil {
		return nil, err
	}
	s, err := client.NewSession()
	if err != nil {
		return nil, err
	}
	in, _ := s.StdinPipe() // these fail only after the start
	out, _ := s.StdoutPipe()
	complaints, _ := s.StderrPipe()
	path := r.URL.Path
	if strings.HasPrefix(path, "/~") {
		path = path[1:]
	}
	return &process{in, out, complaints}, s.Start(strings.Replace(command, "%s", path, 1))
}

func (r *Remote) openSSH(ctx context.Context) (*session, error) {
	p, err := r.start(ctx, "git-upload-pack '%s'")
	if err != nil {
		return nil, err
	}
	refs, err := readRefs(p.out)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		if said := p.complaint(); said != "" { // some servers accept any key, and refuse only here
			err = fmt.Errorf("%w: %s", ErrRefused, said)
		}
	}
	return &session{refs, func(request []byte) (io.Reader, error) {
		_, err := p.in.Write(request)
		return p.out, err
	}}, err
}

// within runs work with a time limit, and closes its connections afterwards.
func within(ctx context.Context, limit time.Duration, work func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the server has not finished its answer within %v", limit))
	defer cancel()
	if err := work(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
