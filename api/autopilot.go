package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// AutopilotConfiguration configures how autopilot manages the servers. Durations are strings such as "200ms".
type AutopilotConfiguration struct {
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

const autopilotPath = "/v1/operator/autopilot/configuration"

// AutopilotConfig reads the autopilot configuration.
func (c Cluster) AutopilotConfig(ctx context.Context) (*AutopilotConfiguration, error) {
	return withoutMeta(getObject[AutopilotConfiguration](ctx, c.c, autopilotPath, nil))
}

// SetAutopilotConfig updates the configuration if its ModifyIndex still equals conf's, and reports whether it did.
func (c Cluster) SetAutopilotConfig(ctx context.Context, conf *AutopilotConfiguration) (bool, error) {
	var updated bool
	_, err := c.c.Put(ctx, autopilotPath, params("cas", strconv.FormatUint(conf.ModifyIndex, 10)), conf, &updated)
	return updated, err
}

// AutopilotHealth is the health of the servers as the leader sees it.
type AutopilotHealth struct {
	Healthy bool
	// FailureTolerance is how many voters may fail without loss of quorum. OptimisticFailureTolerance is how many servers may
	// fail if there is time to promote non-voters in their place.
	FailureTolerance           int
	OptimisticFailureTolerance int
	Leader                     string // a server id, like the elements of Voters and ReadReplicas
	Voters                     []string
	ReadReplicas               []string // servers that never vote
	Servers                    []ServerHealth
	RedundancyZones            map[string]ZoneHealth // nil while zones are off
	Upgrade                    *UpgradeHealth        // nil when there is one version only
}

// ServerHealth is one server's part of AutopilotHealth.
type ServerHealth struct {
	ID, Name, Address, SerfStatus, Version, LastContact string
	Leader, Healthy, Voter, NonVoter                    bool
	LastIndex                                           uint64
	RedundancyZone, UpgradeVersion                      string
	Disk                                                string // a description of its disk problem, if any
}

// ZoneHealth is the state of a redundancy zone.
type ZoneHealth struct {
	Servers, Voters  []string
	FailureTolerance int
}

// UpgradeHealth is the state of a migration to a newer version.
type UpgradeHealth struct {
	Status, TargetVersion                       string
	TargetVersionVoters, TargetVersionNonVoters []string
	OtherVersionVoters, OtherVersionNonVoters   []string
}

// AutopilotHealth reads the health of the servers. An unhealthy cluster is not an error.
func (c Cluster) AutopilotHealth(ctx context.Context) (*AutopilotHealth, error) {
	resp, err := c.c.send(ctx, http.MethodGet, "/v1/operator/autopilot/health", nil, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	// An unhealthy cluster is reported with status 429 and the usual JSON body.
	unwell := resp.StatusCode == http.StatusTooManyRequests && strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json")
	if resp.StatusCode >= http.StatusBadRequest && !unwell {
		return nil, answerError(resp)
	}
	var out AutopilotHealth
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		return nil, model.Errorf(model.CodeInternal, "the answer cannot be read: %w", err)
	}
	return &out, nil
}

// Features describes the cluster's feature level, as seen by the server that answered.
type Features struct {
	Active      int
	ActivatedAt int64 // unix ns
	Understood  int   // the highest level that this server's binary supports
	Possible    int   // the highest level that all servers support
	Lacking     []string
	HeldBy      []string // servers that are on trial, or configured for manual activation
	Obstacles   []string // what an operator must change before the newest level
	Levels      []struct {
		Level      int
		Name, Text string
		Active     bool
	}
	Servers []struct {
		ID, Name, Status string
		Understands      int // the highest feature level that the server supports; 0 if unknown
		Member, Holds    bool
	}
}

// Features reads the cluster's feature level.
func (c Cluster) Features(ctx context.Context) (*Features, error) {
	return withoutMeta(getObject[Features](ctx, c.c, "/v1/operator/feature", nil))
}

// ActivateFeature activates a feature level, and returns the level that it activated. 0 selects the newest.
func (c Cluster) ActivateFeature(ctx context.Context, level int) (int, error) {
	var body, out struct {
		Level *int `json:",omitempty"`
	}
	if level != 0 {
		body.Level = &level
	}
	if _, err := c.c.Put(ctx, "/v1/operator/feature/activate", nil, body, &out); err != nil || out.Level == nil {
		return 0, err
	}
	return *out.Level, nil
}

// Lowering says what the return to the previous release's feature level loses, and which protection ends.
type Lowering struct {
	Level        int
	Drops, Opens []string
	// Unready names the servers on whose data the previous release cannot start yet, each with the cause.
	Unready []string
}

// LowerFeature takes the cluster back to the feature level of the previous release, or with dryRun only says what that would do.
func (c Cluster) LowerFeature(ctx context.Context, dryRun bool) (*Lowering, error) {
	out := new(Lowering)
	_, err := c.c.Put(ctx, "/v1/operator/feature/lower", nil, struct{ DryRun bool }{dryRun}, out)
	return out, err
}

// Prune is like ForceLeave, but also removes the member from the answering agent's member list.
func (c Cluster) Prune(ctx context.Context, name string) error {
	return c.c.write(ctx, "/v1/agent/force-leave", params("node", name, "strict", "true", "prune", "true"), nil)
}
