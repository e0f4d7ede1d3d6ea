package api

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/internal/errtext"
)

// TLS alert codes that a server sends when it refuses the client's certificate (RFC 8446, 6).
const (
	alertBadCertificate      = tls.AlertError(42)
	alertUnknownAuthority    = tls.AlertError(48)
	alertCertificateRequired = tls.AlertError(116)
)

// explainTLS rewords common certificate errors so that they say what to do. It returns other errors unchanged.
func explainTLS(err error) error {
	var host x509.HostnameError
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w (name the file with its authority's certificate: -ca-cert, STEPPE_CACERT)", err)
	case errors.As(err, &host):
		return fmt.Errorf("%w (to expect another name, set -tls-server-name, STEPPE_TLS_SERVER_NAME)", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("it speaks HTTP without TLS: use an address that begins with http://")
	case errtext.IsTLSAlert(err, alertCertificateRequired):
		return errors.New("it requires a client certificate: give -client-cert and -client-key, STEPPE_CLIENT_CERT and STEPPE_CLIENT_KEY")
	case errtext.IsTLSAlert(err, alertBadCertificate), errtext.IsTLSAlert(err, alertUnknownAuthority):
		return fmt.Errorf("it does not trust the caller's certificate (-client-cert, STEPPE_CLIENT_CERT): %w", err)
	}
	return err
}

// plainToTLS is the response of net/http to a plain HTTP request on a TLS port.
const plainToTLS = "Client sent an HTTP request to an HTTPS server."

// explainAnswer replaces net/http's own error for plain HTTP on a TLS port with advice.
func explainAnswer(text string) string {
	if strings.TrimSpace(text) == plainToTLS {
		return "the agent speaks HTTP with TLS: use an address that begins with https:// (-address, STEPPE_ADDR), and give its CA certificate with -ca-cert"
	}
	return text
}

// authorities reads CACert, or else the files in CAPath.
func (t TLSConfig) authorities() ([]byte, error) {
	if t.CACert != "" {
		return os.ReadFile(t.CACert)
	}
	entries, err := os.ReadDir(t.CAPath)
	var all []byte
	for _, e := range entries {
		path := filepath.Join(t.CAPath, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue
		}
		pem, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		all = append(append(all, pem...), '\n')
	}
	return all, err
}
