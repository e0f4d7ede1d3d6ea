package registry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	dialTimeout = 10 * time.Second
	idleTimeout = 90 * time.Second
)

// TransportOptions holds the operator's TLS settings for a registry.
type TransportOptions struct {
	// CAFile is a PEM file of authorities that are trusted beside the machine's.
	CAFile string
	// CertsDir is laid out like a registry's directory in Docker's certs.d: *.crt are authorities,
	// and *.cert with *.key are client certificates. It need not exist.
	CertsDir string
	// AnyCertificate disables the verification of server certificates.
	AnyCertificate bool
	// Dial, if not nil, makes the connections.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// NewTransport returns an HTTP transport with these settings.
func NewTransport(o TransportOptions) (*http.Transport, error) {
	conf := &tls.Config{InsecureSkipVerify: o.AnyCertificate} //nolint:gosec // an operator's setting
	if o.CAFile != "" {
		if err := trust(conf, o.CAFile); err != nil {
			return nil, err
		}
	}
	if err := readCertsDir(conf, o.CertsDir); err != nil {
		return nil, err
	}
	if o.Dial == nil {
		o.Dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: proxyRefusal,
		DialContext: o.Dial, TLSClientConfig: conf, ForceAttemptHTTP2: true,
		TLSHandshakeTimeout: dialTimeout, IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: 16,
		DisableCompression: true, // blobs must arrive byte for byte
		ReadBufferSize:     64 << 10,
	}, nil
}

// proxyRefusal adds the proxy's name to the error when a proxy refuses a connection. net/http reports only the status.
func proxyRefusal(_ context.Context, proxy *url.URL, _ *http.Request, r *http.Response) error {
	if r.StatusCode == http.StatusOK {
		return nil
	}
	return fmt.Errorf("the proxy %s answers %d %s; check HTTPS_PROXY and NO_PROXY of the agent", proxy.Host, r.StatusCode, http.StatusText(r.StatusCode))
}

// trust adds the CA certificates of a PEM file to the system's.
func trust(conf *tls.Config, file string) error {
	pem, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("certificate authority of a registry: %w", err)
	}
	if conf.RootCAs == nil {
		if conf.RootCAs, err = x509.SystemCertPool(); err != nil {
			conf.RootCAs = x509.NewCertPool()
		}
	}
	if !conf.RootCAs.AppendCertsFromPEM(pem) {
		return fmt.Errorf("certificate authority of a registry: %s has no certificate in PEM form", file)
	}
	return nil
}

func readCertsDir(conf *tls.Config, dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("certificates of a registry: %w", err)
	}
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name())
		switch filepath.Ext(file) {
		case ".crt":
			if err := trust(conf, file); err != nil {
				return err
			}
		case ".cert":
			pair, err := tls.LoadX509KeyPair(file, strings.TrimSuffix(file, ".cert")+".key")
			if err != nil {
				return fmt.Errorf("client certificate %s: %w", file, err)
			}
			conf.Certificates = append(conf.Certificates, pair)
		}
	}
	return nil
}
