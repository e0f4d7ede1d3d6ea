package admit

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// checkReach checks the submitter's permission for the parts of a job that need an extra one: using a volume, running a CSI
// plugin, and depending on a job in another namespace.
func checkReach(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	who := rpc.PrincipalOf(ctx)
	if who.Management || job == nil {
		return nil
	}
	for _, g := range job.TaskGroups {
		for _, v := range g.VolumeRequests() {
			if err := checkVolume(who, job.Namespace, v); err != nil {
				return err
			}
			if who.Within != "" && !v.IsCSI() && len(snap.NodesOffering(v.Source)) > 0 {
				return rpc.Denied(who, fmt.Sprintf("a ClusterRoleBinding, because the volume %q is a node's, and not of namespace %q", v.Source, who.Within))
			}
		}
		if g.HasCSIPlugin() {
			if err := rpc.Can(acl.Namespace, acl.CSIRegisterPlugin).Check(who, job.Namespace); err != nil {
				return err
			}
		}
		for _, d := range job.DependenciesOf(g) {
			if ns := job.DependencyTarget(d).Namespace; ns != job.Namespace {
				if err := rpc.Can(acl.Namespace, acl.ReadJob).Check(who, ns); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkVolume refuses a volume block that the submitter may not create or mount.
func checkVolume(who *acl.Principal, namespace string, v *model.VolumeRequest) error {
	create := acl.HostVolumeCreate
	if v.IsCSI() {
		create = acl.CSIWriteVolume
	}
	if v.Create {
		if err := rpc.Can(acl.Namespace, create).Check(who, namespace); err != nil {
			return err
		}
	}
	if v.IsCSI() {
		return rpc.Can(acl.Namespace, acl.CSIMountVolume).Check(who, namespace)
	}
	needs := rpc.Can(acl.HostVolume, acl.MountReadWrite)
	if v.ReadOnly {
		needs = rpc.Can(acl.HostVolume, acl.MountReadOnly, acl.MountReadWrite)
	}
	return needs.Check(who, v.Source)
}
