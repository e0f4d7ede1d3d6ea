package logship

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/redact"
)

const (
	// maxAnswer limits how much of a response is read. It is large because Loki returns a sentence for each line that it drops.
	maxAnswer = 4 << 20
	// maxRetryAfter limits the pause that a receiver can ask for.
	maxRetryAfter = 5 * time.Minute
	// minTooLarge is the minimum length at which a single line is considered the cause of a "request too large" error.
	minTooLarge = 1 << 10
)

// poster sends each batch as an HTTP request. A 2xx response confirms the batch.
type poster struct {
	receiver Receiver
	url      string
	client   *http.Client
	encode   encoder
}

// response is a receiver's HTTP response. When returned as an error, it means that the same lines can be retried later.
type response struct {
	status     int
	retryAfter time.Duration
	said       string // the receiver's message, with secrets removed
	// invalid and behind count the lines that the receiver dropped while accepting the rest. behind counts the lines that were
	// too far out of order, which a separate stream would accept.
	invalid, behind int
}

// final reports whether the receiver has accepted all lines, apart from those that it explicitly rejected.
func (e *response) final() bool { return e.status/100 == 2 || e.invalid+e.behind > 0 }

// mayConcernOneStream reports whether a single stream may have caused the failure, so that others could still be delivered.
// Loki answers 429 for a stream beyond its limits, and OpenTelemetry's collector 500 for records that it cannot process.
func (e *response) mayConcernOneStream() bool {
	switch e.status {
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests, http.StatusInternalServerError:
		return true
	}
	return e.mayConcernForm()
}

func (e *response) mayConcernForm() bool {
	return e.status == http.StatusBadRequest || e.status == http.StatusUnsupportedMediaType || e.status == http.StatusUnprocessableEntity
}

func (e *response) Error() string {
	hint := ""
	switch {
	case e.status == http.StatusUnauthorized || e.status == http.StatusForbidden:
		hint = ": check the password, token_file and headers in client.logs"
	case e.status < http.StatusBadRequest || e.status == http.StatusNotFound || e.status == http.StatusMethodNotAllowed:
		hint = ": check the URL in client.logs.ship"
	}
	if e.said != "" {
		hint = " (" + e.said + ")" + hint
	}
	return fmt.Sprintf("the receiver answers %d %s%s", e.status, http.StatusText(e.status), hint)
}

func newPoster(r Receiver, scheme string, secure *tls.Config, t timing, encode encoder) *poster {
	target := *r.URL
	target.Scheme = scheme
	target.User = nil
	return &poster{receiver: r, url: target.String(), encode: encode, client: &http.Client{
		Timeout: t.httpTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext,
			TLSClientConfig: secure, TLSHandshakeTimeout: dialTimeout, IdleConnTimeout: time.Minute,
		},
		// Do not follow redirects: they could leak the headers to another host, or turn the POST into a GET that succeeds
		// without storing any line.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func (p *poster) close() { p.client.CloseIdleConnections() }

func (p *poster) send(ctx context.Context, batch []chunk) (receipt, error) {
	out := receipt{batches: 1}
	err := p.deliver(ctx, batch, &out)
	return out, err
}

// deliver posts a batch, and records in out the lines that the receiver explicitly rejected. A status code alone never counts
// as such a rejection, because a proxy also answers 400 for a missing certificate.
func (p *poster) deliver(ctx context.Context, batch []chunk, out *receipt) error {
	got, err := p.post(ctx, batch)
	if err != nil {
		return err
	}
	if len(batch) == 1 && got.mayConcernForm() && got.invalid == 0 && !p.receiver.AllocLabel {
		other := batch[0]
		other.fallback = !other.fallback
		again, err := p.post(ctx, []chunk{other})
		if err != nil {
			return err
		}
		if !again.mayConcernForm() || again.final() {
			got = again
			out.switched = true
		}
	}
	lines := 0
	for _, c := range batch {
		lines += len(c.lines)
	}
	refused := min(got.invalid+got.behind, lines)
	switch tooLarge := got.status == http.StatusRequestEntityTooLarge; {
	case tooLarge && lines > 1:
		first, second := halve(batch)
		if err := p.deliver(ctx, first, out); err != nil {
			return err
		}
		return p.deliver(ctx, second, out)
	case tooLarge && len(batch[0].lines[0].Text) >= minTooLarge:
		refused = 1
	case !got.final(), got.status/100 != 2 && len(batch) > 1: // fail the whole batch: Loki names only the last failed stream
		return got
	}
	if refused > 0 {
		out.refused += refused
		out.reason = fmt.Sprintf("status %d: %s", got.status, got.said)
	}
	return nil
}

// post makes one request.
func (p *poster) post(ctx context.Context, batch []chunk) (*response, error) {
	req, err := p.request(ctx, batch)
	if err != nil {
		return nil, err
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err := cmp.Or(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16) // without a number, the usual pause applies
	got := &response{status: resp.StatusCode, retryAfter: min(time.Duration(seconds)*time.Second, maxRetryAfter)}
	kind := resp.Header.Get("Content-Type")
	protobuf := strings.HasPrefix(kind, protobufType) || kind == "application/octet-stream"
	if got.status/100 == 2 {
		got.invalid, answer = partialSuccess(answer, protobuf)
	} else if message := protoField(answer, statusMessage); protobuf && message != nil {
		answer = message
	}
	if got.status == http.StatusBadRequest && !bytes.Contains(answer, []byte(lokiNoMetadata)) {
		got.invalid = countLines(lokiInvalid(), answer)
		got.behind = countLines(lokiBehind(), answer)
	}
	secrets := redact.OfRequest(req)
	for _, value := range p.receiver.Headers {
		secrets = append(secrets, strings.Fields(value)...)
	}
	// Strip the stream labels from Loki's message, because they reveal a job's name and would crowd out the reason.
	answer = lokiLabels().ReplaceAll(answer, []byte("{...}"))
	got.said = redact.Answer(string(answer), secrets)
	return got, nil
}

// halve splits a batch in two by streams or, if it has only one stream, by lines.
func halve(batch []chunk) (first, second []chunk) {
	if len(batch) > 1 {
		return batch[:len(batch)/2], batch[len(batch)/2:]
	}
	c := batch[0]
	half := len(c.lines) / 2
	return []chunk{{c.labels, c.lines[:half], c.fallback, c.task}}, []chunk{{c.labels, c.lines[half:], c.fallback, c.task}}
}

func (p *poster) request(ctx context.Context, batch []chunk) (*http.Request, error) {
	body, contentType, err := p.encode(batch)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r := p.receiver
	for name, value := range r.Headers {
		req.Header.Set(name, value)
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	req.Header.Set("Content-Type", contentType)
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
