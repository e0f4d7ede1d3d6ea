package rotate

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
)

// maxListed bounds the names in a line of advice, which is stored.
const maxListed = 500

// adviceKept is how long further rotations keep the advice, which the operator may not have followed yet.
const adviceKept = 30 * 24 * time.Hour

// advice says, for each of fsm.SealedTables, what the operator must do once its secrets are stolen. It is empty if nothing.
var advice = map[state.Table]string{
	state.TableConfig: "", state.TableObjects: "", state.TableReleases: "", state.TableCertificates: "", state.TableACLTokens: "",

	state.TableVariables:        "Change the passwords and keys in these variables, also those of earlier values",
	state.TableTrash:            "Change those in these deleted variables",
	state.TableACLMethods:       "Replace the client secrets of these login methods at their providers",
	state.TableSources:          "Revoke the keys, tokens and webhook secrets of these apps' repositories, and connect them again",
	state.TableCSIVolumes:       "Change the secrets of these volumes at their storage",
	state.TableReceivers:        "Replace the URLs and secrets of these receivers of alerts",
	state.TableACMEAccounts:     "Have the old accounts closed at these certificate authorities",
	state.TableZones:            "Replace the tokens or TSIG keys of these zones, and run steppe dns connect again",
	state.TableIngressSettings:  "Get a new account binding for the new ACME account: steppe ingress set -eab-id ID -eab-key-file FILE.",
	state.TableIngressAuthority: "Where the ingress's own authority is installed, replace it with that of steppe ingress authority.",
	state.TableBackupConfig: "No backup is made with the key that the thief has. Change the bucket's credentials, restore the volumes that you need, " +
		"and run steppe backup init -replace with a new address. A standby cluster still accepts the stolen tokens: reset it, and make it anew.",
}

// outside lists what a machine's thief has that the cluster cannot replace.
func outside(snap *state.Snapshot, lost rotation.Machine) (lines []string) {
	add := func(text string, items []string) {
		slices.Sort(items)
		switch items = slices.Compact(items); {
		case len(items) == 0 || text == "":
		case text[len(text)-1] == '.': // the table has one row
			lines = append(lines, text)
		default:
			lines = append(lines, text+": "+strings.Join(seq.Abridge(items, maxListed), ", "))
		}
	}
	if lost.Server && snap.BackupConfig().Follows() {
		lines = append(lines, "This is a standby, so the thief has the tokens and secrets of the original too. "+
			"Run steppe rotate -server -stolen there, with a name that no machine has.")
	}
	if lost.Server {
		for _, table := range fsm.SealedTables {
			rows := snap.RowsOf(table)
			keys := seq.Select(seq.SortedKeys(rows), func(key string) bool { return len(fsm.SecretsOf(rows[key])) > 0 })
			add(advice[table], seq.Map(keys, func(key string) string {
				if item, is := rows[key].(*trash.Item); is {
					return path.Join(item.Namespace, item.Name)
				}
				return key
			}))
		}
		add("Make these tokens again, and all kubeconfigs", seq.Map(slices.Collect(snap.ACLRows(acl.Tokens, state.Range{})), func(r acl.Row) string {
			return fmt.Sprintf("%q", r.Token.Name)
		}))
		add("These login methods are suspended. Check the keys and binding rules of each, and then run steppe acl auth-method update NAME",
			seq.SortedKeys(snap.RowsOf(state.TableACLMethods)))
		lines = append(lines, "If the thief could change the cluster, check its jobs, policies, role bindings, webhooks and receivers of alerts.")
		add("Restart these jobs, whose tasks have a token in their environment", withTokenInEnvironment(snap))
		lines = append(lines, "Give the new cluster-ca.pem to all who call the API, and have them delete the old one.")
	} else {
		add("Change the passwords and keys in these variables, which its tasks could read", readableOn(snap, lost.ID))
	}
	add("Run steppe db password for these databases, instead of changing their variables", databasesKnownTo(snap, lost))
	var hosts, volumes []string
	for c := range snap.Certificates() {
		if c.Trusted() || !lost.Server && c.Host != model.AnyHost {
			hosts = append(hosts, c.Host)
		}
	}
	for v := range seq.Filter(snap.Volumes(state.Range{}), func(v *model.HostVolume) bool { return v.NodeID == lost.ID }) {
		volumes = append(volumes, v.Namespace+"/"+v.Name)
	}
	add("Have the old certificates of these hosts revoked, replace those that you supplied, and change their users' passwords", hosts)
	add("The thief has the data of these volumes. Promote their standbys or restore them", volumes)
	var standbys []string
	for c := range snap.AllVolumeCopies() {
		if v := snap.Volume(c.VolumeID); v != nil && c.Standby != nil && c.Standby.NodeID == lost.ID {
			standbys = append(standbys, v.Namespace+"/"+v.Name)
		}
	}
	if lost.ID != "" {
		add("The thief has the standby copies of these volumes", standbys)
		lines = append(lines, "The thief also has what the machine kept of volumes that it had earlier.")
		if c := snap.BackupConfig(); c != nil && c.Destination.MachineID == lost.ID {
			lines = append(lines, "All backups were on that machine, and no more are made: run steppe backup init -replace with a new address.")
		}
	}
	return append(lines, "Change the secrets that are written into jobs, images and the machine's own files: saved tokens, SSH keys, "+
		"and those in the agent's configuration, which other machines may share.")
}

// databasesKnownTo returns the databases whose password a machine had.
func databasesKnownTo(snap *state.Snapshot, m rotation.Machine) (names []string) {
	var there []model.NamespacedID
	for a := range snap.AllocsByNode(m.ID) {
		if a.Job != nil {
			for _, id := range append(apps.DatabasesOf(a.Job), a.JobID) {
				there = append(there, model.NamespacedID{Namespace: a.Namespace, ID: id})
			}
		}
	}
	for job := range snap.Jobs(state.Range{}) {
		if verdict.IsDatabase(job) && (m.Server || slices.Contains(there, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})) {
			names = append(names, job.Namespace+"/"+job.ID)
		}
	}
	return names
}

func withTokenInEnvironment(snap *state.Snapshot) (jobs []string) {
	for job := range snap.Jobs(state.Range{}) {
		for _, g := range job.TaskGroups {
			for _, t := range g.Tasks {
				if !job.Stop && slices.ContainsFunc(t.ExposedIdentities(), func(w *model.WorkloadIdentity) bool { return w.Env && w.ChangeMode != "restart" }) {
					jobs = append(jobs, job.Namespace+"/"+job.ID)
				}
			}
		}
	}
	return jobs
}

// readableOn returns the variables that a node could get for the allocations that the state still has.
func readableOn(snap *state.Snapshot, nodeID string) (paths []string) {
	for a := range snap.AllocsByNode(nodeID) {
		if a.Job == nil || a.Job.Group(a.TaskGroup) == nil {
			continue
		}
		for _, t := range a.Job.Group(a.TaskGroup).Tasks {
			who := identity.Of(snap, a, t.Name)
			for v := range snap.Variables(state.Range{}) {
				if who.MayVariable(v.Namespace, v.Path, acl.Read) || strings.HasPrefix(v.Path, model.RegistryLogins) {
					paths = append(paths, v.Namespace+"/"+v.Path)
				}
			}
		}
	}
	return paths
}
