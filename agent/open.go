package agent

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// exposed returns an endpoint at which other machines can use the agent, unless access control stops them.
func exposed(cfg *config.Config, ends address.Endpoints, encrypted bool) (at address.Endpoint, found bool) {
	beyond := func(e address.Endpoint) bool { return !net.ParseIP(certs.HostOf(e.Bind)).IsLoopback() }
	if beyond(ends.HTTP) && !cfg.TLS.VerifyHTTPSClient {
		return ends.HTTP, true
	}
	return ends.RPC, cfg.Server.Enabled && !encrypted && beyond(ends.RPC)
}

// CheckClosed refuses a configuration that would let anybody run programs on the nodes, unless it says that this is meant.
func CheckClosed(cfg *config.Config) error {
	guarded := cfg.DataDir != "" && durable.Exists(filepath.Join(cfg.DataDir, repair.GuardedFile))
	if cfg.Dev || cfg.ChoosesACL() || guarded {
		return nil
	}
	ends, err := address.Resolve(cfg)
	if err != nil {
		return err
	}
	if at, found := exposed(cfg, ends, cfg.Key() != "" || cfg.TLS.RPC); found {
		return model.Errorf(model.CodeInvalid, "without access control, whoever reaches %s could run programs as root on every node. "+
			`Add acl { enabled = true } to the configuration, or set bind_addr = "127.0.0.1". To leave the agent open, write acl { enabled = false }`, at.Bind)
	}
	return nil
}

// openWarning returns a warning if other machines can use this agent without access control, and otherwise "".
func (a *Agent) openWarning() string {
	at, found := exposed(a.cfg, a.ends, a.cert.Security.Encrypted())
	if !found || a.closed() {
		return ""
	}
	return "this agent is open beyond loopback without access control: whoever reaches " + at.Advertise +
		" can run programs as root on every node. End that with: steppe operator secure"
}

// closed reports whether access control is on. Until the cluster has answered, it goes by the agent's own
// configuration and certificate.
func (a *Agent) closed() bool {
	servers := a.liveServers()
	if a.guarded.IsSet() || slices.ContainsFunc(servers, func(m gossip.Member) bool { return m.Meta.Guarded }) {
		return true
	}
	return (a.cfg.ACL.Enabled || a.cert.Stage() == port.StageOwn) &&
		(time.Since(a.started) < openPatience || len(servers) == 0 || a.srv != nil && a.srv.host.Leadership().Addr == "")
}

// openPatience is how long an agent that expects access control waits for it to be turned on, before warning that the agent is unprotected.
const openPatience = 15 * time.Second

// sayOpen logs a warning, once, if other machines can use this agent without access control.
func (a *Agent) sayOpen(ctx context.Context) error {
	text := a.openWarning()
	if text == "" && wake.Sleep(ctx, openPatience) {
		text = a.openWarning()
	}
	if text != "" {
		a.log.Warn(text)
	}
	<-ctx.Done()
	return nil
}
