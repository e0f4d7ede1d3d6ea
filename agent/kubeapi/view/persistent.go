package view

import (
	"bytes"
	"encoding/json"
	"path"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const volumeKind = "PersistentVolume"

func volumeSource() source {
	return source{
		tables: []state.Table{state.TableNodes},
		get:    completed((*Reader).volume),
		touched: func(e *entry, names *nameSet) {
			if e.mayRebind(claimKind) || e.mayRebind(volumeKind) {
				names.addRows(e.after.snap, "", volumeKind, "")
			}
		},
	}
}

// mayRebind reports whether the entry changes an object of the kind, or the directories that a node offers.
func (e *entry) mayRebind(kind string) bool {
	for range e.rows("", kind) {
		return true
	}
	offered := func(n *model.Node) map[string]*model.HostVolumeInfo {
		if n == nil {
			return nil
		}
		return n.HostVolumes
	}
	for was, is := range pairs[model.Node](e, state.TableNodes) {
		if !reflect.DeepEqual(offered(was), offered(is)) {
			return true
		}
	}
	return false
}

// volume shows a PersistentVolume as bound if it names a claim, or a claim has it.
func (r *Reader) volume(v *corev1.PersistentVolume) {
	bound := v.Spec.ClaimRef != nil
	for row := range r.snap.ObjectsOfKind("", claimKind, "") {
		mentions := bytes.Contains(row.Manifest, []byte(v.Name)) || strings.Contains(row.Memo[kube.MemoVolumes], v.Name)
		likely := mentions || directoryOf(v) != "" && offers(r.snap.NodesOffering(row.Key.Name), row.Key.Name, v)
		if likely && r.boundVolume(r.manifest(row).(*corev1.PersistentVolumeClaim)) == v.Name {
			bound = true
			dependsOn(v, row.ModifyIndex)
		}
	}
	v.Status = corev1.PersistentVolumeStatus{Phase: choose(bound, corev1.VolumeBound, corev1.VolumeAvailable)}
}

// boundVolume returns the PersistentVolume that a claim names, that the converter chose for it, or whose directory it gets from a node.
func (r *Reader) boundVolume(c *corev1.PersistentVolumeClaim) string {
	row := r.snap.Object(kube.Key{Kind: claimKind, Namespace: c.Namespace, Name: c.Name})
	if c.Spec.VolumeName != "" || row == nil {
		return c.Spec.VolumeName
	}
	var chosen map[string]struct{ Volume string }
	if json.Unmarshal([]byte(row.Memo[kube.MemoVolumes]), &chosen) == nil && len(chosen) > 0 {
		return chosen[c.Name].Volume
	}
	nodes := r.snap.NodesOffering(c.Name)
	if len(nodes) == 0 {
		return ""
	}
	for row := range r.snap.ObjectsOfKind("", volumeKind, "") {
		if v := r.manifest(row).(*corev1.PersistentVolume); offers(nodes, c.Name, v) {
			return v.Name
		}
	}
	return ""
}

// offers reports whether one of the nodes has the directory of a PersistentVolume as its host_volume of that name.
func offers(nodes []*model.Node, name string, v *corev1.PersistentVolume) bool {
	dir := directoryOf(v)
	return slices.ContainsFunc(nodes, func(n *model.Node) bool { return dir != "" && path.Clean(n.HostVolumes[name].Path) == path.Clean(dir) })
}

// directoryOf returns the path of a PersistentVolume on its node, or "" if it is of another kind.
func directoryOf(v *corev1.PersistentVolume) string {
	switch {
	case v.Spec.HostPath != nil:
		return v.Spec.HostPath.Path
	case v.Spec.Local != nil:
		return v.Spec.Local.Path
	}
	return ""
}
