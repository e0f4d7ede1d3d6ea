// Package feature defines feature levels, which let servers of different versions share a cluster. Like the rest of
// the model, it has no side effects.
//
// A newer server supports more than older ones. Nothing new is written to the log or the state until all servers
// support it. The cluster's level, which is stored in the state, records what they have agreed to use. Upgrading
// the binaries and activating new features are thus separate steps, and a downgrade is possible until the second.
//
// Invariants: numbers are never reused, each level includes all lower ones, and a state's level never decreases
// except when a whole snapshot is restored.
package feature

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

//go:generate go tool msgp -file feature.go -o codec_gen.go -tests=false -io=false

//msgp:ignore Description Server

// Level numbers a set of features that a server supports or that a cluster has activated.
type Level int

// The levels. A new one needs a constant, a Description, and an entry in the fsm's table for each of its commands.
// The comments say what a level enables, and what older servers would get wrong.
const (
	// Base is the behaviour from before levels existed. It is assumed for servers and states that name no level.
	Base Level = 1
	// Seats is the feature level that stores the level itself in the state, and allows autopilot's settings for redundancy
	// zones and custom upgrade versions. An older leader would make every standby server a voter.
	Seats Level = 2
	// Order stores the sequence number of the newest report with each allocation, so that an older report that
	// arrives late is ignored.
	Order Level = 3
	// Launches allows periodic and parameterized jobs: older servers know neither the commands that launch them nor
	// the table that tracks a schedule's progress.
	Launches Level = 4
	// Drains allows draining nodes: older servers do not know the command, and an older leader would migrate
	// nothing.
	Drains Level = 5
	// Deployments uses deployments for updates of services: older servers do not know the commands, and an older
	// leader would never finish one.
	Deployments Level = 6
	// Tenancy allows namespace rules and quotas: older servers do not store them, and would admit jobs that they
	// forbid.
	Tenancy Level = 7
	// Preemption allows preempting instances of lower-priority jobs: older servers would stop them even if the
	// placement that needs their resources is not made.
	Preemption Level = 8
	// Yields is the feature level from which a placement is rejected if it needs resources that a rejected preemption in the
	// same plan would have freed. Older servers would accept that placement.
	Yields Level = 9
	// Dependencies allows depends_on: older servers would ignore the block and start all groups at once.
	Dependencies Level = 10
	// Stateful allows stateful groups: older servers would start a replacement while its predecessor still runs.
	Stateful Level = 11
	// Gangs is the feature level that allows all-or-nothing groups (gangs) and max_run_duration. Older servers would place part
	// of such a group, and reschedule tasks that ran out of time.
	Gangs Level = 12
	// Again retries the work that a plan did not achieve, in three cases.
	//   - A plan is refused entirely if its evaluation changed after it was handed to a worker, since the next
	//     decision might not see the plan.
	//   - An evaluation whose plan was partly refused is retried instead of only waiting for the rest.
	//   - Once the newest job version makes a group stateful, a plan for an earlier version cannot place an
	//     instance name twice.
	Again Level = 13
	// Devices is the feature level that allows tasks to request devices. Older servers would place such tasks without assigning any.
	Devices Level = 14
	// Unknown allows an instance on a lost node to stay unknown for a time: older servers would mark it lost, and
	// never choose between it and its replacement.
	Unknown Level = 15
	// History lets the leader decide which job versions are deleted: older servers keep six of each job, and do not
	// know the field.
	History Level = 16
	// Promotions is the feature level that retries an evaluation if the job's canaries were promoted while it was in progress.
	// Its plan might duplicate the instance name of a promoted canary, and older servers would accept that.
	Promotions Level = 17
	// Budgets allows disruption budgets: older servers would ignore the block and stop too many instances.
	Budgets Level = 18
	// SystemDeployments uses deployments for updates of system jobs: older servers would roll them out on a timer,
	// and an older leader would never finish a deployment.
	SystemDeployments Level = 19
	// Rebalancing moves running services to better nodes: older servers would stop an instance marked for an
	// optional move even if there is no better node.
	Rebalancing Level = 20
	// NUMA allows tasks to request cores on a single NUMA node: older servers would assign any cores.
	NUMA Level = 21
	// Networks allows groups to have their own network: older servers would place them on nodes that use the host's
	// network instead.
	Networks Level = 22
	// Holds is the feature level at which every leader waits for a node that announced a planned stop, and pauses for the
	// operator after a restore. Older servers would mark nodes down as soon as their leases expire.
	Holds Level = 23
	// Counts keeps the count that a scaled group was registered with, and the scheduler
	// setting NodeLimitForFeasibilityChecks: older servers would drop both.
	Counts Level = 24
	// Services is the feature level that stores the service catalogue and virtual addresses. Older servers have neither table.
	Services Level = 25
	// Access stores tokens, policies and join tokens: older servers would serve every request unchecked.
	Access Level = 26
	// Variables is the feature level that stores variables, and allows templates and artifacts. Older servers would place such
	// tasks on nodes that start them without those files.
	Variables Level = 27
	// Volumes is the feature level that stores volumes, and allows volume mounts and sticky disks. Older servers would place
	// groups on nodes that lack their data.
	Volumes Level = 28
	// RSAKeys lets identities be signed with RS256: older servers would take the key for an Ed25519 key.
	RSAKeys Level = 29
	// VariableHistory keeps the previous values of variables: older servers would drop them.
	VariableHistory Level = 30
	// Rollouts stores template changes in progress, lets deployments wait for their images, and moves ports to a
	// node's new address: older servers would drop or skip all three.
	Rollouts Level = 31
	// Boundaries is the feature level that sets Job.Confined on new job versions, so that privileged access to a node needs the
	// agent's permission. It also lets namespaces limit ports. Older servers would drop both settings, and would not inspect
	// task configs.
	Boundaries Level = 32
	// Rejoin lets a node join again under its id by showing its secret: older servers would refuse it.
	Rejoin Level = 33
	// Ingress keeps routes, certificates and the ingress's settings: older servers would drop route blocks, and have
	// none of the tables.
	Ingress Level = 34
	// Extensions allows CNI networks, actions and locks on variables: older servers would refuse the first two, and
	// do not know the commands of locks.
	Extensions Level = 35
	// CSI keeps CSI and NFS volumes with their attachments, and the plugins of nodes: older servers have neither
	// table, and would drop the plugins.
	CSI Level = 36
	// Autoscaling allows targets in scaling blocks and idle times in routes: older servers would drop both.
	Autoscaling Level = 37
	// Alerts keeps alerts with their receivers and silences: older servers have none of the tables.
	Alerts Level = 38
	// Pending lets an unknown allocation become pending again when its node reports that no task has started: older
	// servers would skip the report.
	Pending Level = 39
	// Copies is the feature level that adds volume backups, moves, standby copies and disk-image volumes. Older servers have
	// none of these tables, and would drop the volumes' settings.
	Copies Level = 40
	// Mesh is the feature level that stores the cluster network's settings and the address blocks leased to nodes. Older
	// servers have neither table.
	Mesh Level = 41
	// Policies is the feature level that allows network policies and network-isolated (closed) namespaces, and stores all
	// addresses of an allocation. Older servers would allow all traffic.
	Policies Level = 42
	// Objects keeps Kubernetes objects in a table, and gives tasks the files of a service account: older servers have
	// no such table, and would drop the setting.
	Objects Level = 43
	// Keeping is the feature level that moves deleted objects to a trash, records loaded images, and backs up a job's volumes
	// together. Older servers have none of these tables, and would delete objects permanently.
	Keeping Level = 44
	// Sharing allows compression and CORS in routes, more namespace rules, quotas on the number of objects, and more alerts and
	// receiver settings: older servers would drop these, and admit jobs that they forbid.
	Sharing Level = 45
	// Apps records releases, and the settings that a job keeps beside its file: older servers would drop both.
	Apps Level = 46
	// Operators gives effect to Kubernetes' roles and webhooks, and binds labels, Services and ConfigMaps to pods at run time.
	// Older servers would drop the new fields, and admit writes without asking a webhook.
	Operators Level = 47
	// Upkeep records rotations of keys, connections to DNS providers and the floating address: older servers would drop them.
	Upkeep Level = 48
	// Past puts the author of a change into the log, for the timeline: older servers would not know the field.
	Past Level = 49
	// Runtimes allows user namespaces, other runtimes, and namespaces that demand signed images: older servers would drop the rules,
	// and place such jobs on nodes that ignore them.
	Runtimes Level = 50
	// Regions allows jobs in several regions, copies from an authoritative region, failover, and clusters that follow backups.
	Regions Level = 51
	// Operations records the operations that the leader drives, keeps deleted volumes in the trash, and runs some work at most once.
	// Older servers have no table of operations, and would erase a deleted volume.
	Operations Level = 52
	// Gates gives namespaces an ID, checks their rules in the state machine, and records who has lent a right. Older servers
	// would drop the new fields, and accept jobs that the others refuse.
	Gates Level = 53
	// AppRecords gives apps a record and more kinds of setting, and watches a release after it is live. Older servers have no
	// table of apps, and would drop the new fields.
	AppRecords Level = 54
	// Postgres ships the logs of PostgreSQL databases, gives them replicas, and allows logins in routes and forks of apps. Older
	// servers have no tables for these, would lead apps to a replica, and would serve such routes to everybody.
	Postgres Level = 55
	// Stacks allows image_check, on_success, and ports of one protocol or address family: older servers would drop them.
	// It also takes the volume of a deleted Kubernetes claim to the trash, lets an instance that moves or restarts wait for its
	// successor or its images, renews the texts of alerts, and lets a database go on from a former member's copy.
	// It brings limits for CPU, disk and network, sizes that change in place, env sources, and the window for reboots.
	Stacks Level = 56
)

// Newest is the highest level that this binary supports.
const Newest = Stacks

// OldestKept is the lowest level that a cluster keeps after an upgrade, so that it can go back. Ordinary work needs the levels up to
// this one, so an older cluster does not wait.
const OldestKept = Postgres

// WaitingFixes names the fixes for safety that a cluster at a level does not have yet.
func WaitingFixes(active Level) []string {
	if active >= Stacks {
		return nil
	}
	return []string{
		"an instance that moves or restarts serves until its successor does",
		"a database can go on from a former member's copy",
		"the volume of a deleted Kubernetes claim goes to the trash",
		"Compose and Kubernetes files get their CPU limits, their images' health checks, and ports of only one protocol",
		"a sticky disk outlasts a stop and a start",
	}
}

// RiseNotice is for the author of a request that is the first to need a level.
func RiseNotice(level Level) string {
	return fmt.Sprintf("this uses a new feature, and so raises the cluster to feature level %d: from then on, steppe upgrade -back is not possible", level)
}

// Description says what a feature level enables.
type Description struct {
	Level Level
	Name  string
	Text  string
}

// All describes the levels, lowest first.
func All() []Description {
	return []Description{
		{Base, "base", "What servers did before feature levels existed."},
		{Seats, "seats", "The feature level is kept in the state, and the autopilot settings EnableRedundancyZones and EnableCustomUpgrades can be turned on."},
		{Order, "order", "The order of the nodes' reports is kept: one that arrives late or twice changes nothing."},
		{Launches, "launches", "Periodic and parameterized jobs are launched."},
		{Drains, "drains", "Nodes are drained."},
		{Deployments, "deployments", "Updates of services are deployments, gated by health, with canaries and the way back."},
		{Tenancy, "tenancy", "Namespaces, node pools and quotas are changed, and bound what jobs may ask for."},
		{Preemption, "preemption", "Instances of jobs of lower priority give way to others, where the scheduler configuration says so."},
		{Yields, "yields", "Where something cannot give way any more, nothing else of the same plan is placed into its room."},
		{Dependencies, "dependencies", "Groups wait for what they depend on, of their job and of others."},
		{Stateful, "stateful", "Groups are stateful: each ordinal is there once at most, started, stopped and updated in order."},
		{Gangs, "gangs", "Groups of which all instances or none run, and max_run_duration of batch work."},
		{Again, "again", "What a plan does not bring is decided again: when part of it is refused and the rest has to wait, " +
			"as a whole when its evaluation was handed out again, and where a name of a group that is stateful by now is held."},
		{Devices, "devices", "Tasks ask for devices of nodes, such as GPUs."},
		{Unknown, "unknown", "What a lost node ran is unknown for a time where its group says so: lost_after, replace and reconcile of disconnect."},
		{History, "history", "Versions of jobs are kept by number, age and size, as the servers' configuration says."},
		{Promotions, "promotions", "What was being decided of a job while its canaries were promoted is decided again."},
		{Budgets, "budgets", "Groups keep as many instances available as their disruption_budget says, whoever wants some to leave."},
		{SystemDeployments, "system deployments", "Updates of system jobs are deployments, too, node by node."},
		{Rebalancing, "rebalancing", "Running services are moved to better nodes, where the scheduler configuration says so."},
		{NUMA, "numa", "Tasks ask for cores of one memory node."},
		{Networks, "networks", "Groups have a network of their own, and tasks ports of their own."},
		{Holds, "holds", "Every leader waits for an agent that was told to end, and for the operator after another cluster's snapshot was restored."},
		{Counts, "counts", "A count that was scaled stays when a job file is run again with the same count."},
		{Services, "services", "Services are registered, and have virtual addresses and names."},
		{Access, "access", "Access control, join tokens and the identities of tasks."},
		{Variables, "variables", "Variables, templates and artifacts."},
		{Volumes, "volumes", "Volumes, and disks that stay with their instance."},
		{RSAKeys, "rsa keys", "The identities of tasks can be signed with RS256."},
		{VariableHistory, "variable history", "The previous values of variables are kept."},
		{Rollouts, "rollouts",
			"A changed variable stops at the first instance that fails, updates pull images first, and ports follow a new address of their node."},
		{Boundaries, "boundaries", "New and changed jobs are confined to their namespace, and namespaces can limit ports."},
		{Rejoin, "rejoin", "A machine that joins again stays the same node, and its tasks keep running."},
		{Ingress, "ingress", "Services have routes, and their host names get certificates."},
		{Extensions, "extensions", "Groups use CNI networks, tasks have actions, and variables have locks."},
		{CSI, "csi", "Volumes on NFS or behind a CSI plugin move with their jobs."},
		{Autoscaling, "autoscaling", "Groups follow their load, and stop while their routes are idle."},
		{Alerts, "alerts", "The cluster raises alerts, and sends notifications."},
		{Pending, "pending", "An unknown instance that has not started yet is pending again when its node is back."},
		{Copies, "copies", "The cluster makes backups, and volumes can move and have a standby or a size."},
		{Mesh, "cluster network", "Allocations have addresses that work on all nodes, and traffic between nodes is encrypted."},
		{Policies, "network policies", "Groups and namespaces say who may connect to their instances, and where those may connect to."},
		{Objects, "kubernetes objects", "kubectl and Helm can change the cluster, and share their objects with steppe apply."},
		{Keeping, "keeping", "Deleted objects go to a trash, loaded images belong to the cluster, and a job's volumes are restored together."},
		{Sharing, "sharing", "Routes have compression and CORS, namespaces more rules, quotas counts, and alerts more kinds and receivers."},
		{Apps, "apps", "Apps keep their settings, and change by releases that can be taken back."},
		{Operators, "operators", "Kubernetes' roles, webhooks and Services work as operators expect."},
		{Upkeep, "upkeep", "Keys can be replaced, and DNS records and a floating address follow the healthy nodes."},
		{Past, "past", "Changes are recorded with their author and reason."},
		{Runtimes, "runtimes", "Containers can have user namespaces and other runtimes, and namespaces can demand signed images."},
		{Regions, "regions", "Regions can share jobs and logins, and take over from each other."},
		{Operations, "operations", "The leader drives restores, new passwords and reboots, and deleted volumes go to the trash."},
		{Gates, "gates", "Namespaces have an ID that rights refer to, and their rules hold for every write of a job."},
		{AppRecords, "app-records", "Apps exist before their first release and take more settings, and a live release is watched."},
		{Postgres, "postgres", "PostgreSQL can be restored to a second, have a replica, and be upgraded. Apps can have a login, and forks."},
		{Stacks, "stacks", "An image's own health check counts, and moves start first. Tasks have more limits, and change their size in place. " +
			"Apps can have an env source, namespaces a weight, and reboots a window."},
	}
}

// Active is the row in the state that holds the cluster's level. A cluster at Base has no such row.
type Active struct {
	Level       Level
	ActivatedAt int64 // unix ns
	CreateIndex uint64
	ModifyIndex uint64
}

// Server describes a server for the purpose of deciding which level can be activated.
type Server struct {
	ID   string
	Name string
	// Understands is the highest level that the server has announced, or 0 if that is unknown.
	Understands Level
	// Status is its gossip status: alive, failed, left or unknown.
	Status string
	// Member is true when it is in the raft configuration.
	Member bool
	// Holds is true if the server is configured for manual activation of levels.
	Holds bool
	// OnTrial is true if the server may still return to an older binary by itself.
	OnTrial bool
}

// counts reports whether the server's level matters: it is a raft member, or may rejoin.
func (s Server) counts() bool { return s.Member || s.Status == "alive" || s.Status == "failed" }

// Common returns the highest feature level that all relevant servers support, clamped between the parameters now (the current
// level) and newest. The result lacking describes each server that does not support newest.
func Common(now, newest Level, servers []Server) (level Level, lacking []string) {
	level = newest
	for _, s := range servers {
		if !s.counts() || s.Understands >= newest {
			continue
		}
		level = min(level, s.Understands)
		lacking = append(lacking, s.lack(newest))
	}
	slices.Sort(lacking)
	return max(level, now), lacking
}

func (s Server) lack(newest Level) string {
	name := cmp.Or(s.Name, s.ID)
	if s.Understands == 0 {
		return fmt.Sprintf("%s is not seen by gossip, so what it understands is not known", name)
	}
	text := fmt.Sprintf("%s understands level %d, not %d", name, s.Understands, newest)
	if s.Status != "alive" {
		text += " (" + s.Status + ")"
	}
	return text
}

// Held returns the names of the live servers that are configured for manual activation of levels, and of all that are on trial.
func Held(servers []Server) []string {
	var out []string
	for _, s := range servers {
		if s.Holds && s.Status == "alive" || s.OnTrial && s.counts() {
			out = append(out, s.Name)
		}
	}
	slices.Sort(out)
	return out
}

// Check returns why level cannot be activated now, or nil if it can.
func Check(level, now, newest Level, servers []Server) error {
	switch {
	case level <= now:
		return fmt.Errorf("the cluster is at feature level %d: levels are never taken back", now)
	case level > newest:
		return fmt.Errorf("feature level %d is not known to the leader's binary, which understands up to %d", level, newest)
	}
	if i := slices.IndexFunc(servers, func(s Server) bool { return s.OnTrial && s.counts() }); i >= 0 {
		return fmt.Errorf("feature level %d cannot be activated while %s may return to its old binary: finish steppe upgrade first", level, servers[i].Name)
	}
	if common, lacking := Common(now, level, servers); common < level {
		return fmt.Errorf("feature level %d cannot be activated: %s; upgrade these servers, or remove them if they are gone for good",
			level, strings.Join(lacking, ", "))
	}
	return nil
}
