package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

// AutopilotGet is "operator autopilot get-config".
var AutopilotGet = &base.Command{
	Name: "operator autopilot get-config", Synopsis: "Show the autopilot configuration",
	Long:    "Autopilot watches the servers: it decides which of them vote, and removes dead ones.",
	Example: "steppe operator autopilot get-config",
	New:     base.ShowCluster(api.Cluster.AutopilotConfig, showAutopilotConfig),
}

func showAutopilotConfig(o *base.IO, c *api.AutopilotConfiguration, _ bool) {
	o.Fields(
		"CleanupDeadServers", base.YesNo(c.CleanupDeadServers), "LastContactThreshold", c.LastContactThreshold,
		"MaxTrailingLogs", fmt.Sprint(c.MaxTrailingLogs), "MinQuorum", fmt.Sprint(c.MinQuorum),
		"ServerStabilizationTime", c.ServerStabilizationTime, "EnableRedundancyZones", base.YesNo(c.EnableRedundancyZones),
		"DisableUpgradeMigration", base.YesNo(c.DisableUpgradeMigration), "EnableCustomUpgrades", base.YesNo(c.EnableCustomUpgrades),
	)
}

// AutopilotSet is "operator autopilot set-config".
var AutopilotSet = &base.Command{
	Name: "operator autopilot set-config", Synopsis: "Change the autopilot configuration",
	Long:    "Changes only the settings that you give.",
	Example: "steppe operator autopilot set-config -cleanup-dead-servers false",
	New:     func() base.Runner { return &autopilotSet{} },
}

type autopilotSet struct {
	cleanup, zones         *bool
	noMigration, custom    *bool
	contact, stabilization string
	trailing, quorum       *uint64
}

func (a *autopilotSet) Flags(fs *flag.FlagSet) {
	choice(fs, &a.cleanup, "cleanup-dead-servers", "whether dead servers leave the raft configuration.")
	choice(fs, &a.zones, "enable-redundancy-zones", "whether the servers of a redundancy zone share one vote.")
	choice(fs, &a.noMigration, "disable-upgrade-migration", "whether newer servers vote at once, instead of waiting until they can replace all older ones.")
	choice(fs, &a.custom, "enable-custom-upgrades", "whether upgrade migrations use server.upgrade_version, where it is set.")
	fs.StringVar(&a.contact, "last-contact-threshold", "", "How long a healthy server may be without contact, a `duration`.")
	fs.StringVar(&a.stabilization, "server-stabilization-time", "", "How long a new server must be healthy before it votes, a `duration`.")
	amount(fs, &a.trailing, "max-trailing-logs", "How many log entries a healthy server may lag behind, a `number`.")
	amount(fs, &a.quorum, "min-quorum", "The minimum `number` of servers that autopilot keeps.")
}

func (a *autopilotSet) Run(ctx context.Context, o *base.IO, _ []string) error {
	if *a == (autopilotSet{}) {
		return errNothing("operator autopilot set-config")
	}
	c, err := o.Client.Cluster().AutopilotConfig(ctx)
	if err != nil {
		return err
	}
	optional.Assign(&c.CleanupDeadServers, a.cleanup)
	optional.Assign(&c.EnableRedundancyZones, a.zones)
	optional.Assign(&c.DisableUpgradeMigration, a.noMigration)
	optional.Assign(&c.EnableCustomUpgrades, a.custom)
	c.LastContactThreshold = cmp.Or(a.contact, c.LastContactThreshold)
	c.ServerStabilizationTime = cmp.Or(a.stabilization, c.ServerStabilizationTime)
	optional.Assign(&c.MaxTrailingLogs, a.trailing)
	if a.quorum != nil {
		c.MinQuorum = uint(*a.quorum)
	}
	updated, err := o.Client.Cluster().SetAutopilotConfig(ctx, c)
	if err != nil {
		return err
	}
	if !updated {
		return errChanged()
	}
	o.Say("Autopilot configuration updated")
	return nil
}

// AutopilotHealth is "operator autopilot health".
var AutopilotHealth = &base.Command{
	Name: "operator autopilot health", Synopsis: "Show the health of the servers",
	Long: "FailureTolerance is the number of voting servers that can fail at once without the cluster losing its quorum. " +
		"The optimistic tolerance also counts standby servers, which can take over if voters fail one after the other. " +
		"The output also shows redundancy zones and the progress of an upgrade, if there are any.",
	Example: "steppe operator autopilot health",
	New:     base.ShowCluster(api.Cluster.AutopilotHealth, showAutopilotHealth),
}

func showAutopilotHealth(o *base.IO, h *api.AutopilotHealth, _ bool) {
	tolerance := fmt.Sprint(h.FailureTolerance)
	if h.OptimisticFailureTolerance > h.FailureTolerance {
		tolerance += fmt.Sprintf(" (optimistic: %d)", h.OptimisticFailureTolerance)
	}
	o.Fields("Healthy", base.YesNo(h.Healthy), "FailureTolerance", tolerance)
	names := make(map[string]string)
	var ailing [][]string
	for _, s := range h.Servers {
		names[s.ID] = s.Name
		if s.Disk != "" {
			ailing = append(ailing, []string{s.Name, s.Disk})
		}
	}
	o.Table(healthServers(h.Servers))
	o.Section("Disks", []string{"Name", "Trouble"}, ailing)
	healthZones(o, h, names)
	if u := h.Upgrade; u != nil {
		o.Title("Upgrade")
		o.Fields("Status", u.Status, "Target Version", u.TargetVersion,
			"Voters", listed(u.TargetVersionVoters, names), "Non-Voters", listed(u.TargetVersionNonVoters, names),
			"Other Voters", listed(u.OtherVersionVoters, names), "Other Non-Voters", listed(u.OtherVersionNonVoters, names))
	}
}

// healthServers returns the table of the servers. It has a column for upgrade versions only if a server has one.
func healthServers(servers []api.ServerHealth) (head []string, rows [][]string) {
	head = []string{"Name", "Address", "Status", "Version", "Leader", "LastContact", "LastIndex", "Healthy", "Voter", "Zone"}
	upgrades := slices.ContainsFunc(servers, func(s api.ServerHealth) bool { return s.UpgradeVersion != "" })
	if upgrades {
		head = append(head, "Upgrade Version")
	}
	for _, s := range servers {
		voter := base.YesNo(s.Voter)
		if s.NonVoter {
			voter = "never"
		}
		row := []string{
			s.Name, s.Address, s.SerfStatus, s.Version, base.YesNo(s.Leader), s.LastContact, fmt.Sprint(s.LastIndex), base.YesNo(s.Healthy), voter,
			base.Dash(s.RedundancyZone),
		}
		if upgrades {
			row = append(row, base.Dash(s.UpgradeVersion))
		}
		rows = append(rows, row)
	}
	return head, rows
}

func healthZones(o *base.IO, h *api.AutopilotHealth, names map[string]string) {
	var rows [][]string
	for _, name := range seq.SortedKeys(h.RedundancyZones) {
		z := h.RedundancyZones[name]
		rows = append(rows, []string{name, listed(z.Voters, names), listed(z.Servers, names), fmt.Sprint(z.FailureTolerance)})
	}
	o.Section("Redundancy Zones", []string{"Zone", "Voters", "Servers", "FailureTolerance"}, rows)
}

// listed joins the names of the servers with the given ids.
func listed(ids []string, names map[string]string) string {
	out := seq.Map(ids, func(id string) string { return cmp.Or(names[id], id) })
	return base.Dash(strings.Join(out, ", "))
}
