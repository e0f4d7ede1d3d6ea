package operator

import (
	"context"

	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
)

func (h *Handlers) autopilotSet(ctx context.Context, r *msg.AutopilotConfigRequest) (*msg.CASResponse, error) {
	config := r.Config
	if err := (&config).Check(); err != nil {
		return nil, err
	}
	body := &fsm.AutopilotConfig{Config: &config, CAS: r.CAS, Index: r.Config.ModifyIndex}
	return h.set(ctx, r.RequestID, body)
}

func (h *Handlers) autopilotHealth(context.Context, *msg.StatusRequest) (*msg.ServersHealthResponse, error) {
	health := h.cfg.Health()
	resp := &msg.ServersHealthResponse{
		QueryMeta: h.meta(), Healthy: health.Healthy, FailureTolerance: health.FailureTolerance, Optimistic: health.Optimistic,
	}
	for _, s := range health.Servers {
		// A full disk is reported as unhealthy, although autopilot does not demote a server for it.
		resp.Healthy = resp.Healthy && s.Disk == ""
		resp.Servers = append(resp.Servers, &msg.ServerHealth{
			ID: s.ID, Name: s.Name, Address: s.Addr, SerfStatus: s.Status, Version: s.Build, Leader: s.Leader,
			LastContact: int64(s.LastContact), LastTerm: s.LastTerm, LastIndex: s.LastIndex, Healthy: s.Healthy && s.Disk == "",
			Voter: s.Voter, StableSince: s.StableSince.UnixNano(), Zone: s.Zone, Upgrade: s.Upgrade, NonVoter: s.NonVoter, Disk: s.Disk,
		})
	}
	if health.Zones != nil {
		resp.Zones = make(map[string]*msg.ZoneHealth, len(health.Zones))
		for name, z := range health.Zones {
			resp.Zones[name] = &msg.ZoneHealth{Servers: z.Servers, Voters: z.Voters, FailureTolerance: z.FailureTolerance}
		}
	}
	if u := health.Upgrade; u != nil {
		resp.Upgrade = &msg.UpgradeHealth{
			Status: u.Status, TargetVersion: u.TargetVersion, All: versions(u.Versions),
			TargetReplicas: u.TargetReplicas, OtherReplicas: u.OtherReplicas,
		}
		for name, v := range u.Zones {
			if resp.Upgrade.Zones == nil {
				resp.Upgrade.Zones = make(map[string]*msg.UpgradeVersions, len(u.Zones))
			}
			of := versions(v)
			resp.Upgrade.Zones[name] = &of
		}
	}
	return resp, nil
}

func versions(v autopilot.Versions) msg.UpgradeVersions {
	return msg.UpgradeVersions{
		TargetVoters: v.TargetVoters, TargetNonVoters: v.TargetNonVoters, OtherVoters: v.OtherVoters, OtherNonVoters: v.OtherNonVoters,
	}
}
