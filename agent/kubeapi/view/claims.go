package view

import (
	"cmp"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const claimKind = kube.ClaimKind

func claimSource() source {
	own := completed((*Reader).claim)
	return source{
		tables: []state.Table{state.TableVolumes, state.TableCSIVolumes, state.TableNodes},
		get: func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
			if o, err := own(r, res, name); o != nil || err != nil {
				return o, err
			}
			return r.instanceClaim(res, name), nil
		},
		derived: (*Reader).listInstanceClaims,
		touched: func(e *entry, names *nameSet) {
			if e.mayRebind(volumeKind) {
				names.addRows(e.after.snap, "", claimKind, "")
			}
			for set := range e.rows(kube.Apps, "StatefulSet") {
				e.after.listInstanceClaims(Query{Namespace: set.Key.Namespace}, names)
			}
			for v := range changed[model.HostVolume](e, state.TableVolumes) {
				names.add(v.Namespace, v.Name)
				names.addInstanceClaim(v.Namespace, v.Name)
			}
			for v := range changed[model.CSIVolume](e, state.TableCSIVolumes) {
				names.add(v.Namespace, v.ID)
				names.addInstanceClaim(v.Namespace, v.ID)
			}
		},
	}
}

func (r *Reader) listInstanceClaims(q Query, names *nameSet) {
	for v := range r.snap.Volumes(state.Range{Namespace: q.Namespace}) {
		names.addInstanceClaim(v.Namespace, v.Name)
	}
	for v := range r.snap.CSIVolumes(state.Range{Namespace: q.Namespace}) {
		names.addInstanceClaim(v.Namespace, v.ID)
	}
}

// claim shows a PersistentVolumeClaim as bound from the start. Its volume is created on first use, and Helm would otherwise wait
// for claims that nothing uses yet.
func (r *Reader) claim(c *corev1.PersistentVolumeClaim) {
	if r.lacksPlugin(c) {
		c.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending}
		return
	}
	c.Spec.VolumeName = cmp.Or(r.boundVolume(c), c.Name)
	c.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, AccessModes: c.Spec.AccessModes, Capacity: c.Spec.Resources.Requests}
}

// lacksPlugin reports whether a stored claim asks for a device or a copy, and has no CSI plugin to make that.
func (r *Reader) lacksPlugin(c *corev1.PersistentVolumeClaim) bool {
	isBlock := c.Spec.VolumeMode != nil && *c.Spec.VolumeMode == corev1.PersistentVolumeBlock
	row := r.snap.Object(kube.Key{Namespace: c.Namespace, Kind: claimKind, Name: c.Name})
	if row == nil || !isBlock && c.Spec.DataSource == nil && c.Spec.DataSourceRef == nil || InstanceVolume(c) != "" {
		return false
	}
	return row.Memo[kube.MemoVolumes] == "" && len(r.snap.VolumesNamed(c.Namespace, c.Name)) == 0 && r.snap.CSIVolume(c.Namespace, c.Name) == nil
}

// InstanceVolume returns the volume of a StatefulSet's instance that a claim stands for, and "" for any other object.
func InstanceVolume(o kinds.Object) string {
	if c, ok := o.(*corev1.PersistentVolumeClaim); ok {
		if key, _ := kube.InstanceClaim(c.Namespace, c.Spec.VolumeName); key.Name == c.Name {
			return c.Spec.VolumeName
		}
	}
	return ""
}

// addInstanceClaim adds the PersistentVolumeClaim name for a per-instance volume, such as data-web-0 for the volume
// data-web[0]. It ignores a volume whose name has no index.
func (s *nameSet) addInstanceClaim(namespace, volume string) {
	if key, ok := kube.InstanceClaim(namespace, volume); ok {
		s.add(namespace, key.Name)
	}
}

// instanceClaim returns the PersistentVolumeClaim that a StatefulSet's volumeClaimTemplates would have created for one
// instance's volume, or nil if there is no such volume.
func (r *Reader) instanceClaim(res *kinds.Resource, name Name) kinds.Object {
	source, index, _ := strings.CutLast(name.Name, "-")
	volume := source + "[" + index + "]"
	if strconv.Itoa(model.AllocIndex(volume)) != index || len(validation.IsDNS1123Subdomain(name.Name)) > 0 {
		return nil
	}
	var c *corev1.PersistentVolumeClaim
	var size int64
	if hosted := r.snap.VolumesNamed(name.Namespace, volume); len(hosted) > 0 {
		v := hosted[0]
		c = made(res, name, uidOf(res.Kind, v.ID), v.CreateTime, v.ModifyIndex).(*corev1.PersistentVolumeClaim)
		size = cmp.Or(int64(v.SizeMB)*mebibyte, v.CapacityBytes)
		c.Labels = v.ClaimLabels
	} else if v := r.snap.CSIVolume(name.Namespace, volume); v != nil {
		c = made(res, name, uidOf(res.Kind, name, v.CreateIndex), v.CreateTime, v.ModifyIndex).(*corev1.PersistentVolumeClaim)
		c.Spec.StorageClassName = new(v.PluginID)
		size = v.Capacity
		c.Labels = v.ClaimLabels
	} else {
		return nil
	}
	c.Spec.VolumeName = volume
	c.Spec.VolumeMode = new(corev1.PersistentVolumeFilesystem)
	c.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
	for set := range r.snap.ObjectsOfKind(kube.Apps, "StatefulSet", name.Namespace) {
		if strings.HasSuffix(source, "-"+set.Key.Name) {
			r.fillFromSet(c, set, strings.TrimSuffix(source, "-"+set.Key.Name))
		}
	}
	if size > 0 && c.Spec.Resources.Requests.Storage().Value() < size {
		c.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(size, resource.BinarySI)}
	}
	r.claim(c)
	return c
}

// fillFromSet gives an instance's claim what a StatefulSet's template of a name says, if there is one.
func (r *Reader) fillFromSet(c *corev1.PersistentVolumeClaim, set *kube.Object, template string) {
	for _, t := range r.manifest(set).(*appsv1.StatefulSet).Spec.VolumeClaimTemplates {
		if t.Name != template {
			continue
		}
		c.Labels, c.Annotations, c.Spec.Resources = set.ClaimLabels(c.Spec.VolumeName), t.Annotations, t.Spec.Resources
		c.Spec.StorageClassName, c.Spec.VolumeMode = cmp.Or(t.Spec.StorageClassName, c.Spec.StorageClassName), cmp.Or(t.Spec.VolumeMode, c.Spec.VolumeMode)
		if len(t.Spec.AccessModes) > 0 {
			c.Spec.AccessModes = t.Spec.AccessModes
		}
	}
}
