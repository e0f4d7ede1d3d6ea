// This file is autopilot's settings and health in the form of the public API.
//
// Contract: what the API has under a name keeps it; what is Steppe's own is left out
// when it says nothing.

package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// autopilotConfig are the settings: durations as text.
type autopilotConfig struct {
	CleanupDeadServers      bool
	LastContactThreshold    string
	MaxTrailingLogs         uint64
	MinQuorum               uint
	ServerStabilizationTime string
	EnableRedundancyZones   bool
	DisableUpgradeMigration bool
	EnableCustomUpgrades    bool
	CreateIndex             uint64
	ModifyIndex             uint64
}

// autopilotConfigOf are the settings in the form of the API.
func autopilotConfigOf(c *model.AutopilotConfiguration) autopilotConfig {
	return autopilotConfig{
		CleanupDeadServers: c.CleanupDeadServers, LastContactThreshold: c.LastContactThreshold.String(),
		MaxTrailingLogs: c.MaxTrailingLogs, MinQuorum: c.MinQuorum, ServerStabilizationTime: c.ServerStabilizationTime.String(),
		EnableRedundancyZones: c.EnableRedundancyZones, DisableUpgradeMigration: c.DisableUpgradeMigration,
		EnableCustomUpgrades: c.EnableCustomUpgrades, CreateIndex: c.CreateIndex, ModifyIndex: c.ModifyIndex,
	}
}

// changeAutopilot is a request to change settings.
type changeAutopilot struct {
	Body  []byte // the settings to change, in the form of the API
	CAS   bool   // only if the settings' index is still Index
	Index uint64
	Read  *msg.StatusRequest
	Write msg.WriteOptions
}

// Make changes what the body names. Without CAS it goes by the index of what it merges that
// with, so that no other change is undone; it fails with conflict if there was one meanwhile.
func (c *changeAutopilot) Make(ctx context.Context, servers rpc.Caller) (*msg.CASResponse, error) {
	now, err := msg.AutopilotGet.Call(ctx, servers, c.Read)
	if err != nil {
		return nil, err
	}
	next, err := mergeAutopilot(now.Config, c.Body)
	if err != nil {
		return nil, err
	}
	if c.CAS {
		next.ModifyIndex = c.Index
	}
	out, err := msg.AutopilotSet.Call(ctx, servers, &msg.AutopilotConfigRequest{WriteOptions: c.Write, Config: *next, CAS: true})
	if err == nil && !out.Updated && !c.CAS {
		err = model.Errorf(model.CodeConflict, "the autopilot configuration was changed meanwhile; try again")
	}
	return out, err
}

// mergeAutopilot is now with what a body in the form of the API names; the rest stays, also the index.
// Names that are no settings are refused.
func mergeAutopilot(now *model.AutopilotConfiguration, body []byte) (*model.AutopilotConfiguration, error) {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "Request body is empty")
	}
	b := autopilotConfigOf(now)
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&b); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%s", jsonFault(body, err))
	}
	next := &model.AutopilotConfiguration{
		CleanupDeadServers: b.CleanupDeadServers, MaxTrailingLogs: b.MaxTrailingLogs, MinQuorum: b.MinQuorum,
		EnableRedundancyZones: b.EnableRedundancyZones, DisableUpgradeMigration: b.DisableUpgradeMigration,
		EnableCustomUpgrades: b.EnableCustomUpgrades, ModifyIndex: now.ModifyIndex,
	}
	for _, f := range []struct {
		name, text string
		into       *time.Duration
	}{
		{"LastContactThreshold", b.LastContactThreshold, &next.LastContactThreshold},
		{"ServerStabilizationTime", b.ServerStabilizationTime, &next.ServerStabilizationTime},
	} {
		d, err := time.ParseDuration(f.text)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%s: %q is not a duration such as 200ms", f.name, f.text)
		}
		*f.into = d
	}
	return next, nil
}

func autopilotOrEmpty(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

// serverHealth is a server in the API's form. The last four are Steppe's own.
type serverHealth struct {
	ID, Name, Address, SerfStatus, Version string
	Leader                                 bool
	LastContact                            string
	LastTerm, LastIndex                    uint64
	Healthy, Voter                         bool
	StableSince                            time.Time
	RedundancyZone, UpgradeVersion, Disk   string `json:",omitempty"`
	NonVoter                               bool   `json:",omitempty"`
}

// zoneHealth is a redundancy zone in the API's form.
type zoneHealth struct {
	Servers, Voters  []string
	FailureTolerance int
}

// zoneVersions are a zone's servers by version in the API's form.
type zoneVersions struct {
	TargetVersionVoters, TargetVersionNonVoters, OtherVersionVoters, OtherVersionNonVoters []string
}

// upgradeHealth is a migration in the API's form.
type upgradeHealth struct {
	Status, TargetVersion string
	zoneVersions
	TargetVersionReadReplicas, OtherVersionReadReplicas []string
	RedundancyZones                                     map[string]zoneVersions
}

func zoneVersionsOf(v *msg.UpgradeVersions) zoneVersions {
	return zoneVersions{autopilotOrEmpty(v.TargetVoters), autopilotOrEmpty(v.TargetNonVoters), autopilotOrEmpty(v.OtherVoters), autopilotOrEmpty(v.OtherNonVoters)}
}

// autopilotReply is the health of the servers.
type autopilotReply struct {
	Healthy                    bool
	FailureTolerance           int
	Servers                    []serverHealth
	Leader                     string
	Voters                     []string
	ReadReplicas               []string              `json:",omitempty"`
	RedundancyZones            map[string]zoneHealth `json:",omitempty"`
	Upgrade                    *upgradeHealth        `json:",omitempty"`
	OptimisticFailureTolerance int                   `json:",omitempty"`
}

// autopilotHealth is what autopilot sees in the form of the API.
func autopilotHealth(out *msg.ServersHealthResponse) autopilotReply {
	r := autopilotReply{
		Healthy: out.Healthy, FailureTolerance: out.FailureTolerance, Servers: []serverHealth{}, Voters: []string{},
		OptimisticFailureTolerance: out.Optimistic,
	}
	for _, h := range out.Servers {
		r.Servers = append(r.Servers, serverHealth{
			h.ID, h.Name, h.Address, h.SerfStatus, h.Version, h.Leader, time.Duration(h.LastContact).String(),
			h.LastTerm, h.LastIndex, h.Healthy, h.Voter, time.Unix(0, h.StableSince).UTC(), h.Zone, h.Upgrade, h.Disk, h.NonVoter,
		})
		if h.Leader {
			r.Leader = h.ID
		}
		if h.Voter {
			r.Voters = append(r.Voters, h.ID)
		}
		if h.NonVoter {
			r.ReadReplicas = append(r.ReadReplicas, h.ID)
		}
	}
	for name, z := range out.Zones {
		if r.RedundancyZones == nil {
			r.RedundancyZones = make(map[string]zoneHealth, len(out.Zones))
		}
		r.RedundancyZones[name] = zoneHealth{autopilotOrEmpty(z.Servers), autopilotOrEmpty(z.Voters), z.FailureTolerance}
	}
	if u := out.Upgrade; u != nil {
		r.Upgrade = &upgradeHealth{
			Status: u.Status, TargetVersion: u.TargetVersion, zoneVersions: zoneVersionsOf(&u.All),
			TargetVersionReadReplicas: autopilotOrEmpty(u.TargetReplicas), OtherVersionReadReplicas: autopilotOrEmpty(u.OtherReplicas),
			RedundancyZones: make(map[string]zoneVersions, len(u.Zones)),
		}
		for name, v := range u.Zones {
			r.Upgrade.RedundancyZones[name] = zoneVersionsOf(v)
		}
	}
	return r
}
