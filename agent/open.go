package agent

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/internal/wake"
)

// openWarning returns a warning if other machines can use this agent without access control, and otherwise "".
func (a *Agent) openWarning() string {
	beyond := func(e address.Endpoint) bool { return !net.ParseIP(certs.HostOf(e.Bind)).IsLoopback() }
	at := a.ends.HTTP
	if !beyond(at) || a.cfg.TLS.VerifyHTTPSClient {
		if at = a.ends.RPC; a.srv == nil || a.cert.Security.Encrypted() || !beyond(at) {
			return ""
		}
	}
	if a.closed() {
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
