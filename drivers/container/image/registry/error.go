package registry

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/steppe-project/steppe/internal/retry"
)

// Kind says what went wrong.
type Kind int

// The kinds of errors.
const (
	// Unreachable: there was no response, or a temporary server error.
	Unreachable Kind = iota
	// Unknown: the registry has no such repository, tag or blob.
	Unknown
	// Refused: the registry wants other credentials.
	Refused
	// Garbage: the server is not a registry, or is broken or misconfigured.
	Garbage
	// Limited: the registry's rate limit is reached.
	Limited
)

// Error is a failed request.
type Error struct {
	Kind Kind
	Host string
	Text string
	// After is how long the registry asked to wait.
	After time.Duration
	stall bool
	cause error
}

// Error implements error.
func (e *Error) Error() string { return "registry " + e.Host + ": " + e.Text }

// Unwrap returns the underlying connection error, if any.
func (e *Error) Unwrap() error { return e.cause }

// Temporary reports whether asking again may help.
func (e *Error) Temporary() bool { return e.Kind == Unreachable || e.Kind == Limited }

func (c *Client) stalled() error {
	return &Error{Kind: Unreachable, stall: true, Host: c.o.Host, Text: fmt.Sprintf("it sent nothing for %v", c.o.Stall)}
}

// unreachable converts a connection error to an Error.
func (c *Client) unreachable(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var own *Error
	if errors.As(err, &own) {
		return own
	}
	var u *url.Error
	if errors.As(err, &u) { // its text has the full URL, which may contain a signature after a redirect
		err = u.Err
	}
	e := &Error{Kind: Unreachable, Host: c.o.Host, cause: err}
	var (
		dns       *net.DNSError
		authority x509.UnknownAuthorityError
		name      x509.HostnameError
	)
	switch {
	case errors.As(err, &dns) && dns.IsNotFound:
		e.Text = "there is no host of this name"
	case errors.Is(err, syscall.ECONNREFUSED):
		e.Text = "it cannot be reached: connection refused"
	case errors.Is(err, http.ErrSchemeMismatch):
		e.Kind, e.Text = Garbage, "it speaks plain HTTP, which has to be allowed with "+c.setting("insecure = true")
	case errors.As(err, &authority):
		e.Kind, e.Text = Garbage, "its certificate is of an unknown authority; name a CA file with "+c.setting(`ca_file = "..."`)
	case errors.As(err, &name):
		e.Kind, e.Text = Garbage, "its certificate is for another name: "+name.Error()
	default:
		e.Text = "it cannot be reached: " + err.Error()
	}
	return e
}

// refusalOf converts an unsuccessful response to an Error.
func (c *Client) refusalOf(r *http.Response) error {
	said := &transport.Error{}
	_ = json.NewDecoder(io.LimitReader(r.Body, maxErrorBytes)).Decode(said) // if the body is not JSON, the status is enough
	said.StatusCode = r.StatusCode
	e := c.refusal(said)
	after := r.Header.Get("Retry-After")
	if seconds, err := strconv.Atoi(after); err == nil {
		e.After = time.Duration(seconds) * time.Second
	} else if date, err := http.ParseTime(after); err == nil {
		e.After = time.Until(date)
	}
	return e
}

// refusal converts an error response of a registry or its token service to an Error.
func (c *Client) refusal(said *transport.Error) *Error {
	e := &Error{Kind: Garbage, Host: c.o.Host}
	status := said.StatusCode
	text := http.StatusText(status)
	if len(said.Errors) > 0 {
		code := strings.ToLower(strings.ReplaceAll(string(said.Errors[0].Code), "_", " "))
		text = oneLine(cmp.Or(said.Errors[0].Message, code))
	}
	switch {
	case status == http.StatusNotFound:
		e.Kind, e.Text = Unknown, text
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		e.Kind, e.Text = Refused, c.refused(text)
	case status == http.StatusTooManyRequests:
		e.Kind, e.Text = Limited, "it is rate-limiting this node ("+text+"): log in with steppe registry login, or use a mirror"
	case retry.TransientStatus(status):
		e.Kind, e.Text = Unreachable, fmt.Sprintf("it has a server error (%d): %s", status, text)
	default:
		e.Text = fmt.Sprintf("unexpected answer %d: %s", status, text)
	}
	return e
}

// setting returns a hint that tells the user where to put the given configuration line for this registry.
func (c *Client) setting(line string) string {
	return fmt.Sprintf(`registry %q { %s } in the config of the agent's plugin "docker"`, c.o.Host, line)
}

// refused returns the text of an authorization error. It names the source of the credentials, never the secret.
func (c *Client) refused(text string) string {
	if c.o.CredentialsErr != nil {
		return fmt.Sprintf("it wants credentials, or has no such image (%s); %v", text, c.o.CredentialsErr)
	}
	if c.o.Credentials == nil {
		return "it wants credentials, or has no such image (" + text + "); to give it some: steppe registry login " + c.o.Host
	}
	return fmt.Sprintf("it refuses the credentials of %s (%s)", c.o.Credentials.Source, text)
}

const maxForeignText = 200

// oneLine flattens and truncates a message from a remote server.
func oneLine(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	if len(s) > maxForeignText {
		s = strings.ToValidUTF8(s[:maxForeignText], "") + "..."
	}
	return s
}
