package validate

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

// podScope is what a container's fields refer to.
type podScope struct {
	spec                *corev1.PodSpec
	volumes, containers map[string]bool
}

func (c checker) initContainer(k *corev1.Container, pod *podScope) {
	c.container(k, pod)
	if optional.Value(k.RestartPolicy) == corev1.ContainerRestartPolicyAlways {
		return
	}
	const sidecarsOnly = "an init container can have it only with restartPolicy: Always"
	c.at("lifecycle").forbid(k.Lifecycle != nil, sidecarsOnly)
	c.at("livenessProbe").forbid(k.LivenessProbe != nil, sidecarsOnly)
	c.at("readinessProbe").forbid(k.ReadinessProbe != nil, sidecarsOnly)
	c.at("startupProbe").forbid(k.StartupProbe != nil, sidecarsOnly)
}

func (c checker) container(k *corev1.Container, pod *podScope) {
	c.at("name").text(k.Name, validation.IsDNS1123Label)
	unique(c.at("name"), pod.containers, k.Name)
	c.at("image").require(k.Image != "", "")
	oneOf(c.at("imagePullPolicy"), k.ImagePullPolicy, corev1.PullAlways, corev1.PullIfNotPresent, corev1.PullNever)
	oneOf(c.at("terminationMessagePolicy"), k.TerminationMessagePolicy, corev1.TerminationMessageReadFile, corev1.TerminationMessageFallbackToLogsOnError)
	c.at("ports").containerPorts(k.Ports, pod.spec.HostNetwork)
	c.at("env").each(len(k.Env), func(c checker, i int) { c.variable(&k.Env[i]) })
	c.at("envFrom").each(len(k.EnvFrom), func(c checker, i int) { c.variables(&k.EnvFrom[i]) })
	paths := map[string]bool{}
	c.at("volumeMounts").each(len(k.VolumeMounts), func(c checker, i int) {
		unique(c.at("mountPath"), paths, k.VolumeMounts[i].MountPath)
		c.mount(&k.VolumeMounts[i], pod, optional.Value(optional.Value(k.SecurityContext).Privileged))
	})
	c.at("resizePolicy").each(len(k.ResizePolicy), func(c checker, i int) {
		oneOf(c.at("resourceName"), k.ResizePolicy[i].ResourceName, corev1.ResourceCPU, corev1.ResourceMemory)
		oneOf(c.at("restartPolicy"), k.ResizePolicy[i].RestartPolicy, corev1.NotRequired, corev1.RestartContainer)
	})
	c.at("resources").resources(&k.Resources)
	c.at("securityContext").containerSecurity(optional.Value(k.SecurityContext))
	c.at("livenessProbe").probe(k.LivenessProbe, true)
	c.at("startupProbe").probe(k.StartupProbe, true)
	c.at("readinessProbe").probe(k.ReadinessProbe, false)
	grace := optional.Value(pod.spec.TerminationGracePeriodSeconds)
	c.at("lifecycle", "postStart").hook(optional.Value(k.Lifecycle).PostStart, grace)
	c.at("lifecycle", "preStop").hook(optional.Value(k.Lifecycle).PreStop, grace)
}

func (c checker) containerPorts(ports []corev1.ContainerPort, hostNetwork bool) {
	names := map[string]bool{}
	c.each(len(ports), func(c checker, i int) {
		p := ports[i]
		if p.Name != "" {
			c.at("name").text(p.Name, validation.IsValidPortName)
			unique(c.at("name"), names, p.Name)
		}
		c.at("containerPort").port(p.ContainerPort)
		c.at("protocol").protocol(p.Protocol)
		if p.HostPort != 0 {
			c.at("hostPort").port(p.HostPort)
			c.at("hostPort").want(!hostNetwork || p.HostPort == p.ContainerPort, p.HostPort, "must match containerPort with hostNetwork")
		}
	})
}

func (c checker) variable(v *corev1.EnvVar) {
	c.at("name").text(v.Name, validation.IsRelaxedEnvVarName)
	from := v.ValueFrom
	if from == nil {
		return
	}
	c = c.at("valueFrom")
	c.forbid(v.Value != "", "it does not go with a value")
	c.exactlyOne(*from, "source")
	c.at("fieldRef").fieldRef(from.FieldRef, "spec.nodeName", "spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs")
	c.at("resourceFieldRef").resourceRef(from.ResourceFieldRef)
	if ref := from.ConfigMapKeyRef; ref != nil {
		c.at("configMapKeyRef").keyRef(ref.Name, ref.Key)
	}
	if ref := from.SecretKeyRef; ref != nil {
		c.at("secretKeyRef").keyRef(ref.Name, ref.Key)
	}
}

func (c checker) keyRef(name, key string) {
	c.at("name").text(name, validation.IsDNS1123Subdomain)
	c.at("key").text(key, validation.IsConfigMapKey)
}

// fieldRef validates a reference, which may be nil, to a pod's name, a label, an annotation, or one of some more fields.
func (c checker) fieldRef(ref *corev1.ObjectFieldSelector, more ...string) {
	if ref == nil {
		return
	}
	oneOf(c.at("apiVersion"), ref.APIVersion, "v1")
	for _, prefix := range []string{"metadata.labels['", "metadata.annotations['"} {
		if rest, ok := strings.CutPrefix(ref.FieldPath, prefix); ok && strings.HasSuffix(rest, "']") {
			c.at("fieldPath").text(strings.ToLower(strings.TrimSuffix(rest, "']")), content.IsLabelKey)
			return
		}
	}
	oneOf(c.at("fieldPath"), ref.FieldPath, append([]string{"metadata.name", "metadata.namespace", "metadata.uid"}, more...)...)
}

func (c checker) resourceRef(ref *corev1.ResourceFieldSelector) {
	if ref == nil {
		return
	}
	side, name, _ := strings.Cut(ref.Resource, ".")
	c.at("resource").want((side == "limits" || side == "requests") && isOwnResource(corev1.ResourceName(name)), ref.Resource, "must be such as limits.memory")
	units := strings.Fields("0 1 1k 1M 1G 1T 1P 1E 1Ki 1Mi 1Gi 1Ti 1Pi 1Ei")
	if name == string(corev1.ResourceCPU) {
		units = []string{"0", "1", "1m"}
	}
	oneOf(c.at("divisor"), ref.Divisor.String(), units...)
}

func (c checker) variables(from *corev1.EnvFromSource) {
	c.at("prefix").optional(from.Prefix, validation.IsRelaxedEnvVarName)
	c.exactlyOne(*from, "source")
	if from.ConfigMapRef != nil {
		c.at("configMapRef", "name").text(from.ConfigMapRef.Name, validation.IsDNS1123Subdomain)
	}
	if from.SecretRef != nil {
		c.at("secretRef", "name").text(from.SecretRef.Name, validation.IsDNS1123Subdomain)
	}
}

func (c checker) mount(m *corev1.VolumeMount, pod *podScope, privileged bool) {
	c.at("name").want(pod.volumes[m.Name], m.Name, "the pod has no volume of this name")
	c.at("mountPath").require(m.MountPath != "", "")
	c.at("subPath").relative(m.SubPath)
	c.at("subPathExpr").relative(m.SubPathExpr)
	c.at("subPathExpr").forbid(m.SubPath != "" && m.SubPathExpr != "", "it does not go with subPath")
	propagation, recursive := optional.Value(m.MountPropagation), optional.Value(m.RecursiveReadOnly)
	oneOf(c.at("mountPropagation"), propagation, "", corev1.MountPropagationNone, corev1.MountPropagationHostToContainer, corev1.MountPropagationBidirectional)
	c.at("mountPropagation").forbid(propagation == corev1.MountPropagationBidirectional && !privileged, "Bidirectional is for privileged containers")
	oneOf(c.at("recursiveReadOnly"), recursive, "", corev1.RecursiveReadOnlyDisabled, corev1.RecursiveReadOnlyIfPossible, corev1.RecursiveReadOnlyEnabled)
	c.at("recursiveReadOnly").forbid(recursive != "" && recursive != corev1.RecursiveReadOnlyDisabled && !m.ReadOnly, "it needs readOnly")
}

// isOwnResource reports whether Kubernetes itself defines a resource of containers.
func isOwnResource(name corev1.ResourceName) bool {
	return slices.Contains([]corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage}, name) ||
		strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

func isDevice(name corev1.ResourceName) bool {
	return strings.Contains(string(name), "/") && !strings.Contains(string(name), corev1.ResourceDefaultNamespacePrefix)
}

func (c checker) quantities(list corev1.ResourceList) {
	for _, name := range seq.SortedKeys(list) {
		c, amount := c.key(string(name)), list[name]
		c.text(string(name), content.IsLabelKey)
		c.want(isOwnResource(name) || strings.Contains(string(name), "/"), name, "must be a standard resource for containers, or have a domain")
		c.want(amount.Sign() >= 0, amount.String(), "must be greater than or equal to 0")
		c.want(!isDevice(name) || amount.MilliValue()%1000 == 0, amount.String(), "must be an integer")
	}
}

func (c checker) resources(r *corev1.ResourceRequirements) {
	c.at("limits").quantities(r.Limits)
	c.at("requests").quantities(r.Requests)
	for _, name := range seq.SortedKeys(r.Requests) {
		request := r.Requests[name]
		limit, limited := r.Limits[name]
		c.at("requests").want(!limited || request.Cmp(limit) <= 0, request.String(), "must be less than or equal to %s limit of %s", name, &limit)
		c.at("requests").want(!isDevice(name) || limited && request.Cmp(limit) == 0, request.String(), "must be equal to a limit of %s", name)
	}
}

// limits leaves the relations between the amounts to package quota.
func (c checker) limits(item *corev1.LimitRangeItem) {
	if item.Type == corev1.LimitTypeContainer || item.Type == corev1.LimitTypePod {
		c.at("max").quantities(item.Max)
		c.at("min").quantities(item.Min)
		c.at("default").quantities(item.Default)
		c.at("defaultRequest").quantities(item.DefaultRequest)
		c.at("maxLimitRequestRatio").quantities(item.MaxLimitRequestRatio)
	}
}

func (c checker) containerSecurity(s corev1.SecurityContext) {
	c.at("runAsUser").id(s.RunAsUser)
	c.at("runAsGroup").id(s.RunAsGroup)
	c.profiles(s.SeccompProfile, s.AppArmorProfile)
	mighty := optional.Value(s.Privileged) || slices.Contains(optional.Value(s.Capabilities).Add, "CAP_SYS_ADMIN")
	c.at("allowPrivilegeEscalation").forbid(s.AllowPrivilegeEscalation != nil && !*s.AllowPrivilegeEscalation && mighty,
		"false does not go with privileged or CAP_SYS_ADMIN")
}

// probe validates a probe, which may be nil. restarts is set if its failure ends the container.
func (c checker) probe(p *corev1.Probe, restarts bool) {
	if p == nil {
		return
	}
	c.exactlyOne(p.ProbeHandler, "handler type")
	c.actions(p.Exec, p.HTTPGet, p.TCPSocket)
	if p.GRPC != nil {
		c.at("grpc", "port").port(p.GRPC.Port)
	}
	atLeast(c.at("initialDelaySeconds"), &p.InitialDelaySeconds, 0)
	atLeast(c.at("timeoutSeconds"), &p.TimeoutSeconds, 0)
	atLeast(c.at("periodSeconds"), &p.PeriodSeconds, 0)
	atLeast(c.at("successThreshold"), &p.SuccessThreshold, 0)
	atLeast(c.at("failureThreshold"), &p.FailureThreshold, 0)
	atLeast(c.at("terminationGracePeriodSeconds"), p.TerminationGracePeriodSeconds, 1)
	c.at("successThreshold").want(!restarts || p.SuccessThreshold == 1, p.SuccessThreshold, "must be 1")
	c.at("terminationGracePeriodSeconds").forbid(!restarts && p.TerminationGracePeriodSeconds != nil, "a readiness probe ends no container")
}

func (c checker) hook(h *corev1.LifecycleHandler, grace int64) {
	if h == nil {
		return
	}
	c.exactlyOne(*h, "handler type")
	c.actions(h.Exec, h.HTTPGet, h.TCPSocket)
	if h.Sleep != nil {
		between(c.at("sleep", "seconds"), &h.Sleep.Seconds, 0, grace)
	}
}

func (c checker) actions(exec *corev1.ExecAction, get *corev1.HTTPGetAction, socket *corev1.TCPSocketAction) {
	c.at("exec", "command").require(exec == nil || len(exec.Command) > 0, "")
	if socket != nil {
		c.at("tcpSocket", "port").namedPort(socket.Port)
	}
	if get == nil {
		return
	}
	c = c.at("httpGet")
	c.at("port").namedPort(get.Port)
	oneOf(c.at("scheme"), get.Scheme, corev1.URISchemeHTTP, corev1.URISchemeHTTPS)
	c.at("httpHeaders").each(len(get.HTTPHeaders), func(c checker, i int) { c.at("name").text(get.HTTPHeaders[i].Name, validation.IsHTTPHeaderName) })
}
