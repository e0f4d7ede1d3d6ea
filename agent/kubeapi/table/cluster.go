package table

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

func addCluster(all map[string]layout) {
	all["Node"] = columns("Name|Status|Roles|Age|Version|+Internal-IP|+External-IP|+OS-Image|+Kernel-Version|+Container-Runtime", nodeCells)
	all["Namespace"] = columns("Name|Status|Age", func(n *corev1.Namespace, _ time.Time) []any { return []any{string(n.Status.Phase)} })
	all["Event"] = columns("Last Seen|Type|Reason|Object|+Subobject|+Source|Message|+First Seen|+Count#|+Name", func(o kinds.Object, now time.Time) []any {
		return eventCells(coreEvent(o), now)
	})
	all["ConfigMap"] = columns("Name|Data#|Age", func(c *corev1.ConfigMap, _ time.Time) []any { return []any{int64(len(c.Data) + len(c.BinaryData))} })
	all["Secret"] = columns("Name|Type|Data#|Age", func(s *corev1.Secret, _ time.Time) []any { return []any{string(s.Type), int64(len(s.Data))} })
	all["ServiceAccount"] = columns("Name|Secrets#|Age", func(a *corev1.ServiceAccount, _ time.Time) []any { return []any{int64(len(a.Secrets))} })
	all["ResourceQuota"] = columns("Name|Request|Limit|Age", quotaCells)
	all["Lease"] = columns("Name|Holder|Age", func(l *coordinationv1.Lease, _ time.Time) []any { return []any{optional.Value(l.Spec.HolderIdentity)} })
	all["PersistentVolumeClaim"] = columns("Name|Status|Volume|Capacity|Access Modes|StorageClass|VolumeAttributesClass|Age|+VolumeMode", claimCells)
	all["PersistentVolume"] = columns("Name|Capacity|Access Modes|Reclaim Policy|Status|Claim|StorageClass|VolumeAttributesClass|Reason|Age|+VolumeMode",
		volumeCells)

	created := columns("Name|Created At", func(o kinds.Object, _ time.Time) []any {
		return []any{o.GetCreationTimestamp().UTC().Format(time.RFC3339)}
	})
	all["CustomResourceDefinition"], all["Role"], all["ClusterRole"] = created, created, created
	const binding = "Name|Role|Age|+Users|+Groups|+ServiceAccounts"
	all["RoleBinding"] = columns(binding, func(b *rbacv1.RoleBinding, _ time.Time) []any { return bindingCells(b.RoleRef, b.Subjects) })
	all["ClusterRoleBinding"] = columns(binding, func(b *rbacv1.ClusterRoleBinding, _ time.Time) []any { return bindingCells(b.RoleRef, b.Subjects) })

	metrics := columns("Name|CPU|Memory|Window", metricsCells)
	all["NodeMetrics"], all["PodMetrics"] = metrics, metrics
}

func nodeCells(n *corev1.Node, _ time.Time) []any {
	word := "NotReady"
	if slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	}) {
		word = "Ready"
	}
	if n.Spec.Unschedulable {
		word += ",SchedulingDisabled"
	}
	var roles []string
	for key := range n.Labels {
		if role, ok := strings.CutPrefix(key, "node-role.kubernetes.io/"); ok {
			roles = append(roles, role)
		}
	}
	slices.Sort(roles)
	addresses := map[corev1.NodeAddressType]string{}
	for _, a := range n.Status.Addresses {
		addresses[a.Type] = a.Address
	}
	info := n.Status.NodeInfo
	return []any{
		word, list(roles), info.KubeletVersion, cmp.Or(addresses[corev1.NodeInternalIP], none), cmp.Or(addresses[corev1.NodeExternalIP], none),
		cmp.Or(info.OSImage, unknown), cmp.Or(info.KernelVersion, unknown), info.ContainerRuntimeVersion,
	}
}

// coreEvent converts an event of the core or events.k8s.io API group to a core Event, with the fields that the table shows.
func coreEvent(o kinds.Object) *corev1.Event {
	e, ok := o.(*eventsv1.Event)
	if !ok {
		return o.(*corev1.Event)
	}
	return &corev1.Event{
		ObjectMeta: e.ObjectMeta, InvolvedObject: e.Regarding, Reason: e.Reason, Message: e.Note, Type: e.Type, EventTime: e.EventTime,
		ReportingController: e.ReportingController, Source: e.DeprecatedSource, Count: e.DeprecatedCount,
		FirstTimestamp: e.DeprecatedFirstTimestamp, LastTimestamp: e.DeprecatedLastTimestamp,
	}
}

func eventCells(e *corev1.Event, now time.Time) []any {
	first := cmp.Or(e.FirstTimestamp, metav1.NewTime(e.EventTime.Time), e.CreationTimestamp)
	last, count := cmp.Or(e.LastTimestamp, first), max(e.Count, 1)
	if e.Series != nil {
		last, count = metav1.NewTime(e.Series.LastObservedTime.Time), e.Series.Count
	}
	about := e.InvolvedObject
	source := strings.TrimSuffix(cmp.Or(e.Source.Component, e.ReportingController)+", "+cmp.Or(e.Source.Host, e.ReportingInstance), ", ")
	return []any{
		age(last, now), e.Type, e.Reason, strings.ToLower(about.Kind) + "/" + about.Name, about.FieldPath, source, strings.TrimSpace(e.Message),
		age(first, now), int64(count),
	}
}

func quotaCells(q *corev1.ResourceQuota, _ time.Time) []any {
	var requests, limits []string
	for _, name := range seq.SortedKeys(q.Status.Hard) {
		used, hard := q.Status.Used[name], q.Status.Hard[name]
		text := fmt.Sprintf("%s: %s/%s", name, &used, &hard)
		if strings.HasPrefix(string(name), "limits.") {
			limits = append(limits, text)
		} else {
			requests = append(requests, text)
		}
	}
	return []any{strings.Join(requests, ", "), strings.Join(limits, ", ")}
}

func claimCells(c *corev1.PersistentVolumeClaim, _ time.Time) []any {
	word := string(c.Status.Phase)
	if c.DeletionTimestamp != nil {
		word = "Terminating"
	}
	return []any{
		word, c.Spec.VolumeName, storage(c.Status.Capacity), accessModes(c.Status.AccessModes), optional.Value(c.Spec.StorageClassName),
		cmp.Or(optional.Value(c.Spec.VolumeAttributesClassName), unset), cmp.Or(string(optional.Value(c.Spec.VolumeMode)), unset),
	}
}

func volumeCells(v *corev1.PersistentVolume, _ time.Time) []any {
	claim := ""
	if ref := v.Spec.ClaimRef; ref != nil {
		claim = ref.Namespace + "/" + ref.Name
	}
	return []any{
		storage(v.Spec.Capacity), accessModes(v.Spec.AccessModes), string(v.Spec.PersistentVolumeReclaimPolicy), string(v.Status.Phase), claim,
		v.Spec.StorageClassName, cmp.Or(optional.Value(v.Spec.VolumeAttributesClassName), unset), v.Status.Reason,
		cmp.Or(string(optional.Value(v.Spec.VolumeMode)), unset),
	}
}

func storage(capacity corev1.ResourceList) string {
	if size, ok := capacity[corev1.ResourceStorage]; ok {
		return size.String()
	}
	return ""
}

func accessModes(modes []corev1.PersistentVolumeAccessMode) string {
	short := map[corev1.PersistentVolumeAccessMode]string{
		corev1.ReadWriteOnce: "RWO", corev1.ReadOnlyMany: "ROX", corev1.ReadWriteMany: "RWX", corev1.ReadWriteOncePod: "RWOP",
	}
	return strings.Join(seq.Map(modes, func(m corev1.PersistentVolumeAccessMode) string { return short[m] }), ",")
}

func bindingCells(role rbacv1.RoleRef, subjects []rbacv1.Subject) []any {
	names := map[string][]string{}
	for _, s := range subjects {
		names[s.Kind] = append(names[s.Kind], strings.TrimPrefix(s.Namespace+"/"+s.Name, "/"))
	}
	of := func(kind string) string { return strings.Join(names[kind], ", ") }
	return []any{role.Kind + "/" + role.Name, of(rbacv1.UserKind), of(rbacv1.GroupKind), of(rbacv1.ServiceAccountKind)}
}

// metricsCells shows the usage of a node, or the sum of a pod's containers.
func metricsCells(o *unstructured.Unstructured, _ time.Time) []any {
	parts, _ := o.Object["containers"].([]any)
	sum := func(name string) string {
		var total resource.Quantity
		for _, part := range slices.Concat(parts, []any{o.Object}) {
			fields, _ := part.(map[string]any)
			text, _, _ := unstructured.NestedString(fields, "usage", name)
			if q, err := resource.ParseQuantity(text); err == nil {
				total.Add(q)
			}
		}
		return total.String()
	}
	return []any{sum("cpu"), sum("memory"), fmt.Sprint(o.Object["window"])}
}
