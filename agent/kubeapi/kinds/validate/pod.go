package validate

import (
	"math"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/optional"
)

// The limits of a resolv.conf.
const maxNameservers, maxSearches = 3, 32

var sysctlName = lazy.Regexp(`^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$`)

// template validates a pod template. claims are further volumes that its containers may mount.
func (c checker) template(t *corev1.PodTemplateSpec, claims []corev1.PersistentVolumeClaim) {
	c.at("metadata").metadata(&t.ObjectMeta)
	c.at("spec").pod(&t.Spec, claims)
	c.at("spec", "ephemeralContainers").forbid(len(t.Spec.EphemeralContainers) > 0, "a template cannot have them: use kubectl debug")
}

func (c checker) pod(s *corev1.PodSpec, claims []corev1.PersistentVolumeClaim) {
	p := &podScope{spec: s, volumes: map[string]bool{}, containers: map[string]bool{}}
	c.at("volumes").each(len(s.Volumes), func(c checker, i int) {
		c.at("name").text(s.Volumes[i].Name, validation.IsDNS1123Label)
		unique(c.at("name"), p.volumes, s.Volumes[i].Name)
		c.volume(&s.Volumes[i].VolumeSource)
	})
	for _, claim := range claims {
		p.volumes[claim.Name] = true
	}
	c.at("containers").require(len(s.Containers) > 0, "")
	c.at("containers").each(len(s.Containers), func(c checker, i int) { c.container(&s.Containers[i], p) })
	c.at("initContainers").each(len(s.InitContainers), func(c checker, i int) { c.initContainer(&s.InitContainers[i], p) })
	oneOf(c.at("restartPolicy"), s.RestartPolicy, corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)
	between(c.at("activeDeadlineSeconds"), s.ActiveDeadlineSeconds, 1, math.MaxInt32)
	c.at("serviceAccountName").optional(s.ServiceAccountName, validation.IsDNS1123Subdomain)
	c.at("shareProcessNamespace").forbid(s.HostPID && optional.Value(s.ShareProcessNamespace), "it does not go with hostPID")
	c.at("hostUsers").forbid(s.HostUsers != nil && !*s.HostUsers && (s.HostNetwork || s.HostPID || s.HostIPC), "false does not go with the host's namespaces")
	c.at("readinessGates").each(len(s.ReadinessGates), func(c checker, i int) {
		c.at("conditionType").text(string(s.ReadinessGates[i].ConditionType), content.IsLabelKey)
	})
	c.at("schedulingGates").each(len(s.SchedulingGates), func(c checker, i int) { c.text(s.SchedulingGates[i].Name, content.IsLabelKey) })
	if s.Resources != nil {
		c.at("resources").resources(s.Resources)
	}
	if s.OS != nil {
		oneOf(c.at("os", "name"), s.OS.Name, corev1.Linux, corev1.Windows)
	}
	c.at("overhead").quantities(s.Overhead)
	c.at("securityContext").podSecurity(s.SecurityContext)
	c.names(s)
	c.placement(s)
}

// names validates a pod's own name, and how it resolves others.
func (c checker) names(s *corev1.PodSpec) {
	c.at("hostname").optional(s.Hostname, validation.IsDNS1123Label)
	c.at("subdomain").optional(s.Subdomain, validation.IsDNS1123Label)
	oneOf(c.at("dnsPolicy"), s.DNSPolicy, corev1.DNSClusterFirst, corev1.DNSClusterFirstWithHostNet, corev1.DNSDefault, corev1.DNSNone)
	c.at("hostAliases").each(len(s.HostAliases), func(c checker, i int) {
		alias := s.HostAliases[i]
		c.at("ip").address(alias.IP)
		c.at("hostnames").each(len(alias.Hostnames), func(c checker, i int) { c.text(alias.Hostnames[i], validation.IsDNS1123Subdomain) })
	})
	dns, config := c.at("dnsConfig"), optional.Value(s.DNSConfig)
	dns.at("nameservers").require(s.DNSPolicy != corev1.DNSNone || len(config.Nameservers) > 0, "the dnsPolicy None needs one")
	dns.at("nameservers").want(len(config.Nameservers) <= maxNameservers, config.Nameservers, "must not have more than %d", maxNameservers)
	dns.at("nameservers").each(len(config.Nameservers), func(c checker, i int) { c.address(config.Nameservers[i]) })
	dns.at("searches").want(len(config.Searches) <= maxSearches, len(config.Searches), "must not have more than %d", maxSearches)
	dns.at("searches").each(len(config.Searches), func(c checker, i int) {
		c.optional(strings.TrimSuffix(config.Searches[i], "."), validation.IsDNS1123SubdomainWithUnderscore)
	})
	dns.at("options").each(len(config.Options), func(c checker, i int) { c.at("name").require(config.Options[i].Name != "", "") })
}

func (c checker) id(id *int64) { between(c, id, 0, math.MaxInt32) }

func (c checker) podSecurity(s *corev1.PodSecurityContext) {
	if s == nil {
		return
	}
	c.at("runAsUser").id(s.RunAsUser)
	c.at("runAsGroup").id(s.RunAsGroup)
	c.at("fsGroup").id(s.FSGroup)
	c.at("supplementalGroups").each(len(s.SupplementalGroups), func(c checker, i int) { c.id(&s.SupplementalGroups[i]) })
	oneOf(c.at("fsGroupChangePolicy"), optional.Value(s.FSGroupChangePolicy), "", corev1.FSGroupChangeAlways, corev1.FSGroupChangeOnRootMismatch)
	oneOf(c.at("seLinuxChangePolicy"), optional.Value(s.SELinuxChangePolicy), "", corev1.SELinuxChangePolicyRecursive, corev1.SELinuxChangePolicyMountOption)
	seen := map[string]bool{}
	c.at("sysctls").each(len(s.Sysctls), func(c checker, i int) {
		name := s.Sysctls[i].Name
		c.at("name").want(sysctlName().MatchString(name), name, "must be a name such as net.core.somaxconn")
		unique(c.at("name"), seen, name)
	})
	c.profiles(s.SeccompProfile, s.AppArmorProfile)
}

func (c checker) profiles(seccomp *corev1.SeccompProfile, apparmor *corev1.AppArmorProfile) {
	check := func(c checker, kind string, file *string) {
		oneOf(c.at("type"), kind, "RuntimeDefault", "Unconfined", "Localhost")
		c.at("localhostProfile").require(kind != "Localhost" || file != nil, "the type Localhost needs it")
		c.at("localhostProfile").forbid(kind != "Localhost" && file != nil, "it goes only with the type Localhost")
	}
	if seccomp != nil {
		check(c.at("seccompProfile"), string(seccomp.Type), seccomp.LocalhostProfile)
	}
	if apparmor != nil {
		check(c.at("appArmorProfile"), string(apparmor.Type), apparmor.LocalhostProfile)
	}
}

// placement validates the fields that choose a pod's node.
func (c checker) placement(s *corev1.PodSpec) {
	c.at("nodeName").optional(s.NodeName, validation.IsDNS1123Subdomain)
	c.at("priorityClassName").optional(s.PriorityClassName, validation.IsDNS1123Subdomain)
	c.at("runtimeClassName").optional(optional.Value(s.RuntimeClassName), validation.IsDNS1123Subdomain)
	oneOf(c.at("preemptionPolicy"), optional.Value(s.PreemptionPolicy), "", corev1.PreemptLowerPriority, corev1.PreemptNever)
	c.at("nodeSelector").labels(s.NodeSelector)
	c.at("tolerations").each(len(s.Tolerations), func(c checker, i int) { c.toleration(&s.Tolerations[i]) })
	seen := map[string]bool{}
	c.at("topologySpreadConstraints").each(len(s.TopologySpreadConstraints), func(c checker, i int) {
		t := &s.TopologySpreadConstraints[i]
		unique(c, seen, t.TopologyKey+" "+string(t.WhenUnsatisfiable))
		c.spread(t)
	})
	affinity, a := c.at("affinity"), optional.Value(s.Affinity)
	affinity.at("nodeAffinity").nodeAffinity(optional.Value(a.NodeAffinity))
	affinity.at("podAffinity").podAffinity(optional.Value(a.PodAffinity))
	affinity.at("podAntiAffinity").podAffinity(corev1.PodAffinity(optional.Value(a.PodAntiAffinity)))
}

func (c checker) toleration(t *corev1.Toleration) {
	c.at("key").optional(t.Key, content.IsLabelKey)
	c.at("value").optional(t.Value, content.IsLabelValue)
	oneOf(c.at("operator"), t.Operator, "", corev1.TolerationOpEqual, corev1.TolerationOpExists)
	oneOf(c.at("effect"), t.Effect, "", corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute)
	c.at("operator").want(t.Key != "" || t.Operator == corev1.TolerationOpExists, t.Operator, "must be Exists if there is no key")
	c.at("value").forbid(t.Value != "" && t.Operator == corev1.TolerationOpExists, "it does not go with the operator Exists")
	c.at("effect").want(t.TolerationSeconds == nil || t.Effect == corev1.TaintEffectNoExecute, t.Effect, "must be NoExecute with tolerationSeconds")
}

func (c checker) spread(t *corev1.TopologySpreadConstraint) {
	atLeast(c.at("maxSkew"), &t.MaxSkew, 1)
	atLeast(c.at("minDomains"), t.MinDomains, 1)
	c.at("minDomains").forbid(t.MinDomains != nil && t.WhenUnsatisfiable != corev1.DoNotSchedule, "it goes only with DoNotSchedule")
	c.at("topologyKey").require(t.TopologyKey != "", "")
	oneOf(c.at("whenUnsatisfiable"), t.WhenUnsatisfiable, corev1.DoNotSchedule, corev1.ScheduleAnyway)
	oneOf(c.at("nodeAffinityPolicy"), optional.Value(t.NodeAffinityPolicy), "", corev1.NodeInclusionPolicyHonor, corev1.NodeInclusionPolicyIgnore)
	oneOf(c.at("nodeTaintsPolicy"), optional.Value(t.NodeTaintsPolicy), "", corev1.NodeInclusionPolicyHonor, corev1.NodeInclusionPolicyIgnore)
	c.at("labelSelector").selector(t.LabelSelector)
	c.at("matchLabelKeys").labelKeys(t.MatchLabelKeys, t.LabelSelector != nil)
}

func (c checker) labelKeys(keys []string, hasSelector bool) {
	c.forbid(len(keys) > 0 && !hasSelector, "it needs a labelSelector")
	c.each(len(keys), func(c checker, i int) { c.labelName(keys[i]) })
}

// The two lists of an affinity.
const (
	requiredTerms  = "requiredDuringSchedulingIgnoredDuringExecution"
	preferredTerms = "preferredDuringSchedulingIgnoredDuringExecution"
)

func (c checker) nodeAffinity(a corev1.NodeAffinity) {
	if s := a.RequiredDuringSchedulingIgnoredDuringExecution; s != nil {
		terms := c.at(requiredTerms, "nodeSelectorTerms")
		terms.require(len(s.NodeSelectorTerms) > 0, "must have at least one term")
		terms.each(len(s.NodeSelectorTerms), func(c checker, i int) { c.nodeTerm(&s.NodeSelectorTerms[i], true) })
	}
	preferred := a.PreferredDuringSchedulingIgnoredDuringExecution
	c.at(preferredTerms).each(len(preferred), func(c checker, i int) {
		between(c.at("weight"), &preferred[i].Weight, 1, 100)
		c.at("preference").nodeTerm(&preferred[i].Preference, false)
	})
}

func (c checker) nodeTerm(t *corev1.NodeSelectorTerm, required bool) {
	c.at("matchExpressions").each(len(t.MatchExpressions), func(c checker, i int) {
		r := t.MatchExpressions[i]
		c.at("key").labelName(r.Key)
		switch values := c.at("values"); r.Operator {
		case corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn:
			values.require(len(r.Values) > 0, "In and NotIn need values")
		case corev1.NodeSelectorOpExists, corev1.NodeSelectorOpDoesNotExist:
			values.forbid(len(r.Values) > 0, "Exists and DoesNotExist take no values")
		case corev1.NodeSelectorOpGt, corev1.NodeSelectorOpLt:
			values.require(len(r.Values) == 1, "Gt and Lt need one value")
		default:
			c.at("operator").want(false, r.Operator, "must be In, NotIn, Exists, DoesNotExist, Gt or Lt")
		}
		if required {
			c.at("values").each(len(r.Values), func(c checker, i int) { c.optional(r.Values[i], content.IsLabelValue) })
		}
	})
	c.at("matchFields").each(len(t.MatchFields), func(c checker, i int) {
		r := t.MatchFields[i]
		oneOf(c.at("key"), r.Key, "metadata.name")
		oneOf(c.at("operator"), r.Operator, corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn)
		c.at("values").require(len(r.Values) == 1, "there must be one value, and not "+strconv.Itoa(len(r.Values)))
		c.at("values").each(len(r.Values), func(c checker, i int) { c.text(r.Values[i], validation.IsDNS1123Subdomain) })
	})
}

func (c checker) podAffinity(a corev1.PodAffinity) {
	required, preferred := a.RequiredDuringSchedulingIgnoredDuringExecution, a.PreferredDuringSchedulingIgnoredDuringExecution
	c.at(requiredTerms).each(len(required), func(c checker, i int) { c.podTerm(&required[i]) })
	c.at(preferredTerms).each(len(preferred), func(c checker, i int) {
		between(c.at("weight"), &preferred[i].Weight, 1, 100)
		c.at("podAffinityTerm").podTerm(&preferred[i].PodAffinityTerm)
	})
}

func (c checker) podTerm(t *corev1.PodAffinityTerm) {
	c.at("topologyKey").text(t.TopologyKey, content.IsLabelKey)
	c.at("labelSelector").selector(t.LabelSelector)
	c.at("namespaceSelector").selector(t.NamespaceSelector)
	c.at("namespaces").each(len(t.Namespaces), func(c checker, i int) { c.text(t.Namespaces[i], validation.IsDNS1123Label) })
	c.at("matchLabelKeys").labelKeys(t.MatchLabelKeys, t.LabelSelector != nil)
	c.at("mismatchLabelKeys").labelKeys(t.MismatchLabelKeys, t.LabelSelector != nil)
}
