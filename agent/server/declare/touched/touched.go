// Package touched says which objects of the table of kinds a change of the state is about.
//
// Contract and invariants:
//
//   - It names every object whose file may differ from the cluster after the change, and may name some that do not exist.
//   - It names none for what only reports a status.
//
// Example:
//
//	for _, key := range touched.Keys(snap, &change) { record := snap.Declared(key) }
package touched

import (
	"cmp"
	"maps"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Tables are those whose changes Keys knows.
var Tables = []state.Table{
	state.TableQuotas, state.TableNodePools, state.TableNodes, state.TableNamespaces, state.TableACLPolicies, state.TableACLRoles,
	state.TableACLMethods, state.TableACLBindings, state.TableConfig, state.TableIngressSettings, state.TableZones, state.TableReceivers,
	state.TableBackupConfig, state.TableRebootWindow, state.TableVariables, state.TableNetworkPolicies, state.TableVolumes,
	state.TableCSIVolumes, state.TableApps, state.TableReleases, state.TableSources, state.TableJobs, state.TableObjects,
}

func one(kind, namespace, name string) []kinds.Key {
	return []kinds.Key{{Kind: kind, Namespace: namespace, Name: name}}
}

// Keys returns the objects of a change, the most particular first. The snapshot may be newer.
func Keys(snap *state.Snapshot, c *state.Change) []kinds.Key {
	switch row := cmp.Or(c.After, c.Before).(type) {
	case *model.Job:
		if before, after := state.Rows[model.Job](c); before == nil || after == nil || before.JobModifyIndex != after.JobModifyIndex {
			return ofJob(snap, row)
		}
	case *model.SealedVariable:
		return ofVariable(snap, row)
	case *apps.Definition:
		return ofApp(row.Namespace, row.Name)
	case *apps.Record:
		return ofApp(row.Namespace, row.App)
	case *repos.Source:
		return one(kinds.KindApp, row.Namespace, row.App)
	case *kube.Object:
		return one(row.Key.Kind, row.Key.Namespace, row.Key.Name)
	case *policy.Policy:
		return append(one(kinds.KindNetworkPolicy, row.Namespace, row.Name), one("NetworkPolicy", row.Namespace, row.Name)...)
	case *model.HostVolume:
		return one(kinds.KindVolume, row.Namespace, row.Name)
	case *model.CSIVolume:
		return one(kinds.KindVolume, row.Namespace, row.ID)
	case *model.Node:
		before, after := state.Rows[model.Node](c)
		if before == nil || after == nil || before.NodePool != after.NodePool || !maps.Equal(before.Meta, after.Meta) {
			return one(kinds.KindNode, "", row.Name)
		}
	case *backup.Config:
		before, after := state.Rows[backup.Config](c)
		if before == nil || after == nil || before.Settings != after.Settings || before.CreateIndex != after.CreateIndex {
			return one(kinds.KindBackup, "", "")
		}
	default:
		return ofCluster(row)
	}
	return nil
}

func ofCluster(row any) []kinds.Key {
	switch row := row.(type) {
	case *tenancy.Quota:
		return one(kinds.KindQuota, "", row.Name)
	case *model.NodePool:
		return one(kinds.KindNodePool, "", row.Name)
	case *tenancy.Namespace:
		return one(kinds.KindNamespace, "", row.Name)
	case *acl.Policy:
		return one(kinds.KindPolicy, "", row.Name)
	case *acl.Role:
		return one(kinds.KindRole, "", row.Name)
	case *acl.AuthMethod:
		return one(kinds.KindAuthMethod, "", row.Name)
	case *acl.BindingRule:
		return one(kinds.KindAuthMethod, "", row.AuthMethod)
	case *routing.Zone:
		return one(kinds.KindZone, "", row.Name)
	case *alert.Receiver:
		return one(kinds.KindReceiver, "", row.Name)
	case *model.SchedulerConfiguration:
		return one(kinds.KindScheduler, "", "")
	case *routing.Settings:
		return one(kinds.KindIngress, "", "")
	case *operation.RebootWindow:
		return one(kinds.KindRebootWindow, "", "")
	}
	return nil
}

func ofApp(namespace, name string) (keys []kinds.Key) {
	for _, kind := range []string{kinds.KindApp, kinds.KindCompose, kinds.KindDatabase, kinds.KindJob} {
		keys = append(keys, one(kind, namespace, name)...)
	}
	return keys
}

func ofJob(snap *state.Snapshot, job *model.Job) []kinds.Key {
	if job.ParentID != "" {
		return nil
	}
	keys := one(kinds.KindJob, job.Namespace, job.ID)
	if o := snap.ObjectOfJob(job.Namespace, job.ID); o != nil {
		return append(keys, one(o.Key.Kind, job.Namespace, o.Key.Name)...)
	}
	return append(keys, ofApp(job.Namespace, cmp.Or(job.Meta[apps.MetaApp], apps.NameOf(job)))...)
}

func ofVariable(snap *state.Snapshot, v *model.SealedVariable) []kinds.Key {
	if host, isLogin := strings.CutPrefix(v.Path, model.RegistryLogins); isLogin {
		for r := range snap.DeclaredIn("") { // the path has the host in another spelling
			if r.Key.Kind == kinds.KindRegistry && model.RegistryLoginPath(r.Key.Name) == v.Path {
				host = r.Key.Name
			}
		}
		return one(kinds.KindRegistry, "", host)
	}
	keys := one(kinds.KindVariable, v.Namespace, v.Path)
	if o, isOfObject := kube.KeyOfVariable(v.Namespace, v.Path); isOfObject {
		return append(keys, one(o.Kind, v.Namespace, o.Name)...)
	}
	if rest, isOfProject := strings.CutPrefix(v.Path, "compose/"); isOfProject {
		project, _, _ := strings.Cut(rest, "/")
		return append(keys, one(kinds.KindCompose, v.Namespace, project)...)
	}
	rest, isOfJob := strings.CutPrefix(v.Path, acl.JobVariables+"/")
	id, _, _ := strings.Cut(rest, "/")
	if job := snap.Job(v.Namespace, id); isOfJob && job != nil {
		return append(keys, ofJob(snap, job)...)
	}
	return keys
}
