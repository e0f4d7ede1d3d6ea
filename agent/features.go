package agent

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// checkOthersAreRecent returns an error if this server has come into a cluster that still runs under too old a release. It must
// then stop at once: as their leader it could accept no write, and the others can go on without it.
func (a *Agent) checkOthersAreRecent() error {
	servers := a.liveServers()
	migrated := func(m gossip.Member) bool { return !migrate.Required(feature.Level(m.Meta.Active)) }
	if slices.ContainsFunc(servers, migrated) { // then an old server is the one that is left out
		return nil
	}
	for _, m := range servers {
		if err := feature.CheckAgent("server "+m.Meta.Name, feature.Level(m.Meta.Level)); err != nil {
			return err
		}
	}
	return nil
}

// checkOutdated checks whether the cluster's feature level (the version of the data that its servers write) is too new for this
// binary. The leader does not add such a server, so the log and the health check tell the operator why.
func (a *Agent) checkOutdated() {
	why := ""
	for _, m := range a.members() {
		if m.ID != a.id && m.Meta.Server && m.Status == gossip.StatusAlive && m.Meta.Active > int(upgrade.NewestLevel()) {
			why = fmt.Sprintf("the cluster is at feature level %d (%s says), and this binary understands up to %d: upgrade this server",
				m.Meta.Active, m.Meta.Name, upgrade.NewestLevel())
		}
	}
	before := a.outdated.Swap(&why)
	if why != "" && (before == nil || *before != why) {
		a.log.Error("this server cannot take part in the cluster", "reason", why)
	}
}

// outdatedText returns why this server is too old to join the cluster, or "" if it is not.
func (a *Agent) outdatedText() string {
	if why := a.outdated.Load(); why != nil {
		return *why
	}
	return ""
}

// preemption returns the default preemption settings with the configured overrides applied.
func preemption(p *config.Preemption) model.PreemptionConfig {
	out := model.PreemptionConfig{SystemSchedulerEnabled: true}
	for into, given := range map[*bool]*bool{
		&out.SystemSchedulerEnabled: p.System, &out.SysBatchSchedulerEnabled: p.Sysbatch,
		&out.BatchSchedulerEnabled: p.Batch, &out.ServiceSchedulerEnabled: p.Service,
	} {
		if given != nil {
			*into = *given
		}
	}
	return out
}

// initialSettings returns the settings for a new cluster, taken from the agent's configuration.
func initialSettings(c *config.Config) control.DefaultSettings {
	p, s := c.Autopilot, c.Server.DefaultScheduler
	return control.DefaultSettings{
		Autopilot: &model.AutopilotConfiguration{
			CleanupDeadServers: *p.CleanupDeadServers, LastContactThreshold: config.Duration(p.LastContactThreshold),
			MaxTrailingLogs: uint64(p.MaxTrailingLogs), MinQuorum: uint(p.MinQuorum),
			ServerStabilizationTime: config.Duration(p.ServerStabilizationTime), EnableRedundancyZones: p.EnableRedundancyZones,
			DisableUpgradeMigration: p.DisableUpgradeMigration, EnableCustomUpgrades: p.EnableCustomUpgrades,
		},
		Scheduler: &model.SchedulerConfiguration{
			SchedulerAlgorithm: s.Algorithm, MemoryOversubscriptionEnabled: s.MemoryOversubscription,
			RejectJobRegistration: s.RejectJobRegistration, PauseEvalBroker: s.PauseEvalBroker,
			PreemptionConfig: preemption(s.Preemption),
		},
	}
}
