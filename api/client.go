// Package api is the Go client of Steppe's HTTP API. Calls take and return the types of package model, as the
// server stores them.
//
//	c, err := api.New(api.FromEnv())
//	jobs, meta, err := c.Jobs().List(ctx, &api.Query{Prefix: "web"})
//
// Errors of the server are *model.Error with the server's code and
// text; a server that cannot be reached is CodeUnavailable.
package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
)

// DefaultAddress is where an agent listens when nothing is configured.
const DefaultAddress = "http://127.0.0.1:4646"

// LocalSocket is the Unix socket in an agent's data directory through which root can inspect the machine's tasks.
const LocalSocket = "agent.sock"

// Config holds the agent's address and the credentials for calling it.
type Config struct {
	// Address is http(s)://host:port or unix:///path.
	Address   string
	Region    string
	Namespace string
	Token     string
	TLS       TLSConfig
	// Dial, if set, opens the connections. Use it for agents that are reached through a tunnel or are in another network namespace.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Stale lets any server answer reads, even without a leader, so results may be out of date. It does not affect
	// writes.
	Stale bool
	// Reason says why the client's writes are made. The timeline shows it.
	Reason string
	// NoBackup has the releases that the client begins run their release commands without a backup before them.
	NoBackup bool
	// NoWatch has those releases go live and stay live whatever they answer.
	NoWatch bool
	// At, if set, is the Query.At of all requests, so that the client can only read the past.
	At time.Time
}

// TLSConfig names the certificate files for an https address.
type TLSConfig struct {
	CACert, ClientCert, ClientKey, ServerName string
	SkipVerify                                bool
	// CAPath is a directory of CA certificates. It is used only if CACert is empty.
	CAPath string
	// MoreCAs are PEM certificates to trust in addition to the system's. They are used only if CACert and CAPath
	// are empty.
	MoreCAs string
}

// env reads STEPPE_name, or NOMAD_name.
func env(name string) string { return cmp.Or(os.Getenv("STEPPE_"+name), os.Getenv("NOMAD_"+name)) }

// FromEnv returns the configuration of STEPPE_ADDR, _REGION, _NAMESPACE, _TOKEN,
// _CACERT, _CAPATH, _CLIENT_CERT, _CLIENT_KEY, _TLS_SERVER_NAME and _SKIP_VERIFY, each
// with NOMAD_ as fallback.
func FromEnv() Config {
	skip, _ := strconv.ParseBool(env("SKIP_VERIFY"))
	return Config{
		Address: env("ADDR"), Region: env("REGION"), Namespace: env("NAMESPACE"), Token: env("TOKEN"),
		TLS: TLSConfig{
			CACert: env("CACERT"), ClientCert: env("CLIENT_CERT"), ClientKey: env("CLIENT_KEY"),
			ServerName: env("TLS_SERVER_NAME"), SkipVerify: skip, CAPath: env("CAPATH"),
		},
	}
}

// ErrNoAgent matches, with errors.Is, the error returned when nothing listens at the address.
var ErrNoAgent = errors.New("no agent answers")

// Client calls one agent. Safe for concurrent use.
type Client struct {
	cfg  Config
	base *url.URL
	http *http.Client
	// notice, if set, gets the remarks of the servers on writes.
	notice func(string)
	strict bool
}

// New checks the configuration; nothing is contacted yet.
func New(cfg Config) (*Client, error) {
	cfg.Token = strings.TrimSpace(cfg.Token)
	if strings.ContainsFunc(cfg.Token, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return nil, model.Errorf(model.CodeInvalid, "the token has a line break, a byte order mark or another invisible character: give its secret alone")
	}
	cfg.Address = cmp.Or(cfg.Address, DefaultAddress)
	if !strings.Contains(cfg.Address, "://") {
		cfg.Address = "http://" + cfg.Address
	}
	u, err := url.Parse(cfg.Address)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "address %q: %w", cfg.Address, err)
	}
	t := &http.Transport{
		MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute, TLSHandshakeTimeout: 10 * time.Second,
		DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext, Proxy: http.ProxyFromEnvironment,
	}
	if cfg.Dial != nil {
		t.DialContext, t.Proxy = cfg.Dial, nil
	}
	switch u.Scheme {
	case "http":
	case "https":
		if t.TLSClientConfig, err = cfg.TLS.Load(); err != nil {
			return nil, err
		}
	case "unix":
		path := u.Path
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		}
		u = &url.URL{Scheme: "http", Host: "unix"}
	default:
		return nil, model.Errorf(model.CodeInvalid, "address %q: the scheme is not http, https or unix", cfg.Address)
	}
	return &Client{cfg: cfg, base: u, http: &http.Client{Transport: t}}, nil
}

// WithRegion returns a client of the same agent whose requests are for another region.
func (c *Client) WithRegion(region string) *Client {
	other := *c
	other.cfg.Region = region
	return &other
}

// WithNamespace returns a client of the same agent whose requests are for another namespace.
func (c *Client) WithNamespace(namespace string) *Client {
	other := *c
	other.cfg.Namespace = namespace
	return &other
}

// WithNotices returns a client that passes on the remarks of the servers on its writes, such as that a file owns an object.
func (c *Client) WithNotices(notice func(text string)) *Client {
	other := *c
	other.notice = notice
	return &other
}

// Strict returns a client whose lists fail if their namespace does not exist, also those that are empty then for Nomad's clients.
func (c *Client) Strict() *Client {
	other := *c
	other.strict = true
	return &other
}

// Config returns what the client was made with.
func (c *Client) Config() Config { return c.cfg }

// Load reads the certificate files and builds a tls.Config.
func (t TLSConfig) Load() (*tls.Config, error) {
	//nolint:gosec // only if the user explicitly asks for it
	out := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName, InsecureSkipVerify: t.SkipVerify}
	if t.CACert != "" || t.CAPath != "" {
		pem, err := t.authorities()
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "CA certificate: %w", err)
		}
		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(pem) {
			return nil, model.Errorf(model.CodeInvalid, "CA certificate %s holds no certificate in PEM form", cmp.Or(t.CACert, t.CAPath))
		}
	} else if t.MoreCAs != "" {
		if out.RootCAs, _ = x509.SystemCertPool(); out.RootCAs == nil {
			out.RootCAs = x509.NewCertPool()
		}
		out.RootCAs.AppendCertsFromPEM([]byte(t.MoreCAs))
	}
	if t.ClientCert != "" {
		pair, err := tls.LoadX509KeyPair(t.ClientCert, t.ClientKey)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "client certificate: %w", err)
		}
		out.Certificates = []tls.Certificate{pair}
	}
	return out, nil
}

// Meta comes with every answer.
type Meta struct {
	Index       uint64
	KnownLeader bool
	LastContact time.Duration
	NextToken   string
	// Warning is set if a variable was written, but a follow-up failed, such as updating the jobs that mount it.
	Warning string
}

// WarningHeader carries Meta.Warning.
const WarningHeader = "X-Steppe-Warning"

// ReasonHeader carries Config.Reason, percent-encoded.
const ReasonHeader = "X-Steppe-Reason"

// NoticeHeader carries a remark on a write, percent-encoded.
const NoticeHeader = "X-Steppe-Notice"

// AtHeader is in every response to a request for the past. An agent that omits it has answered for the present.
const AtHeader = "X-Steppe-At"

func (c *Client) values(q *Query) url.Values {
	v := url.Values{}
	set := func(k, val string) {
		if val != "" {
			v.Set(k, val)
		}
	}
	q = cmp.Or(q, &Query{})
	set("region", c.cfg.Region)
	set("stale", boolText(c.cfg.Stale || q.Stale))
	if q.Index > 0 {
		v.Set("index", strconv.FormatUint(q.Index, 10))
		if q.Wait > 0 {
			v.Set("wait", q.Wait.String())
		}
	}
	if at := cmp.Or(q.At, c.cfg.At); !at.IsZero() {
		v.Set("at", at.Format(time.RFC3339Nano))
	}
	set("strict", boolText(c.strict))
	set("prefix", q.Prefix)
	set("filter", q.Filter)
	set("next_token", q.NextToken)
	if q.PerPage > 0 {
		v.Set("per_page", strconv.Itoa(q.PerPage))
	}
	set("reverse", boolText(q.Reverse))
	for k, val := range q.Params {
		v.Set(k, val)
	}
	set("namespace", cmp.Or(q.Namespace, c.cfg.Namespace))
	return v
}

// Do sends one request. path is escaped already; body may be nil. The caller
// closes the answer's body. A status of 400 or above is an error.
func (c *Client) Do(ctx context.Context, method, path string, q *Query, body io.Reader) (*http.Response, error) {
	resp, err := c.send(ctx, method, path, q, body)
	if err == nil && resp.StatusCode >= http.StatusBadRequest {
		defer resp.Body.Close()
		return nil, answerError(resp)
	}
	return resp, err
}

// send is like Do, but does not turn an error status into an error.
func (c *Client) send(ctx context.Context, method, path string, q *Query, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.target(path, q), body)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "request: %w", err)
	}
	if c.cfg.Token != "" {
		req.Header.Set(tokenHeader, c.cfg.Token)
	}
	c.setReleaseHeaders(req)
	if c.cfg.Reason != "" {
		req.Header.Set(ReasonHeader, url.PathEscape(c.cfg.Reason))
	}
	past := req.URL.Query().Has("at")
	if past && method != http.MethodGet && path != "/v1/search" {
		return nil, model.Errorf(model.CodeInvalid, "only reads can be made for a time in the past")
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if q != nil {
		maps.Copy(req.Header, q.Header)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.noAnswer(ctx, err)
	}
	if text, _ := url.PathUnescape(resp.Header.Get(NoticeHeader)); text != "" && c.notice != nil {
		c.notice(text)
	}
	if past && resp.Header.Get(AtHeader) == "" && (resp.StatusCode < http.StatusBadRequest || resp.StatusCode == http.StatusNotFound) {
		_ = resp.Body.Close()
		return nil, model.Errorf(model.CodeInvalid, "the agent at %s cannot read the past: upgrade it", c.cfg.Address)
	}
	return resp, nil
}

// RoundTrip implements http.RoundTripper for a proxy. It sends a request to the agent, ignoring the host in the request's URL,
// and adds the client's token and options.
func (c *Client) RoundTrip(r *http.Request) (resp *http.Response, err error) {
	out := r.Clone(r.Context())
	if out.URL, err = url.Parse(c.target(r.URL.RequestURI(), nil)); err != nil {
		return nil, err
	}
	out.Host = ""
	if c.cfg.Token != "" {
		out.Header.Set(tokenHeader, c.cfg.Token)
	}
	if resp, err = c.http.Transport.RoundTrip(out); err != nil {
		return nil, c.noAnswer(r.Context(), err)
	}
	return resp, nil
}

const tokenHeader = "X-Nomad-Token"

// target returns the URL of a path with a query's options.
func (c *Client) target(path string, q *Query) string {
	v := c.values(q)
	path, inPath, _ := strings.Cut(path, "?")
	if extra, err := url.ParseQuery(inPath); err == nil {
		maps.Copy(v, extra)
	}
	target := strings.TrimSuffix(c.base.String(), "/") + path
	if enc := v.Encode(); enc != "" {
		target += "?" + enc
	}
	return target
}

// noAnswer wraps the error of a request that got no response.
func (c *Client) noAnswer(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if cause, ok := errors.AsType[*url.Error](err); ok {
		err = cause.Err // without the method and the URL
	}
	const windowsRefused = syscall.Errno(10061) // WSAECONNREFUSED
	// the last case is a Unix socket that does not exist
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, windowsRefused) || errors.Is(err, fs.ErrNotExist) {
		return model.Errorf(model.CodeUnavailable, "%w at %s: %v", ErrNoAgent, c.cfg.Address, err)
	}
	return model.Errorf(model.CodeUnavailable, "no answer from %s: %v", c.cfg.Address, explainTLS(err))
}

// maxErrorText bounds what is read of an error's text.
const maxErrorText = 64 << 10

func answerError(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText))
	msg := cmp.Or(explainAnswer(strings.TrimSpace(string(text))), resp.Status)
	if len(text) == 0 && resp.Header.Get(CodeHeader) == string(model.CodeNotFound) {
		msg += ": the agent does not know this request; if it is older than this program, upgrade it"
	}
	return model.Errorf(cmp.Or(model.Code(resp.Header.Get(CodeHeader)), CodeOfStatus(resp.StatusCode)), "%s", msg)
}

// CodeHeader carries the model.Code of an error. The HTTP status cannot carry it, because existing clients expect 500 for
// errors of many kinds.
const CodeHeader = "X-Steppe-Error-Code"

// CodeOfStatus derives an error code from an HTTP status. It is for responses that lack CodeHeader, such as those of proxies.
func CodeOfStatus(status int) model.Code {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return model.CodeInvalid
	case http.StatusNotFound:
		return model.CodeNotFound
	case http.StatusConflict:
		return model.CodeConflict
	case http.StatusForbidden, http.StatusUnauthorized:
		return model.CodeDenied
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return model.CodeUnavailable
	}
	return model.CodeInternal
}

func (c *Client) call(ctx context.Context, method, path string, q *Query, in, out any) (Meta, error) {
	var body io.Reader
	if in != nil {
		var err error
		if body, err = jsonBody(in); err != nil {
			return Meta{}, err
		}
	}
	resp, err := c.Do(ctx, method, path, q, body)
	if err != nil {
		return Meta{}, err
	}
	defer resp.Body.Close()
	meta := metaOf(resp.Header)
	if out == nil {
		_, err = io.Copy(io.Discard, resp.Body)
		return meta, err
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil && err != io.EOF {
		return meta, answerFault(ctx, path, err)
	}
	return meta, nil
}

func jsonBody(v any) (io.Reader, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "encoding the request: %w", err)
	}
	return bytes.NewReader(b), nil
}

// answerFault wraps an error in decoding a response, distinguishing a malformed body from a truncated one.
func answerFault(ctx context.Context, path string, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, &syntax) || errors.As(err, &kind):
		return model.Errorf(model.CodeInternal, "the answer of %s is not what was expected: %w", path, err)
	}
	return model.Errorf(model.CodeUnavailable, "the answer of %s was cut off: %w", path, err)
}

func metaOf(h http.Header) Meta {
	var m Meta
	m.Index, _ = strconv.ParseUint(h.Get("X-Nomad-Index"), 10, 64)
	if h.Get("X-Nomad-Knownleader") != "" {
		m.Index = max(m.Index, 1) // a read with index 0 would not block
	}
	m.KnownLeader, _ = strconv.ParseBool(h.Get("X-Nomad-Knownleader"))
	ms, _ := strconv.ParseInt(h.Get("X-Nomad-Lastcontact"), 10, 64)
	m.LastContact = time.Duration(ms) * time.Millisecond
	m.Warning = h.Get(WarningHeader)
	m.NextToken = h.Get("X-Nomad-Nexttoken")
	return m
}

// Get reads path into out.
func (c *Client) Get(ctx context.Context, path string, q *Query, out any) (Meta, error) {
	return c.call(ctx, http.MethodGet, path, q, nil, out)
}

// Put sends the value in to path, and decodes the response into out. Both may be nil.
func (c *Client) Put(ctx context.Context, path string, q *Query, in, out any) (Meta, error) {
	return c.call(ctx, http.MethodPut, path, q, in, out)
}

// Delete deletes path and reads the answer into out, which may be nil.
func (c *Client) Delete(ctx context.Context, path string, q *Query, out any) (Meta, error) {
	return c.call(ctx, http.MethodDelete, path, q, nil, out)
}

// Stream opens path for reading; the caller closes it.
func (c *Client) Stream(ctx context.Context, path string, q *Query) (io.ReadCloser, error) {
	resp, err := c.Do(ctx, http.MethodGet, path, q, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

func esc(id string) string { return url.PathEscape(id) }

// String names the address, never the token.
func (c *Client) String() string { return fmt.Sprintf("client of %s", c.cfg.Address) }
