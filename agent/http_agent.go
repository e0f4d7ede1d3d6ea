package agent

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operator"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
)

// httpAgent is the agent as the HTTP API sees it.
type httpAgent Agent

// Self implements httpapi.Agent.
func (f *httpAgent) Self() map[string]any {
	a := (*Agent)(f)
	conf := map[string]any{
		"Region": a.cfg.Region, "Datacenter": a.cfg.Datacenter, "Name": a.name, "DataDir": a.cfg.DataDir,
		"BindAddr": a.cfg.BindAddr, "LogLevel": strings.ToUpper(a.cfg.LogLevel), "DevMode": a.cfg.Dev, "Files": a.cfg.Files, "URL": a.httpURL(),
		"Ports":   map[string]int{"HTTP": a.cfg.Ports.HTTP, "RPC": a.cfg.Ports.RPC, "Serf": a.cfg.Ports.Serf, "WAN": a.cfg.Ports.WAN},
		"Version": map[string]string{"Version": version.Number, "Revision": version.Commit, "VersionPrerelease": ""},
		// Always report the UI as disabled. Otherwise Nomad API clients would print links to it.
		"ACL": map[string]bool{"Enabled": a.guard.On()}, "UI": map[string]bool{"Enabled": false},
		"Server": map[string]any{"Enabled": a.cfg.Server.Enabled, "BootstrapExpect": a.cfg.Server.BootstrapExpect,
			"NonVotingServer": a.cfg.Server.NonVoting, "RedundancyZone": a.cfg.Server.RedundancyZone, "UpgradeVersion": a.cfg.Server.UpgradeVersion},
		"Client": map[string]any{"Enabled": a.cfg.Client.Enabled, "NodePool": a.cfg.Client.NodePool, "Meta": a.cfg.Client.MetaMap},
	}
	stats := map[string]map[string]string{"nomad": {"server": strconv.FormatBool(a.srv != nil), "version": version.Short()}}
	if a.srv != nil {
		raft := a.srv.host.RaftStats()
		stats["raft"], stats["disk"] = raft, diskStats(a.srv.host.Space())
		stats["feature"] = map[string]string{
			"active": strconv.Itoa(int(a.srv.store.Snapshot().FeatureLevel())), "understood": strconv.Itoa(int(upgrade.NewestLevel())),
		}
		stats["nomad"]["leader"] = strconv.FormatBool(a.srv.host.Leadership().Self)
		stats["nomad"]["leader_addr"] = a.srv.host.Leadership().Addr
	}
	if a.cl != nil {
		stats["client"] = map[string]string{"node_id": a.cl.NodeID()}
	}
	var self httpapi.Member
	for _, m := range a.members() {
		if m.ID == a.id {
			self = httpapi.MemberOf(operator.Member(m))
		}
	}
	return map[string]any{"config": conf, "member": self, "stats": stats}
}

// Members implements httpapi.Agent.
func (f *httpAgent) Members() []*msg.Member {
	var out []*msg.Member
	for _, m := range gossip.WithoutReplaced((*Agent)(f).members()) {
		if m.Pruned() {
			continue
		}
		if m.Leaving() {
			m.Status = "leaving"
		}
		out = append(out, operator.Member(m))
	}
	return out
}

// Health implements httpapi.Agent.
func (f *httpAgent) Health() map[string]httpapi.Health {
	a := (*Agent)(f)
	out := map[string]httpapi.Health{}
	if a.srv != nil {
		h := httpapi.Health{OK: true, Message: "ok"}
		if a.srv.host.Leadership().Addr == "" {
			h = httpapi.Health{Message: "no leader is known"}
		}
		if why := a.outdatedText(); why != "" {
			h = httpapi.Health{Message: why}
		}
		if st := a.srv.host.Space(); st.Level != diskspace.Ample {
			h = httpapi.Health{Message: "the disk of the data directory is full: " + st.Text()}
		}
		if err := a.srv.host.Hung(); err != nil {
			h = httpapi.Health{Message: err.Error()}
		}
		h.Warning = a.openWarning()
		out["server"] = h
	}
	if why := a.excluded(); a.superseded || why != "" && a.cl == nil {
		out["server"] = httpapi.Health{Message: why}
	}
	if a.cl != nil {
		h := httpapi.Health{OK: true, Message: "ok"}
		if len(a.liveServers()) == 0 {
			h = httpapi.Health{Message: "no server is known"}
		}
		if why := a.cl.client.DiskProblem(); why != "" {
			h = httpapi.Health{Message: why}
		}
		if why := a.cert.Refusal.Load(); why != nil {
			h = httpapi.Health{Message: *why}
		}
		if a.removed.Load() {
			h = httpapi.Health{Message: admin.RemovedText}
		}
		if a.cert.Own.Load() != nil && !a.cl.client.Registered() {
			h.Pending = "the node has not registered yet"
		}
		h.Warning = a.openWarning()
		out["client"] = h
	}
	return out
}

// Monitor implements httpapi.Agent.
func (f *httpAgent) Monitor(ctx context.Context, level string, asJSON bool) (<-chan []byte, error) {
	return f.logs.Monitor(ctx, level, asJSON)
}

// Join implements httpapi.Membership.
func (f *httpAgent) Join(ctx context.Context, addrs []string, wan bool) (int, error) {
	pool := f.gossip
	at := address.Gossip
	if wan {
		if pool = f.wan; pool == nil {
			return 0, model.Errorf(model.CodeInvalid,
				"this agent takes no part in the federation of regions: it is not a server, or its ports.wan is -1; ask another agent")
		}
		at = address.WAN
	}
	return pool.Join(ctx, seq.Map(addrs, at))
}

// ForceLeave implements httpapi.Membership.
func (f *httpAgent) ForceLeave(name string, prune, strict bool) error {
	a := (*Agent)(f)
	all := append(a.members(), a.federated()...)
	// A machine that has rejoined has the same name as its failed predecessor, so look at failed members first.
	order := []gossip.Status{gossip.StatusFailed, gossip.StatusAlive, gossip.StatusLeft}
	slices.SortStableFunc(all, func(x, y gossip.Member) int { return slices.Index(order, x.Status) - slices.Index(order, y.Status) })
	for _, m := range all {
		if m.ID != name && m.Meta.Name+"."+m.Meta.Region != name && m.Meta.Name != name {
			continue
		}
		if strict && m.Status == gossip.StatusAlive {
			return model.Errorf(model.CodeConflict, "member %q is alive: it can leave by itself (steppe server leave)", name)
		}
		if a.wan != nil {
			a.wan.Dismiss(m.ID, prune)
		}
		a.gossip.Dismiss(m.ID, prune)
		return nil
	}
	return model.Errorf(model.CodeNotFound, "no member %q", name)
}

// Leave implements httpapi.Membership.
func (f *httpAgent) Leave(ctx context.Context) error { return (*Agent)(f).Leave(ctx) }

// Schedulers implements httpapi.Scheduling.
func (f *httpAgent) Schedulers() (id string, count int, types []string) {
	if f.srv == nil {
		return "", 0, nil
	}
	count, types = f.srv.server.Schedulers()
	return f.id, count, types
}

// SetSchedulers implements httpapi.Scheduling.
func (f *httpAgent) SetSchedulers(count *int, types []string) error {
	if f.srv == nil {
		return model.Errorf(model.CodeInvalid, "this agent is not a server, so it has no schedulers: ask a server")
	}
	return f.srv.server.SetSchedulers(count, types)
}

// Reload implements httpapi.Agent.
func (f *httpAgent) Reload() error { return (*Agent)(f).Reload() }

// Servers implements httpapi.Membership.
func (f *httpAgent) Servers() []string {
	return seq.Map((*Agent)(f).liveServers(), func(m gossip.Member) string { return m.Meta.RPCAddr })
}

// trouble returns the reason why the agent is not working, or "" if it is.
func (a *Agent) trouble() string {
	if why := a.excluded(); why != "" {
		return a.name + ": " + why
	}
	health := (*httpAgent)(a).Health()
	for _, role := range []string{"server", "client"} {
		if h, has := health[role]; has && !h.OK {
			return fmt.Sprintf("%s does not work as a %s: %s; agents need each other's gossip port and the servers' rpc port", a.name, role, h.Message)
		}
	}
	return ""
}

// diskStats returns the disk statistics for /v1/agent/self.
func diskStats(st diskspace.Status) map[string]string {
	return map[string]string{
		"level": st.Level.String(), "free_bytes": strconv.FormatInt(st.FreeBytes, 10),
		"reserve_bytes": strconv.FormatInt(st.ReserveBytes, 10), "held_bytes": strconv.FormatInt(st.HeldBytes, 10),
		"needed_bytes": strconv.FormatInt(st.NeededBytes, 10),
	}
}
