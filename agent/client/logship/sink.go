package logship

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/steppe-project/steppe/agent/client/fs"
)

// dialTimeout limits connecting, with the TLS handshake.
const dialTimeout = 10 * time.Second

// chunk is a sequence of consecutive lines of one stream.
type chunk struct {
	labels map[string]string
	lines  []fs.Line
	// fallback selects the protocol's alternative encoding: the allocation as a label for Loki, and JSON for OTLP.
	fallback bool
	task     Task
}

// receipt is the outcome of a call to send.
type receipt struct {
	// batches is how many of the unconfirmed batches are now confirmed, oldest first.
	batches int
	// refused is the number of lines in those batches that the receiver rejected permanently. reason is its error message.
	refused int
	reason  string
	// switched is set if the batch's only stream was accepted only after switching its encoding (see chunk.fallback).
	switched bool
}

// sink speaks a receiver's protocol.
type sink interface {
	// send delivers a batch. While earlier batches are unconfirmed, it is also called with an empty batch. After an error, all
	// unconfirmed batches are forgotten.
	send(ctx context.Context, batch []chunk) (receipt, error)
	close()
}

func newSink(r Receiver, t timing) (sink, error) {
	secure, err := tlsConfig(r)
	if err != nil {
		return nil, err
	}
	protocol, transport, _ := strings.Cut(r.URL.Scheme, "+")
	switch protocol {
	case "syslog":
		s := &syslog{address: r.URL.Host, udp: transport == "udp", timing: t}
		if transport == "tls" {
			s.tls = secure
			s.tls.ServerName = r.URL.Hostname()
		}
		return s, nil
	case "loki":
		return newPoster(r, transport, secure, t, lokiBody), nil
	case "otlp":
		return newPoster(r, transport, secure, t, otlpBody), nil
	}
	return nil, fmt.Errorf("ship: the protocol %q is not syslog, loki or otlp", protocol)
}

func tlsConfig(r Receiver) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if r.CAFile != "" {
		pem, err := os.ReadFile(r.CAFile)
		if err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("ca_file: %s holds no certificate in PEM format", r.CAFile)
		}
	}
	if r.CertFile == "" {
		return c, nil
	}
	// The files are read for each connection, so that a renewal needs no restart.
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(r.CertFile, r.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("cert_file and key_file: %w", err)
		}
		return &pair, nil
	}
	_, err := c.GetClientCertificate(nil)
	return c, err
}

// cause returns an error without the URL, which may hold a secret, and without the local port, which differs each time.
func cause(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		err = e.Err
	}
	return err
}

// text returns a line as valid UTF-8, with line breaks and terminal control bytes replaced by escapes like \x1b. Tabs stay, and
// the carriage return of a CRLF is dropped.
func text(line []byte) string {
	s := strings.TrimSuffix(string(line), "\r")
	var out strings.Builder
	copied := 0
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && size == 1 || unicode.IsControl(r) && r != '\t' || r == '\u2028' || r == '\u2029' || r == '\ufeff' {
			out.WriteString(s[copied:i])
			for _, b := range line[i : i+size] {
				fmt.Fprintf(&out, `\x%02x`, b)
			}
			copied = i + size
		}
		i += size
	}
	if copied == 0 {
		return s
	}
	return out.String() + s[copied:]
}

// cut splits valid UTF-8 at a character boundary, after at most n bytes.
func cut(s string, n int) (head, rest string) {
	if len(s) <= n {
		return s, ""
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n], s[n:]
}
