package declare

// This file has the row of volumes: those of nodes, NFS exports and those of CSI plugins.

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

var volumes = rules[kinds.Volume]{
	reads:  needs(rpc.Can(acl.Namespace, acl.HostVolumeRead, acl.CSIReadVolume)),
	writes: needs(rpc.Can(acl.Namespace, acl.HostVolumeCreate, acl.HostVolumeRegister, acl.CSIWriteVolume)),
	stays:  "it has data: steppe volume delete removes it", isAlone: true,
	list: listVolumes, read: readVolume, complete: completeVolume, write: writeVolume,
}

func (s *stage) hostVolumes(key kinds.Key) []*model.HostVolume {
	all := seq.Select(s.snapshot().VolumesNamed(key.Namespace, key.Name), func(v *model.HostVolume) bool { return !v.Static })
	slices.SortFunc(all, func(a, b *model.HostVolume) int { return cmp.Compare(a.NodeName, b.NodeName) })
	return all
}

// hasOwnPolicy reports whether a command or a volume block has given a volume its settings, and not a job.
func hasOwnPolicy(v *model.HostVolume) bool { return !v.Policy.IsDefault() && v.Policy.SetBy == "" }

// listVolumes leaves out the volumes that jobs and claims make, and those that deleted jobs have left, which are only data.
func listVolumes(s *stage) iter.Seq[kinds.Key] {
	all := map[kinds.Key]bool{}
	add := func(namespace, name string, isByCommand, hasSettings bool) {
		key := kinds.Key{Kind: kinds.KindVolume, Namespace: namespace, Name: name}
		isClaim := s.base.Object(kube.Key{Namespace: namespace, Kind: "PersistentVolumeClaim", Name: name}) != nil
		isMounted, isCreated := s.mountsOf(key)
		isMadeByOthers := isClaim || isCreated
		needsBlock := !isMadeByOthers && (isByCommand || isMounted)
		if hasSettings || needsBlock || s.base.Declared(key) != nil {
			all[key] = true
		}
	}
	for v := range seq.Filter(s.base.Volumes(everything), func(v *model.HostVolume) bool { return !v.Static }) {
		add(v.Namespace, v.Name, !v.OnFirstUse, hasOwnPolicy(v))
	}
	for v := range s.base.CSIVolumes(everything) {
		add(v.Namespace, v.ID, true, v.PluginID != model.NFSPlugin && v.ExternalID != "") // only its ID leads another cluster to its data
	}
	return slices.Values(seq.SortedKeysFunc(all, kinds.Compare))
}

// mountsOf reports whether a job mounts a volume, and whether one creates it.
func (s *stage) mountsOf(key kinds.Key) (isMounted, isCreated bool) {
	source, _, _ := strings.Cut(key.Name, "[")
	for job := range s.base.JobsMounting(key.Namespace, key.Name) {
		for _, g := range job.TaskGroups {
			for _, r := range seq.Select(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return r.Source == source || r.Source == key.Name }) {
				isMounted, isCreated = true, isCreated || r.Create || r.NFS != ""
			}
		}
	}
	return isMounted, isCreated
}

func readVolume(ctx context.Context, s *stage, key kinds.Key) (*kinds.Volume, error) {
	if v := s.snapshot().CSIVolume(key.Namespace, key.Name); v != nil {
		return s.csiBlock(ctx, v)
	}
	all := s.hostVolumes(key)
	if len(all) == 0 {
		return nil, nil
	}
	if err := msg.VolumeList.Needs.Check(s.who, key.Namespace); err != nil {
		return nil, err
	}
	v := all[0]
	block := &kinds.Volume{Nodes: seq.Map(all, func(v *model.HostVolume) string { return v.NodeName }), SizeMB: v.SizeMB, Parameters: maps.Clone(v.Parameters)}
	block.Capabilities = seq.Map(v.RequestedCapabilities, described[kinds.VolumeCapability, model.HostVolumeCapability])
	switch {
	case v.External():
		block.PluginID = v.PluginID
	case !v.Managed():
		block.HostPath = v.HostPath
	}
	if hasOwnPolicy(v) {
		kinds.Copy(block, v.Policy)
	}
	completeVolume(block, block)
	return block, nil
}

// csiBlock describes a volume as the API does, which shows no secrets and mount flags. A management token gets those too.
func (s *stage) csiBlock(ctx context.Context, stored *model.CSIVolume) (_ *kinds.Volume, err error) {
	if err := needs(rpc.Can(acl.Namespace, acl.CSIReadVolume))(s.who, kinds.Key{Namespace: stored.Namespace}); err != nil {
		return nil, err
	}
	v := stored.Public()
	if s.who.Management {
		if v, err = s.Secrets.OpenVolume(ctx, *stored); err != nil {
			return nil, err
		}
	}
	block := kinds.Copy(described[kinds.Volume](v), cmp.Or(v.MountOptions, &model.CSIMountOptions{}))
	block.Type, block.SizeMB = model.VolumeTypeCSI, int(v.RequestedCapacityMin>>20)
	block.Capabilities = seq.Map(v.RequestedCapabilities, described[kinds.VolumeCapability, model.CSIVolumeCapability])
	if v.PluginID == model.NFSPlugin {
		block.Type, block.PluginID, block.ExternalID, block.NFS = "", "", "", v.ExternalID
	}
	return block, nil
}

func completeVolume(want, have *kinds.Volume) {
	if len(want.Nodes) <= len(have.Nodes) {
		want.Nodes = have.Nodes
	}
	want.SizeMB, want.ExternalID = cmp.Or(want.SizeMB, have.SizeMB), cmp.Or(want.ExternalID, have.ExternalID)
	if isManaged := want.HostPath == "" && want.PluginID == ""; want.Backup != nil && *want.Backup == isManaged {
		want.Backup = nil
	}
	if len(want.Secrets) == 0 {
		want.Secrets = have.Secrets
	}
}

func writeVolume(ctx context.Context, s *stage, key kinds.Key, want, have *kinds.Volume) error {
	isShared := func(v *kinds.Volume) bool { return v.NFS != "" || v.Type == model.VolumeTypeCSI }
	if err := checkVolume(want, isShared(want)); err != nil {
		return err
	}
	existing := s.hostVolumes(key)
	switch {
	case isShared(want) && have != nil && !isShared(have), !isShared(want) && s.snapshot().CSIVolume(key.Namespace, key.Name) != nil:
		return conflict("a volume of another type has this name: choose another")
	case isShared(want):
		return writeCSIVolume(ctx, s, key, want)
	case have == nil && len(existing) > 0: // a second one would be empty, and jobs could land on it
		return msg.VolumeList.Needs.Check(s.who, key.Namespace)
	}
	for _, v := range existing {
		if err := changeHostVolume(ctx, s, v, want, have); err != nil {
			return err
		}
	}
	missing := seq.Select(want.Nodes, func(name string) bool { return have == nil || !slices.Contains(have.Nodes, name) })
	if len(existing)+len(want.Nodes) == 0 {
		return createHostVolume(ctx, s, key, want, "")
	}
	for _, name := range missing[:min(len(missing), max(len(want.Nodes)-len(existing), 0))] {
		n, err := s.node(name)
		if err != nil {
			return err
		}
		if n == nil {
			return invalid("no node is named %.80q: write another into nodes, or leave that out", name)
		}
		if err := createHostVolume(ctx, s, key, want, n.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkVolume refuses the attributes that are for the other type.
func checkVolume(v *kinds.Volume, isShared bool) error {
	foreign := []string{"mount_flags", "external_id", "fs_type", "context", "secrets", "topology"}
	if isShared {
		foreign = []string{"nodes", "host_path", "backup", "before_backup", "max_pause", "standby", "standby_interval", "auto_promote"}
	}
	if v.NFS != "" {
		foreign = append(foreign, "plugin_id", "external_id", "size")
	}
	if v.Type != "" && v.Type != model.VolumeTypeCSI && v.Type != model.VolumeTypeHost {
		return invalid(`%.40q is no type of volume: write "csi", or leave it out`, v.Type)
	}
	tree := kinds.Named(kinds.KindVolume).Tree(v)
	if i := slices.IndexFunc(foreign, func(name string) bool { return tree[name] != nil }); i >= 0 {
		return invalid(`%s is not for this type of volume, which is that of a node unless it has nfs or type = "csi"`, foreign[i])
	}
	return nil
}

func createHostVolume(ctx context.Context, s *stage, key kinds.Key, want *kinds.Volume, nodeID string) error {
	v := &model.HostVolume{
		Name: key.Name, NodeID: nodeID, PluginID: want.PluginID, HostPath: want.HostPath, SizeMB: want.SizeMB, Parameters: want.Parameters,
		Policy: described[model.VolumePolicy](want),
	}
	v.RequestedCapabilities = seq.Map(want.Capabilities, described[model.HostVolumeCapability, kinds.VolumeCapability])
	method := &msg.VolumeCreate
	if want.HostPath != "" {
		method = &msg.VolumeRegister
	}
	return call(ctx, s, method, &msg.VolumeRequest{WriteOptions: in(key), Volume: *v})
}

func changeHostVolume(ctx context.Context, s *stage, v *model.HostVolume, want, have *kinds.Volume) error {
	var change copies.Change
	for _, f := range kinds.Named(kinds.KindVolume).Diff(have, want) {
		switch f.Path {
		case "nodes", "type":
		case "size":
			change.SizeMB = &want.SizeMB
		case "backup", "before_backup", "max_pause", "standby", "standby_interval", "auto_promote":
			change.Backup, change.BeforeBackup = cmp.Or(want.Backup, new(v.Managed())), &want.BeforeBackup
			change.MaxPause, change.StandbyInterval = new(time.Duration(want.MaxPause)), new(time.Duration(want.StandbyInterval))
			change.Standby, change.AutoPromote = &want.Standby, &want.AutoPromote
		default:
			return conflict("%s cannot change, because the volume has data: give the new one another name", f.Path)
		}
	}
	if change == (copies.Change{}) {
		return nil
	}
	return call(ctx, s, &msg.VolumeSet, &msg.VolumeSetRequest{WriteOptions: msg.WriteOptions{Namespace: v.Namespace}, ID: v.ID, Change: change})
}

func writeCSIVolume(ctx context.Context, s *stage, key kinds.Key, want *kinds.Volume) error {
	v := kinds.Copy(&model.CSIVolume{ID: key.Name, RequestedCapacityMin: int64(want.SizeMB) << 20}, want)
	v.RequestedCapabilities = seq.Map(want.Capabilities, described[model.CSIVolumeCapability, kinds.VolumeCapability])
	if want.FSType != "" || len(want.MountFlags) > 0 {
		v.MountOptions = described[model.CSIMountOptions](want)
	}
	if want.NFS != "" {
		v.PluginID, v.ExternalID = model.NFSPlugin, want.NFS
	}
	method := &msg.CSIVolumeCreate
	if v.ExternalID != "" {
		method = &msg.CSIVolumeRegister
	}
	return call(ctx, s, method, &msg.CSIVolumeRequest{WriteOptions: in(key), Volume: *v})
}
