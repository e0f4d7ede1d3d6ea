package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	backend = "127.0.0.1:9000"
	host    = "app.example"
)

const nginxFrame = `
daemon off; master_process off; pid %s.pid; error_log stderr error;
events {}
http { access_log off; keepalive_requests 100000000; %s }
`

// nginxProxy configures nginx to set the same headers as Steppe's ingress and Traefik.
const nginxProxy = `
upstream app { server ` + backend + `; keepalive 64; keepalive_requests 100000000; }
server {
  listen 127.0.0.1:9010; listen 127.0.0.1:9011 ssl http2;
  ssl_certificate chain.pem; ssl_certificate_key key.pem; ssl_protocols TLSv1.3;
  location / {
    proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-Ip $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Port $server_port;
  }
}
`

const traefikRoutes = `
http:
  routers:
    plain: {rule: 'Host("app.example")', service: app, entryPoints: [plain]}
    secure: {rule: 'Host("app.example")', service: app, entryPoints: [secure], tls: {}}
  services:
    app: {loadBalancer: {servers: [{url: "http://` + backend + `"}]}}
tls:
  stores: {default: {defaultCertificate: {certFile: chain.pem, keyFile: key.pem}}}
`

func (b *bench) startAll(ctx context.Context) ([]subject, error) {
	pair, err := b.writeFiles()
	if err != nil {
		return nil, err
	}
	one, nginx, traefik := subject{name: "Steppe", port: 9030}, subject{name: "nginx", port: 9010}, subject{name: "Traefik", port: 9020}
	if _, err := b.start("nginx", "-p", b.dir, "-c", "backend.conf"); err != nil {
		return nil, err
	}
	if nginx.pid, err = b.start("nginx", "-p", b.dir, "-c", "proxy.conf"); err != nil {
		return nil, err
	}
	if one.pid, err = b.startSteppe(ctx, one, tableOf(pair)); err != nil {
		return nil, err
	}
	traefik.pid, err = b.start("traefik", "--entrypoints.plain.address=127.0.0.1:9020", "--entrypoints.secure.address=127.0.0.1:9021",
		"--providers.file.filename=routes.yml", "--global.checknewversion=false", "--global.sendanonymoususage=false")
	if err != nil {
		return nil, err
	}
	subjects := []subject{nginx, one, traefik}
	for _, s := range subjects {
		if err := awaitAnswer(ctx, s); err != nil {
			return nil, err
		}
	}
	return subjects, nil
}

func (b *bench) writeFiles() (*routing.KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	chain, chainErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	pair := &routing.KeyPair{
		Chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain}), Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}
	err = errors.Join(chainErr, keyErr)
	for name, text := range map[string]string{
		"chain.pem": string(pair.Chain), "key.pem": string(pair.Key), "routes.yml": traefikRoutes,
		"proxy.conf":   fmt.Sprintf(nginxFrame, "proxy", nginxProxy),
		"backend.conf": fmt.Sprintf(nginxFrame, "backend", fmt.Sprintf("server { listen %s; return 200 %s; }", backend, strings.Repeat("x", 1000))),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600))
	}
	return pair, err
}

func (b *bench) start(name string, args ...string) (pid int, err error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = b.dir
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	b.stops = append(b.stops, func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
	})
	return cmd.Process.Pid, nil
}

func tableOf(pair *routing.KeyPair) *routing.Table {
	instance := routing.Instance{ID: "bench-app-http", Address: netip.MustParseAddrPort(backend), Weight: 1}
	return &routing.Table{
		Entries:  []*routing.Entry{{Namespace: "default", JobID: "app", Service: "app", Port: "http", Host: host, Route: &model.Route{Path: "/"}}},
		Services: map[string]*routing.Service{routing.Key("default", "app"): {Instances: []routing.Instance{instance}}},
		KeyPairs: map[string]*routing.KeyPair{model.AnyHost: pair},
	}
}

func (b *bench) startSteppe(ctx context.Context, s subject, t *routing.Table) (pid int, err error) {
	runner := ingress.New(ingress.Config{
		Dir: filepath.Join(b.dir, s.name), Address: "127.0.0.1", HTTPPort: s.port, HTTPSPort: s.port + 1,
		Attached: true, Program: b.program, Logger: slog.New(slog.DiscardHandler),
	})
	b.stops = append(b.stops, runner.Close)
	status, err := runner.Sync(ctx, t, nil, nil)
	if err == nil && status.Problem != "" {
		err = errors.New(status.Problem)
	}
	return runner.PID(), err
}

func awaitAnswer(ctx context.Context, s subject) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/", s.port), nil)
	if err != nil {
		return err
	}
	request.Host = host
	for {
		response, err := http.DefaultClient.Do(request)
		if err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(response.Status)
		}
		if !wake.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%s does not answer: %w", s.name, err)
		}
	}
}
