package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) autopilotConfig(q *request) (any, error) {
	out, err := callRead(q, &msg.AutopilotGet, q.status())
	if err != nil {
		return nil, err
	}
	return autopilotConfigOf(out.Config), nil
}

func (s *Server) setAutopilotConfig(q *request) (any, error) {
	body, err := q.rawBody(MaxBodyBytes)
	if err != nil {
		return nil, err
	}
	cas, index, err := q.cas()
	if err != nil {
		return nil, err
	}
	now, err := call(q, &msg.AutopilotGet, q.status())
	if err != nil {
		return nil, err
	}
	next, err := mergeAutopilot(now.Config, body)
	if err != nil {
		return nil, err
	}
	if cas {
		next.ModifyIndex = index
	}
	// The write is conditional even without ?cas, so that the merge undoes no concurrent change.
	out, err := call(q, &msg.AutopilotSet, &msg.AutopilotConfigRequest{WriteOptions: q.writeOptions(), Config: *next, CAS: true})
	if err != nil {
		return nil, err
	}
	if !out.Updated && !cas {
		return nil, model.Errorf(model.CodeConflict, "the autopilot configuration was changed meanwhile; try again")
	}
	q.index(out.Index)
	return out.Updated, nil
}

func (s *Server) autopilotHealth(q *request) (any, error) {
	out, err := callRead(q, &msg.AutopilotHealth, q.status())
	if err != nil {
		return nil, err
	}
	if !out.Healthy {
		q.w.Header().Set("Content-Type", "application/json")
		q.w.WriteHeader(http.StatusTooManyRequests)
	}
	return autopilotHealth(out), nil
}

// autopilotConfigOf converts the settings to their API form, with durations as text.
func autopilotConfigOf(c *model.AutopilotConfiguration) api.AutopilotConfiguration {
	return api.AutopilotConfiguration{
		CleanupDeadServers: c.CleanupDeadServers, LastContactThreshold: c.LastContactThreshold.String(),
		MaxTrailingLogs: c.MaxTrailingLogs, MinQuorum: c.MinQuorum, ServerStabilizationTime: c.ServerStabilizationTime.String(),
		EnableRedundancyZones: c.EnableRedundancyZones, DisableUpgradeMigration: c.DisableUpgradeMigration,
		EnableCustomUpgrades: c.EnableCustomUpgrades, CreateIndex: c.CreateIndex, ModifyIndex: c.ModifyIndex,
	}
}

// mergeAutopilot overlays the current settings with those in body. It keeps the index, and refuses
// unknown fields.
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

// serverHealth is a server's health in the API's form. The last four fields are additions of Steppe that Nomad does
// not have.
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

// zoneVersions is the API form of a redundancy zone's servers, grouped by version.
type zoneVersions struct {
	TargetVersionVoters, TargetVersionNonVoters, OtherVersionVoters, OtherVersionNonVoters []string
}

// upgradeHealth is the API form of the status of an autopilot upgrade migration.
type upgradeHealth struct {
	Status, TargetVersion string
	zoneVersions
	TargetVersionReadReplicas, OtherVersionReadReplicas []string
	RedundancyZones                                     map[string]zoneVersions
}

func zoneVersionsOf(v *msg.UpgradeVersions) zoneVersions {
	return zoneVersions{orEmpty(v.TargetVoters), orEmpty(v.TargetNonVoters), orEmpty(v.OtherVoters), orEmpty(v.OtherNonVoters)}
}

// autopilotReply is the health of the servers. Clients expect more fields than api.AutopilotHealth
// has, and expect the empty optional ones to be absent.
type autopilotReply struct {
	Healthy                    bool
	FailureTolerance           int
	Servers                    []serverHealth
	Leader                     string
	Voters                     []string
	ReadReplicas               []string                  `json:",omitempty"`
	RedundancyZones            map[string]api.ZoneHealth `json:",omitempty"`
	Upgrade                    *upgradeHealth            `json:",omitempty"`
	OptimisticFailureTolerance int                       `json:",omitempty"`
}

// autopilotHealth converts autopilot's view to its API form.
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
		seq.Put(&r.RedundancyZones, name, api.ZoneHealth{Servers: orEmpty(z.Servers), Voters: orEmpty(z.Voters), FailureTolerance: z.FailureTolerance})
	}
	if u := out.Upgrade; u != nil {
		r.Upgrade = &upgradeHealth{
			Status: u.Status, TargetVersion: u.TargetVersion, zoneVersions: zoneVersionsOf(&u.All),
			TargetVersionReadReplicas: orEmpty(u.TargetReplicas), OtherVersionReadReplicas: orEmpty(u.OtherReplicas),
			RedundancyZones: make(map[string]zoneVersions, len(u.Zones)),
		}
		for name, v := range u.Zones {
			r.Upgrade.RedundancyZones[name] = zoneVersionsOf(v)
		}
	}
	return r
}
