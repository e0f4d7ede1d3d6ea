// Package notify writes messages about alerts and sends them to webhooks, chat services, PagerDuty and mail servers.
//
// Contract and invariants:
//
//   - Send makes one attempt, follows no redirect, and returns within Timeout. Only a mail server that has
//     the whole message gets longer.
//   - No error quotes a part of a receiver's URL or secret, even if the receiver's answer repeats it.
//   - The texts of alerts are shown as they are: they cannot format, mention anybody or add a header.
//
// Example:
//
//	err := notify.Send(ctx, receiver, &notify.Message{ID: id, Status: alert.Firing, Alerts: alerts})
package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/redact"
	"github.com/steppe-project/steppe/model/alert"
)

// Timeout bounds one attempt.
const Timeout = 15 * time.Second

// Test is the status of a test message, which has no alerts.
const Test = "test"

// Message is a notification about alerts that share the same status.
type Message struct {
	// ID stays the same when the delivery is retried.
	ID     string
	Region string
	Status string
	Alerts []*alert.Alert
}

// RetryError is returned when a receiver asks for a delay before the next attempt.
type RetryError struct {
	Err   error
	After time.Duration
}

// Error returns the text of Err.
func (e *RetryError) Error() string { return e.Err.Error() }

// PartialError is returned when a mail server accepts a message for only some of its recipients. The message must not be
// retried, or those recipients would get it twice.
type PartialError string

// Error names the recipients that were refused.
func (e PartialError) Error() string { return string(e) }

// Send sends a message to a receiver, whose secrets must already be decrypted. A heartbeat receiver ignores the message.
func Send(ctx context.Context, r *alert.Receiver, m *Message) error {
	if r.Kind == alert.Email {
		return sendMail(ctx, r, m)
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if r.Kind == alert.PagerDuty && m.Status == Test {
		return testPagerDuty(ctx, r, m)
	}
	return sendHTTP(ctx, r, m)
}

// tlsConfig returns a configuration that trusts the receiver's CA certificates, or the system's if it has none.
func tlsConfig(r *alert.Receiver) *tls.Config {
	c := &tls.Config{}
	if r.CA != "" {
		c.RootCAs = x509.NewCertPool()
		c.RootCAs.AppendCertsFromPEM([]byte(r.CA)) // Prepare has checked it
	}
	return c
}

// reason returns the receiver's error text in parentheses, or "" if it sent none.
func reason(answer string, secrets []string) string {
	if said := redact.Answer(answer, secrets); said != "" {
		return " (" + said + ")"
	}
	return ""
}

// describe says what went wrong with a connection. It avoids Go's own error texts, which contain the secret address, and the
// local port, which would make each failure look like a new problem.
func describe(ctx context.Context, err error) error {
	var (
		name      *net.DNSError
		unknown   x509.UnknownAuthorityError
		untrusted *tls.CertificateVerificationError
		notTLS    tls.RecordHeaderError
		errno     syscall.Errno
		network   net.Error
	)
	switch {
	case errors.As(err, &name):
		return errors.New("the host name cannot be resolved: check the URL, and the name servers of the leader")
	case ctx.Err() != nil || errors.As(err, &network) && network.Timeout():
		return fmt.Errorf("no answer within %v", Timeout)
	case errors.As(err, &unknown):
		return errors.New("its certificate is from an unknown authority: add the receiver again with -replace and -ca-file")
	case errors.As(err, &untrusted):
		return errors.New("its certificate has expired or is for another host")
	case errors.As(err, &notTLS):
		return errors.New("it does not speak TLS on this port: check the scheme and the port of the URL")
	case errors.As(err, &errno):
		return fmt.Errorf("the connection failed: %w", errno)
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("it closed the connection without an answer")
	}
	return errors.New("its answer is not understood: check the scheme and the port of the URL")
}
