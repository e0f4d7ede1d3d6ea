package agent

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/lifecycle"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
)

// rpcProtocol is the version of the RPC protocol that this binary speaks.
const rpcProtocol = 1

func (a *Agent) meta() gossip.Meta {
	m := gossip.Meta{
		Name: a.name, Region: a.cfg.Region, Datacenter: a.cfg.Datacenter, Client: a.cfg.Client.Enabled,
		HTTPAddr: a.ends.HTTP.Advertise, Build: version.Number, Protocol: rpcProtocol, Superseded: a.superseded, OnTrial: upgrade.OnTrial(),
	}
	if a.cl != nil {
		m.Unserved, _ = a.cl.client.Unserved()
	}
	if a.srv != nil {
		m.Server = true
		m.RPCAddr = a.ends.RPC.Advertise
		m.Expect = a.cfg.Server.BootstrapExpect
		m.Bootstrapped, m.Cluster = a.srv.host.Bootstrapped(), a.srv.host.Cluster()
		m.NonVoter = a.cfg.Server.NonVoting
		m.Zone = a.cfg.Server.RedundancyZone
		m.Upgrade = a.cfg.Server.UpgradeVersion
		m.OnTrial = m.OnTrial || upgrade.Returning(a.cfg.DataDir)
		m.Holds, m.Level = a.cfg.Server.FeatureActivation == config.FeatureManual, int(upgrade.NewestLevel())
		if m.Bootstrapped {
			m.Active = int(a.srv.store.Snapshot().FeatureLevel())
		}
		m.Guarded = a.srv.store.Snapshot().ACLSettings() != nil
		if a.wan != nil {
			m.WANAddr = a.wan.Addr()
		}
	}
	return m
}

func (a *Agent) newGossip() error {
	err := a.openGossip()
	if err == nil || model.CodeOf(err) != model.CodeConflict || a.cfg.WantsSerfPort() {
		return err
	}
	a.ends.Serf = a.ends.Serf.AnyPort()
	if err := a.openGossip(); err != nil {
		return err
	}
	a.log.Warn("the default gossip port is taken, so this client uses a free one: set ports.serf for a fixed port", "address", a.gossip.Addr())
	return nil
}

func (a *Agent) openGossip() (err error) {
	var remembered []string
	join := a.joinAddrs()
	if len(join) > 0 { // peers from the last run supplement the configured join addresses
		remembered = a.rememberedPeers()
	} else if a.cert.Own.Load() != nil { // the first server has no join addresses, so it joins its earlier peers
		join = a.rememberedPeers()
	}
	if a.successor != "" {
		join = append(join, a.successor)
	}
	a.gossip, err = gossip.New(gossip.Config{
		ID: a.id, Bind: a.ends.Serf.Bind, Advertise: a.ends.Serf.Advertise, Meta: a.meta(), Keys: a.ring.Keys(), Seal: a.cert.Seal,
		RetryJoin: join, Remembered: remembered, Logger: a.log.With("component", "gossip"),
		Retired: a.retiredClusters(), OnRecovery: a.noteRecovery,
	})
	return err
}

func (a *Agent) members() []gossip.Member { return a.gossip.Members() }

// forget marks a failed gossip member as having left.
func (a *Agent) forget(id string) {
	a.forgetWAN(id)
	if err := a.gossip.ForceLeave(id); err != nil {
		a.log.Debug("cannot remove a member from gossip", "id", id, "error", err)
	}
}

func (a *Agent) liveServers() []gossip.Member {
	return slices.DeleteFunc(a.members(), func(m gossip.Member) bool {
		return !m.Meta.Server || m.Status != gossip.StatusAlive || m.Meta.RPCAddr == "" || a.gossip.Retired(m.Meta)
	})
}

func (a *Agent) rpcAddrOf(id string) string {
	if a.gossip == nil {
		return ""
	}
	m, _ := a.gossip.Member(id)
	return m.Meta.RPCAddr
}

// belong records the cluster's ID, which it learns from the leader's gossip metadata.
func (a *Agent) belong() {
	leader, ok := a.gossip.Member(a.srv.host.Leadership().ID)
	if !ok {
		return
	}
	if err := a.srv.host.SetCluster(leader.Meta.Cluster); err != nil {
		a.log.Warn("cannot store the cluster's name", "error", err)
	}
}

// announce gossips this agent's metadata if it has changed: its cluster ID, its feature level, or the set of its service
// instances that are listed as ready but do not work.
func (a *Agent) announce() {
	a.announcing.Lock()
	defer a.announcing.Unlock()
	m := a.meta()
	if m == a.announced {
		return
	}
	if a.wan != nil && m.Cluster != a.announced.Cluster {
		if err := a.wan.SetMeta(wanMeta(m)); err != nil {
			a.log.Warn("cannot announce this server's cluster to other regions", "error", err)
			return
		}
	}
	if err := a.gossip.SetMeta(m); err != nil {
		a.log.Warn("cannot announce the agent's new state over gossip", "error", err)
		a.announced = gossip.Meta{Cluster: m.Cluster} // the update may have spread partly, so force a new one next time
		return
	}
	a.announced = m
}

// joinAddrs are the configured addresses of other agents, with gossip's port.
func (a *Agent) joinAddrs() []string {
	c, s := a.cfg.Client, a.cfg.Server
	var out []string
	for _, list := range [][]string{s.RetryJoin, s.StartJoin, s.ServerJoin.RetryJoin, s.ServerJoin.StartJoin,
		c.Servers, c.ServerJoin.RetryJoin, c.ServerJoin.StartJoin} {
		for _, addr := range list {
			if !config.IsDiscovery(addr) {
				out = append(out, address.Gossip(addr))
			}
		}
	}
	return out
}

func (a *Agent) peersFile() *gossip.PeersFile {
	return &gossip.PeersFile{Path: filepath.Join(a.dir.Path(), repair.PeersFile)}
}

// rememberedPeers returns the gossip addresses of the peers that the agent saved during its last run.
func (a *Agent) rememberedPeers() []string {
	peers, err := a.peersFile().Read()
	if err != nil {
		a.log.Warn("cannot read the saved addresses of other agents", "error", err)
	}
	return peers
}

// peersPart keeps the peers file up to date, and removes it when the agent leaves the cluster permanently.
func (a *Agent) peersPart() *lifecycle.Part {
	return &lifecycle.Part{Name: "peers", Run: func(ctx context.Context) error {
		file, sub := a.peersFile(), a.gossip.Subscribe()
		defer sub.Close()
		for {
			_, err := sub.Next(ctx)
			switch {
			case err != nil && ctx.Err() == nil:
				return err
			case err != nil && a.leaving.Load():
				return file.Remove()
			case err != nil:
				return nil
			}
			members := a.members()
			a.cert.NoteMembers(members)
			if err := file.Write(a.id, members); err != nil {
				a.log.Warn("cannot save the addresses of other agents", "error", err)
			}
		}
	}}
}
