//go:build linux

package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/doctor"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// admission is a join that the cluster has agreed to. The machine is still unchanged.
type admission struct {
	id    string
	past  join.Return
	stays bool // the machine keeps its node identity, and its tasks keep running
	led   bool // the machine's agent is a server that knows a leader
	grant *trust.Grant
}

// otherCluster reports whether the machine's certificates come from a different CA than the token's.
func (m *machine) otherCluster(t join.Ticket) bool {
	var last *pem.Block
	for _, name := range []string{trust.CAFile, trust.AgentFile} {
		rest, _ := os.ReadFile(m.dir().Path(name)) // error ignored: either file may be missing
		for {
			var block *pem.Block
			if block, rest = pem.Decode(rest); block == nil {
				break
			}
			if sha256.Sum256(block.Bytes) == t.Pin {
				return false
			}
			last = block
		}
	}
	return last != nil
}

const resetFirst = "this machine belongs to another cluster than the token, and nothing was changed. " +
	"To move it, run steppe reset first, which keeps its volumes"

// checkRunning refuses a join that would disturb a working cluster.
func (c *joinCmd) checkRunning(ctx context.Context, addr string, t join.Ticket, m repair.Machine) (led bool, err error) {
	if c.isOwn(addr) && c.before != nil && c.before.Server.Enabled {
		return false, refuse("%s is this machine: name another server. The last server of a cluster cannot join; it is repaired from a snapshot", addr)
	}
	s := c.standing(ctx)
	if s == nil {
		if m.Running() && durable.Exists(c.dir().Path("server/raft")) {
			return false, refuse(silentServer)
		}
		return false, nil
	}
	own, _ := c.dir().Load()
	sameRoles := c.before != nil && c.before.Server.Enabled == c.server && c.before.Client.Enabled == c.client
	switch {
	case s.Working && c.otherCluster(t):
		return false, refuse(resetFirst)
	case s.Working && sameRoles && own != nil:
		return false, refuse("this machine is a working %s of that cluster already, and nothing was changed. A token for the other role changes its role",
			t.Role)
	case s.Led && s.Needed != "":
		return false, refuse("%s. Nothing was changed", s.Needed)
	}
	return s.Led, nil
}

// isOwn reports whether an address is the rpc port of this machine's agent.
func (m *machine) isOwn(addr string) bool {
	at, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil || at.Port != m.cfg.Ports.RPC {
		return false
	}
	bind := net.ParseIP(cmp.Or(m.cfg.Addresses.RPC, m.cfg.BindAddr))
	ip, _ := netip.ParseAddr(at.IP.String())
	return bind.Equal(at.IP) || bind.IsUnspecified() && (ip.IsLoopback() || doctor.LinkOf(ip) != "")
}

// apply asks the cluster for admission before anything on the machine is stopped, so that a wrong token or address
// does no harm.
func (c *joinCmd) apply(ctx context.Context, addr string, t join.Ticket) (a admission, err error) {
	m := repair.Machine{Config: c.cfg}
	past, intact := m.Past()
	a.past = past
	if c.packaged || c.again || c.federate { // the data directory stays as it is
		if intact {
			a.past.NodeID, a.past.Secret = "", ""
		}
		if a.id, err = c.id(); err != nil {
			return a, err
		}
		a.grant, err = c.ask(ctx, addr, t, a.id, &a.past)
		return a, err
	}
	if a.led, err = c.checkRunning(ctx, addr, t, m); err != nil {
		return a, err
	}
	a.past.Running = m.Running()
	if intact && c.client {
		a.id = past.NodeID
		a.grant, err = c.ask(ctx, addr, t, a.id, &a.past)
		a.stays = err == nil && a.grant.Returned != nil
		if a.stays || err != nil && model.CodeOf(err) != model.CodeNotFound {
			return a, err
		}
	}
	if c.otherCluster(t) {
		return a, refuse(resetFirst)
	}
	if err := os.MkdirAll(c.dataDir, 0o711); err != nil {
		return a, err
	}
	if a.id, err = c.dir().NewID(); err != nil {
		return a, err
	}
	if a.id == past.NodeID { // an earlier attempt got this far
		a.past.NodeID, a.past.Secret = "", ""
	}
	a.grant, err = c.ask(ctx, addr, t, a.id, &a.past)
	return a, err
}

// retireOld stops the machine's previous agent and tasks, and then has the cluster transfer the old node's volumes to the new
// node. This order ensures that no volume has two writers.
func (c *joinCmd) retireOld(ctx context.Context, o *base.IO, addr string, t join.Ticket, a *admission) (err error) {
	m := repair.Machine{Config: c.cfg}
	replaces := !c.packaged && !c.again
	if a.led {
		if err := c.tell(ctx, admin.ResignPath); err != nil {
			return fmt.Errorf("this server cannot leave the others: %w", err)
		}
	}
	if replaces && !a.stays && c.tell(ctx, admin.LeavePath) == nil {
		if err := m.StopAgent(ctx, true); err != nil {
			return err
		}
	}
	if replaces {
		if err := c.stopService(); err != nil {
			return err
		}
		if err := m.StopAgent(ctx, false); err != nil {
			return err
		}
	}
	if replaces && !a.stays {
		if err := c.forgetMembership(o, t, m); err != nil {
			return err
		}
		if err := m.ForgetNode(ctx); err != nil {
			return err
		}
	}
	a.past.Stopped = true
	if a.grant, err = c.ask(ctx, addr, t, a.id, &a.past); err != nil {
		return fmt.Errorf("%w\nThe agent is stopped: run this command again", err)
	}
	if !replaces {
		return nil
	}
	if err := c.forgetMembership(o, t, m); err != nil {
		return err
	}
	return m.Become(a.id)
}

// forgetMembership removes the machine's old membership. It backs up a server's state, which may be newer than that
// of a recovered or restored cluster. There is no backup if the machine rejoins the same cluster as a client, because
// a client must not keep that cluster's server keys.
func (c *joinCmd) forgetMembership(o *base.IO, t join.Ticket, m repair.Machine) error {
	if durable.Exists(c.dir().Path("server/raft")) && (c.server || c.otherCluster(t)) {
		aside, err := os.MkdirTemp(c.dataDir, "before-join-")
		if err != nil {
			return err
		}
		// The rename fails if the directory is a mount point. Going without a backup is acceptable, because the other servers have the state.
		if os.Rename(c.dir().Path("server"), filepath.Join(aside, "server")) == nil {
			o.Say("This server's earlier state is kept in %s. It is not needed once the cluster works.", aside)
		}
	}
	return m.ForgetMembership()
}

// tellVolumes prints what happened to the machine's volumes.
func tellVolumes(o *base.IO, a admission) {
	r := a.grant.Returned
	if r == nil {
		return
	}
	names := func(list []string) string { return base.Clean(strings.Join(list, ", ")) }
	if a.stays {
		o.Say("It is the same node as before, with its tasks and volumes.")
	}
	if len(r.Adopted) > 0 {
		o.Say("Its volumes are back: %s", names(r.Adopted))
	}
	if len(r.Missing) > 0 {
		o.Say("Warning: the data of these volumes is not in %s, and their jobs wait: %s\n"+
			"Copy it there from a backup, then run: steppe volume adopt", a.past.VolumesDir, names(r.Missing))
	}
	if len(r.Foreign) > 0 {
		o.Say("It has a copy of volumes that belong to other nodes: %s\nTo use a copy: steppe volume adopt -node NODE VOLUME", names(r.Foreign))
	}
}
