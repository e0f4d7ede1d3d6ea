package agent

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/model"
)

const (
	// defaultTokenTTL is how long a client caches a resolved token.
	defaultTokenTTL = 5 * time.Second
)

// newGuard sets up access control to resolve tokens by asking the servers, as a client does. On a server,
// guardServer replaces that source.
func (a *Agent) newGuard() error {
	mark, err := a.dir.Read(repair.GuardedFile)
	if err != nil {
		return err
	}
	if mark != "" {
		a.guarded.Set()
	}
	a.guarded.Keep = func() {
		if err := a.dir.Write(repair.GuardedFile, "true"); err != nil {
			a.log.Error("cannot record that access control is on: set acl.enabled, or this agent will be unprotected for a moment after its next start",
				"error", err)
		}
	}
	l, c := a.cfg.Limits, a.cfg.AuditLog
	a.guard = &auth.Guard{
		Limits: auth.Limits{TokenRate: l.TokenRate, AddressRate: l.AddressRate, BodyBytes: int64(l.RequestKB) << 10},
		Source: &auth.Client{
			Servers: a.servers(), Latch: &a.guarded, Configured: a.cfg.ACL.Enabled, Now: time.Now,
			TTL:   cmp.Or(config.Duration(a.cfg.ACL.TokenTTL), defaultTokenTTL),
			Alloc: func(id string) (*model.Allocation, error) { return a.cl.client.Alloc(id) },
		},
	}
	if c.Enabled != nil && !*c.Enabled {
		return nil
	}
	a.audit = &auth.Audit{
		File: logfile.File{
			Path: cmp.Or(c.Path, filepath.Join(a.cfg.DataDir, "audit", "audit.log")), Mode: 0o600, DirMode: 0o700,
			MaxBytes: int64(c.RotateMB) << 20, MaxFiles: c.RotateFiles, Numbered: true, RotateLink: true,
		},
		Always: c.Enabled != nil, Logger: a.log, NumberFile: filepath.Join(a.cfg.DataDir, "audit", "number"),
	}
	a.audit.Resume()
	a.guard.Audit = a.audit
	if c.Path != "" {
		if err := a.audit.File.Open(); err != nil {
			return fmt.Errorf("audit_log.path: %w", err)
		}
	}
	return a.newAuditShipper(c.Logs)
}

func (a *Agent) newAuditShipper(to *config.Logs) (err error) {
	if to.Ship == "" {
		return nil
	}
	offsets := filepath.Join(filepath.Dir(a.audit.NumberFile), "shipped.json")
	if err := os.MkdirAll(filepath.Dir(offsets), a.audit.File.DirMode); err != nil {
		return err
	}
	a.auditShipper, err = logship.New(logship.Config{
		Receiver: logReceiver(to), Audit: a.audit, Node: a.name, NodeID: a.id, File: offsets, Logger: a.log.With("component", "audit"),
		ProblemChanged: func() {
			if a.cl != nil {
				a.cl.client.Describe()
			}
		},
	})
	if err != nil {
		return fmt.Errorf("audit_log.logs: %w", err)
	}
	a.audit.Unshipped = func() string { return a.auditShipper.Status().Problem }
	return nil
}

// guardServer makes the guard resolve tokens from this server's own state.
func (a *Agent) guardServer(s *serverRole) {
	s.auth = &auth.Server{
		Store: s.store, Latch: &a.guarded, Region: a.cfg.Region, Now: s.host.Now, Configured: a.cfg.ACL.Enabled,
		Leaderless: s.server.Leaderless, Preview: s.server.Preview,
	}
	s.auth.Register(s.rpc, s.host.ReadIndex)
	a.guard.Source = s.auth
}

// portsAreGuarded reports whether every port of the agent requires a token, a certificate or a key.
func (a *Agent) portsAreGuarded() bool {
	return a.guarded.IsSet() && a.cert.Security.Encrypted() || a.cfg.ACL.Enabled && a.cert.Stage() == port.StageOwn
}
