package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/model"
)

// rpcFiles are the operator's certificates for RPC and Raft.
func (k *Keeper) rpcFiles() port.Files {
	t := k.Config.TLS
	return port.Files{CA: t.CAFile, Cert: t.CertFile, Key: t.KeyFile, VerifyServer: t.VerifyServerHost, Region: k.Config.Region}
}

// HTTPTLS returns the HTTP listener's TLS configuration, or nil if TLS is off. Each handshake uses the newest
// certificates.
func (k *Keeper) HTTPTLS() (*tls.Config, error) {
	if !k.Config.TLS.HTTP {
		return nil, nil
	}
	if err := k.loadHTTP(); err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return k.httpCerts.Load(), nil },
	}, nil
}

// SelfSigned returns the settings of a listener whose callers do not verify it.
func SelfSigned() (*tls.Config, error) {
	own, err := authority.New()
	if err != nil {
		return nil, err
	}
	return &tls.Config{Certificates: []tls.Certificate{own.Pair()}, MinVersion: tls.VersionTLS12}, nil
}

// loadHTTP reads the HTTP listener's certificates. On failure, the previous certificates stay in use.
func (k *Keeper) loadHTTP() error {
	t := k.Config.TLS
	pair, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "tls.cert_file and tls.key_file: %w", err)
	}
	out := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}
	if t.MinVersion == "tls13" {
		out.MinVersion = tls.VersionTLS13
	}
	if t.VerifyHTTPSClient {
		pem, err := os.ReadFile(t.CAFile)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "tls.ca_file: %w", err)
		}
		out.ClientCAs, out.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
		if !out.ClientCAs.AppendCertsFromPEM(pem) {
			return model.Errorf(model.CodeInvalid, "tls.ca_file %s holds no certificate in PEM form", t.CAFile)
		}
	}
	k.httpCerts.Store(out)
	return nil
}

// Reload rereads the certificates, for example after a renewal. Established connections are not affected. If a
// certificate cannot be read, the old one stays in use.
func (k *Keeper) Reload() error {
	var errs []error
	if k.Config.TLS.HTTP {
		errs = append(errs, k.loadHTTP())
	}
	if k.Config.TLS.RPC {
		errs = append(errs, k.Security.SetFiles(k.rpcFiles()))
	}
	err := errors.Join(errs...)
	if err != nil {
		k.Log.Error("certificates were not reloaded", "error", err)
		return err
	}
	k.Log.Info("reloaded", "certificates", len(errs) > 0)
	return nil
}

// ServesTLS reports whether the HTTP API speaks TLS.
func (k *Keeper) ServesTLS() bool { return k.Config.TLS.HTTP || k.Stage() != port.StageShared }

// OwnTLS implements httpapi.OwnTLS.
func (k *Keeper) OwnTLS() (conf *tls.Config, required bool) {
	own := k.Own.Load()
	if own == nil {
		return nil, false
	}
	conf = &tls.Config{Certificates: []tls.Certificate{own.Leaf}, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, SessionTicketsDisabled: true}
	if k.Config.TLS.MinVersion == "tls13" {
		conf.MinVersion = tls.VersionTLS13
	}
	return conf, own.Stage == port.StageOwn
}

// Open sets Security from the operator's certificates or the gossip keys. It must be called before any other method.
func (k *Keeper) Open() (err error) {
	k.Dir = trust.Dir(k.DataDir.Path())
	k.keys.Store(&generation{voided: make(chan struct{})})
	servers, _ := k.DataDir.Read(trust.ServersFile) // gossip finds them too, unless a rotation was missed
	k.known.Store(&knownServers{addrs: strings.Fields(servers)})
	k.theirs, k.ours = k.certificateMarks()
	t, keys := k.Config.TLS, k.Ring.Keys()
	switch {
	case t.RPC:
		k.Security, err = port.FromFiles(k.rpcFiles())
	case len(keys) > 0:
		if k.Security, err = port.FromKey(keys[0], k.ID, k.Config.Region); err == nil {
			err = k.Security.SetKeys(keys[0], keys[1:]...)
		}
	default:
		k.Security = port.Plaintext()
	}
	return err
}
