package kinds

import (
	"encoding/json"
	"slices"
	"strings"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/policy"
	"github.com/steppe-project/steppe/agent/kubeapi/quota"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/model/kube"
)

// APIServiceKind is the kind that hands a group and version to another program.
const APIServiceKind = "APIService"

// extensionResources are the kinds with which administrators and operators extend and limit the API.
func extensionResources() []*Resource {
	const storage, hooks = "storage.k8s.io/v1", webhook.Group + "/v1"
	const ownPlugins = "a CSI plugin tells the servers about its nodes itself: see steppe plugin status"
	return []*Resource{
		typed[corev1.LimitRange]("v1", "LimitRange", "limitranges limits", Stored),
		typed[corev1.PodTemplate]("v1", "PodTemplate", "podtemplates", Stored),
		typed[corev1.ResourceQuota]("v1", "ResourceQuota", "resourcequotas quota", Stored),
		typed[registrationv1.MutatingWebhookConfiguration](hooks, webhook.Mutating, "mutatingwebhookconfigurations", Stored).clusterWide(),
		typed[registrationv1.ValidatingWebhookConfiguration](hooks, webhook.Validating, "validatingwebhookconfigurations", Stored).clusterWide(),
		untyped(Registration+"/v1", APIServiceKind, "apiservices", Stored).clusterWide(),
		untyped("certificates.k8s.io/v1", "CertificateSigningRequest", "certificatesigningrequests csr", Inert).clusterWide().
			because("nothing signs it: steppe acl token create gives a user access"),
		typed[schedulingv1.PriorityClass]("scheduling.k8s.io/v1", "PriorityClass", "priorityclasses pc", Stored).clusterWide(),
		typed[storagev1.CSIDriver](storage, "CSIDriver", "csidrivers", Inert).clusterWide().because("a CSI plugin is a job with a csi_plugin block"),
		typed[storagev1.StorageClass](storage, "StorageClass", "storageclasses sc", Stored).clusterWide(),
		typed[storagev1.VolumeAttachment](storage, "VolumeAttachment", "volumeattachments", Inert).clusterWide().with("status").
			because("the servers attach CSI volumes themselves: see steppe volume status"),
		typed[nodev1.RuntimeClass]("node.k8s.io/v1", "RuntimeClass", "runtimeclasses", Stored).clusterWide(),
		typed[registrationv1.ValidatingAdmissionPolicy](hooks, policy.Kind, "validatingadmissionpolicies", Stored).clusterWide().with("status"),
		typed[registrationv1.ValidatingAdmissionPolicyBinding](hooks, policy.BindingKind, "validatingadmissionpolicybindings", Stored).clusterWide(),
		typed[storagev1.CSINode](storage, "CSINode", "csinodes", Inert).clusterWide().because(ownPlugins),
		typed[storagev1.CSIStorageCapacity](storage, "CSIStorageCapacity", "csistoragecapacities", Inert).because(ownPlugins),
	}
}

// IsBuiltinGroup reports whether Steppe itself serves an API group.
func IsBuiltinGroup(group string) bool {
	return slices.ContainsFunc(Builtin(), func(r *Resource) bool { return r.Group == group })
}

// APIService is an APIService without its metadata.
type APIService struct {
	Spec struct {
		Group   string `json:"group"`
		Version string `json:"version"`
		Service struct {
			Namespace string `json:"namespace"`
			Name      string `json:"name"`
			Port      int32  `json:"port,omitempty"`
		} `json:"service"`
		CABundle        []byte `json:"caBundle,omitempty"`
		Unverified      bool   `json:"insecureSkipTLSVerify,omitempty"`
		GroupPriority   int32  `json:"groupPriorityMinimum,omitempty"`
		VersionPriority int32  `json:"versionPriority,omitempty"`
	} `json:"spec"`
	Status jsontree.Map `json:"status,omitempty"`
}

// ReadAPIService decodes the JSON of an APIService that fits its schema.
func ReadAPIService(manifest []byte) (s APIService) {
	_ = json.Unmarshal(manifest, &s)
	return s
}

// checkExtension validates the objects that extend the API, once they fit their schemas.
func (r *Resource) checkExtension(next, current Object) (warnings []string, errs field.ErrorList) {
	switch {
	case r.is(DefinitionKind):
		return prepareDefinition(next, current)
	case r.is(webhook.Mutating), r.is(webhook.Validating):
		hooks, _ := webhook.Read(jsontree.Encode(next)) // it has just been decoded
		for i := range hooks {
			errs = append(errs, hooks[i].Check(field.NewPath("webhooks").Index(i))...)
		}
	case r.is(policy.Kind):
		p := policy.Read(jsontree.Encode(next))
		errs = p.Check()
		if len(p.Spec.AuditAnnotations) > 0 {
			warnings = append(warnings, "spec.auditAnnotations: they are not evaluated")
		}
	case r.is("PriorityClass"):
		if next.(*schedulingv1.PriorityClass).GlobalDefault {
			warnings = append(warnings, "globalDefault: only the pods that name the class get its priority")
		}
	case r.is(policy.BindingKind):
		errs = policy.CheckBinding(next.(*policy.Binding))
	case r.is(APIServiceKind):
		s := ReadAPIService(jsontree.Encode(next)).Spec
		if want := s.Version + "." + s.Group; next.GetName() != want || !strings.Contains(s.Group, ".") {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), next.GetName(), "must be the version and the group: "+want))
		}
		if IsBuiltinGroup(s.Group) {
			warnings = append(warnings, "it has no effect, because Steppe serves "+s.Group+" itself")
		}
	case r.is("ResourceQuota"), r.is("LimitRange"):
		if current == nil {
			warnings = append(warnings, "it limits Kubernetes objects; steppe quota apply also limits what job files and steppe's commands start")
		}
		errs = quota.Check(next)
	}
	return warnings, errs
}

// checkGroup keeps definitions out of the groups that Kubernetes reserves.
func checkGroup(group string, annotations map[string]string) field.ErrorList {
	path, dotted := field.NewPath("spec", "group"), "."+group
	switch {
	case IsBuiltinGroup(group) && group != kube.Gateway:
		return field.ErrorList{field.Invalid(path, group, "the group is reserved, because Steppe serves it: leave this definition out")}
	case annotations["api-approved.kubernetes.io"] == "" && (strings.HasSuffix(dotted, ".k8s.io") || strings.HasSuffix(dotted, ".kubernetes.io")):
		return field.ErrorList{field.Invalid(path, group, "the groups under k8s.io and kubernetes.io are reserved: use a domain of your own")}
	}
	return nil
}
