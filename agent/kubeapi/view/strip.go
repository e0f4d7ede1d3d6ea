package view

import (
	"maps"
	"reflect"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
)

// Strip removes derived fields from next, an object that a client writes back. These are the spec and metadata fields that Get
// added and the client left unchanged. shown is Get's result, or nil for a new object. stored is the result of Show, or nil if
// there is no row. The number of replicas stays, and so do the values of a ConfigMap or Secret. A Job's generated selector and
// labels are defaults, which package kinds adds and removes.
func Strip(res *kinds.Resource, next, shown, stored kinds.Object) {
	if shown == nil {
		return
	}
	if stored == nil {
		stored = res.New()
	}
	added := []string{problemAnnotation, authorsAnnotation}
	switch o := next.(type) {
	case *appsv1.Deployment:
		added = append(added, revisionAnnotation)
	case *corev1.Namespace:
		o.Labels = restoreKeys(o.Labels, shown.GetLabels(), nil, corev1.LabelMetadataName)
	case *corev1.Pod:
		restore(&o.Spec.NodeName, shown.(*corev1.Pod).Spec.NodeName, stored.(*corev1.Pod).Spec.NodeName)
		restore(&o.Spec.EphemeralContainers, shown.(*corev1.Pod).Spec.EphemeralContainers, stored.(*corev1.Pod).Spec.EphemeralContainers)
	case *corev1.PersistentVolumeClaim:
		if volume := InstanceVolume(shown); volume != "" { // it ties the stored claim to its volume
			o.Spec.VolumeName = volume
		} else {
			restore(&o.Spec.VolumeName, shown.(*corev1.PersistentVolumeClaim).Spec.VolumeName, stored.(*corev1.PersistentVolumeClaim).Spec.VolumeName)
		}
	case *corev1.Service:
		stripService(&o.Spec, &shown.(*corev1.Service).Spec, &stored.(*corev1.Service).Spec)
	}
	next.SetAnnotations(restoreKeys(next.GetAnnotations(), shown.GetAnnotations(), stored.GetAnnotations(), added...))
}

// restore resets a field to its stored value if the client has not changed the value that it was shown.
func restore[T any](field *T, shown, stored T) {
	if reflect.DeepEqual(*field, shown) {
		*field = stored
	}
}

// restoreKeys is like restore, for the given label or annotation keys. It modifies no map, because they may be shared.
func restoreKeys(next, shown, stored map[string]string, keys ...string) map[string]string {
	for _, key := range keys {
		if value, ok := next[key]; !ok || value != shown[key] {
			continue
		}
		next = maps.Clone(next)
		delete(next, key)
		if value, ok := stored[key]; ok {
			next[key] = value
		} else if len(next) == 0 {
			next = nil
		}
	}
	return next
}

func stripService(next, shown, stored *corev1.ServiceSpec) {
	restore(&next.ClusterIP, shown.ClusterIP, stored.ClusterIP)
	restore(&next.ClusterIPs, shown.ClusterIPs, stored.ClusterIPs)
	// Match node ports by number, because the client may have edited or reordered the ports.
	for i := range next.Ports {
		same := func(p corev1.ServicePort) bool { return p.NodePort == next.Ports[i].NodePort }
		if slices.ContainsFunc(shown.Ports, same) && !slices.ContainsFunc(stored.Ports, same) {
			next.Ports[i].NodePort = 0
		}
	}
}
