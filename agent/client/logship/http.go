package logship

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// maxAnswer limits how much of a response is read, and maxReason how much of it is logged.
	maxAnswer = 64 << 10
	maxReason = 300
	// maxRetryAfter limits the pause that a receiver can ask for.
	maxRetryAfter = 5 * time.Minute
	// minSecret is the length from which a word of a header is hidden in a receiver's answer.
	minSecret = 4
)

// poster sends each batch as a JSON request. A response with status 2xx confirms it.
type poster struct {
	receiver Receiver
	url      string
	client   *http.Client
	// body returns the value that a request holds.
	body func([]chunk) any
	// refused returns how many lines a response says were dropped while the others were kept, or 0.
	refused func(status int, answer []byte) int
}

// statusError is a response after which the same request may still succeed.
type statusError struct {
	status     int
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	hint := ""
	switch {
	case e.status == http.StatusUnauthorized || e.status == http.StatusForbidden:
		hint = ": check the password, token_file and headers in client.logs"
	case e.status < http.StatusBadRequest || e.status == http.StatusNotFound || e.status == http.StatusMethodNotAllowed:
		hint = ": check the URL in client.logs.ship"
	}
	return fmt.Sprintf("the receiver answers %d %s%s", e.status, http.StatusText(e.status), hint)
}

func newPoster(r Receiver, scheme string, secure *tls.Config, t timing, body func([]chunk) any, refused func(int, []byte) int) *poster {
	target := *r.URL
	target.Scheme = scheme
	target.User = nil
	return &poster{receiver: r, url: target.String(), body: body, refused: refused, client: &http.Client{
		Timeout: t.httpTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext,
			TLSClientConfig: secure, TLSHandshakeTimeout: dialTimeout, IdleConnTimeout: time.Minute,
		},
		// A redirect would take the headers elsewhere, or turn the request into a GET that confirms nothing.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func (p *poster) close() { p.client.CloseIdleConnections() }

func (p *poster) send(ctx context.Context, batch []chunk) (receipt, error) {
	out := receipt{batches: 1}
	err := p.deliver(ctx, batch, &out)
	return out, err
}

// deliver posts a batch, and adds what is refused to out. It divides a batch that is refused as a whole, so that one
// task's lines cannot take those of others with them. Only a status that blames the content drops lines: a wrong
// password or path can be corrected.
func (p *poster) deliver(ctx context.Context, batch []chunk, out *receipt) error {
	req, err := p.request(ctx, batch)
	if err != nil {
		return err
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return err
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err := cmp.Or(err, resp.Body.Close()); err != nil {
		return err
	}
	status := resp.StatusCode
	accepted := status/100 == 2
	tooLarge := status == http.StatusRequestEntityTooLarge
	if !accepted && !tooLarge && status != http.StatusBadRequest && status != http.StatusUnprocessableEntity {
		seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16) // without a number, the usual pause applies
		return &statusError{status, min(time.Duration(seconds)*time.Second, maxRetryAfter)}
	}
	lines := 0
	for _, c := range batch {
		lines += len(c.lines)
	}
	refused := max(0, min(p.refused(status, answer), lines))
	if !accepted && refused == 0 {
		if len(batch) > 1 || tooLarge && lines > 1 {
			first, second := halve(batch)
			if err := p.deliver(ctx, first, out); err != nil {
				return err
			}
			return p.deliver(ctx, second, out)
		}
		refused = lines
	}
	if refused > 0 {
		out.refused += refused
		out.reason = fmt.Sprintf("status %d: %s", status, p.quote(answer, req))
	}
	return nil
}

// halve divides a batch between its streams, or else between the lines of its only one.
func halve(batch []chunk) (first, second []chunk) {
	if len(batch) > 1 {
		return batch[:len(batch)/2], batch[len(batch)/2:]
	}
	c := batch[0]
	half := len(c.lines) / 2
	return []chunk{{c.labels, c.lines[:half]}}, []chunk{{c.labels, c.lines[half:]}}
}

func (p *poster) request(ctx context.Context, batch []chunk) (*http.Request, error) {
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(p.body(batch)); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, &body)
	if err != nil {
		return nil, err
	}
	r := p.receiver
	for name, value := range r.Headers {
		req.Header.Set(name, value)
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	req.Header.Set("Content-Type", "application/json")
	password, _ := r.URL.User.Password()
	if r.TokenFile != "" {
		data, err := os.ReadFile(r.TokenFile)
		if err != nil {
			return nil, fmt.Errorf("client.logs.token_file: %w", err)
		}
		password = strings.TrimSpace(string(data))
		if password == "" || strings.ContainsAny(password, "\r\n") {
			return nil, fmt.Errorf("client.logs.token_file: %s must hold one line with the token", r.TokenFile)
		}
		req.Header.Set("Authorization", "Bearer "+password)
	}
	if r.URL.User != nil {
		req.SetBasicAuth(r.URL.User.Username(), password)
	}
	return req, nil
}

// quote returns the beginning of an answer, without the secrets of the request, which error pages may repeat.
func (p *poster) quote(answer []byte, req *http.Request) string {
	_, password, _ := req.BasicAuth()
	secrets := []string{password, req.URL.RawQuery, req.URL.EscapedPath(), req.URL.Path}
	for _, values := range req.URL.Query() {
		secrets = append(secrets, values...)
	}
	for _, values := range req.Header {
		secrets = append(secrets, strings.Fields(values[0])...)
	}
	said := string(bytes.TrimSpace(answer))
	for _, secret := range secrets {
		if len(secret) >= minSecret {
			said = strings.ReplaceAll(said, secret, "***")
		}
	}
	said, _ = cut(text([]byte(said)), maxReason)
	return said
}
