package validate

//lint:file-ignore SA1019 Clients still write Endpoints.

import (
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/internal/optional"
)

// longestAffinity is a day, in seconds.
const longestAffinity = 86400

func isExposed(s *corev1.ServiceSpec) bool {
	return s.Type == corev1.ServiceTypeNodePort || s.Type == corev1.ServiceTypeLoadBalancer
}

func (c checker) service(s *corev1.ServiceSpec) {
	oneOf(c.at("type"), s.Type, corev1.ServiceTypeClusterIP, corev1.ServiceTypeNodePort, corev1.ServiceTypeLoadBalancer, corev1.ServiceTypeExternalName)
	headless := s.ClusterIP == corev1.ClusterIPNone
	c.at("clusterIP").want(!headless || !isExposed(s), s.ClusterIP, "may not be None for a %s", s.Type)
	if s.ClusterIP != "" && !headless {
		c.at("clusterIP").address(s.ClusterIP)
	}
	if s.Type == corev1.ServiceTypeExternalName {
		c.at("externalName").text(strings.TrimSuffix(s.ExternalName, "."), validation.IsDNS1123Subdomain)
	} else {
		c.at("ports").require(len(s.Ports) > 0 || headless, "")
	}
	names, numbers := map[string]bool{}, map[string]bool{}
	c.at("ports").each(len(s.Ports), func(c checker, i int) {
		p := s.Ports[i]
		c.at("name").require(p.Name != "" || len(s.Ports) == 1, "each of several ports needs one")
		c.at("name").optional(p.Name, validation.IsDNS1123Label)
		unique(c.at("name"), names, p.Name)
		unique(c, numbers, fmt.Sprint(p.Port, "/", p.Protocol))
		c.at("port").port(p.Port)
		c.at("protocol").protocol(p.Protocol)
		c.at("targetPort").namedPort(p.TargetPort)
		c.at("appProtocol").optional(optional.Value(p.AppProtocol), content.IsLabelKey)
	})
	c.at("clusterIPs").each(len(s.ClusterIPs), func(c checker, i int) {
		if s.ClusterIPs[i] != corev1.ClusterIPNone {
			c.address(s.ClusterIPs[i])
		}
	})
	c.at("ipFamilies").each(len(s.IPFamilies), func(c checker, i int) { oneOf(c, s.IPFamilies[i], corev1.IPv4Protocol, corev1.IPv6Protocol) })
	c.at("selector").labels(s.Selector)
	oneOf(c.at("sessionAffinity"), s.SessionAffinity, corev1.ServiceAffinityNone, corev1.ServiceAffinityClientIP)
	if s.SessionAffinity == corev1.ServiceAffinityClientIP {
		timeout := optional.Value(optional.Value(s.SessionAffinityConfig).ClientIP).TimeoutSeconds
		between(c.at("sessionAffinityConfig", "clientIP", "timeoutSeconds"), timeout, 1, longestAffinity)
	}
	oneOf(c.at("externalTrafficPolicy"), s.ExternalTrafficPolicy, "", "Cluster", "Local")
	oneOf(c.at("trafficDistribution"), optional.Value(s.TrafficDistribution), "", "PreferClose", "PreferSameZone", "PreferSameNode")
	c.at("externalIPs").each(len(s.ExternalIPs), func(c checker, i int) { c.address(s.ExternalIPs[i]) })
}

// newService refuses the fields that do not go with a Service's type.
func (c checker) newService(s *corev1.ServiceSpec) {
	const balancersOnly = "it goes only with the type LoadBalancer"
	balanced := s.Type == corev1.ServiceTypeLoadBalancer
	c.at("ports").each(len(s.Ports), func(c checker, i int) {
		c.at("nodePort").forbid(s.Ports[i].NodePort != 0 && !isExposed(s), "it goes only with the types NodePort and LoadBalancer")
	})
	c.at("externalTrafficPolicy").forbid(s.ExternalTrafficPolicy != "" && !isExposed(s) && len(s.ExternalIPs) == 0, "the Service is not open to the outside")
	c.at("loadBalancerClass").forbid(s.LoadBalancerClass != nil && !balanced, balancersOnly)
	c.at("loadBalancerSourceRanges").forbid(len(s.LoadBalancerSourceRanges) > 0 && !balanced, balancersOnly)
	c.at("allocateLoadBalancerNodePorts").forbid(s.AllocateLoadBalancerNodePorts != nil && !balanced, balancersOnly)
	c.at("healthCheckNodePort").forbid(s.HealthCheckNodePort != 0 && !balanced, balancersOnly)
}

func (c checker) endpoints(o *corev1.Endpoints) {
	c.at("subsets").each(len(o.Subsets), func(c checker, i int) {
		s := o.Subsets[i]
		c.require(len(s.Addresses)+len(s.NotReadyAddresses) > 0, "addresses or notReadyAddresses")
		for name, list := range map[string][]corev1.EndpointAddress{"addresses": s.Addresses, "notReadyAddresses": s.NotReadyAddresses} {
			c.at(name).each(len(list), func(c checker, i int) {
				c.at("ip").address(list[i].IP)
				c.at("hostname").optional(list[i].Hostname, validation.IsDNS1123Label)
				c.at("nodeName").optional(optional.Value(list[i].NodeName), validation.IsDNS1123Subdomain)
			})
		}
		c.at("ports").each(len(s.Ports), func(c checker, i int) {
			c.at("name").require(s.Ports[i].Name != "" || len(s.Ports) == 1, "each of several ports needs one")
			c.at("port").port(s.Ports[i].Port)
			c.endpointPort(s.Ports[i].Name, s.Ports[i].Protocol, s.Ports[i].AppProtocol)
		})
	})
}

func (c checker) endpointPort(name string, protocol corev1.Protocol, application *string) {
	c.at("name").optional(name, validation.IsDNS1123Label)
	c.at("protocol").protocol(protocol)
	c.at("appProtocol").optional(optional.Value(application), content.IsLabelKey)
}

func (c checker) endpointSlice(o *discoveryv1.EndpointSlice) {
	oneOf(c.at("addressType"), o.AddressType, discoveryv1.AddressTypeIPv4, discoveryv1.AddressTypeIPv6, discoveryv1.AddressTypeFQDN)
	c.at("endpoints").each(len(o.Endpoints), func(c checker, i int) {
		e := o.Endpoints[i]
		c.at("addresses").require(len(e.Addresses) > 0, "")
		c.at("addresses").each(len(e.Addresses), func(c checker, i int) {
			ip, err := netip.ParseAddr(e.Addresses[i])
			fits := o.AddressType == discoveryv1.AddressTypeFQDN || err == nil && ip.Is4() == (o.AddressType == discoveryv1.AddressTypeIPv4)
			c.want(fits, e.Addresses[i], "must be an %s address", o.AddressType)
		})
		c.at("hostname").optional(optional.Value(e.Hostname), validation.IsDNS1123Label)
		c.at("nodeName").optional(optional.Value(e.NodeName), validation.IsDNS1123Subdomain)
		hints := optional.Value(e.Hints)
		c.at("hints", "forZones").each(len(hints.ForZones), func(c checker, i int) { c.optional(hints.ForZones[i].Name, content.IsLabelValue) })
		c.at("hints", "forNodes").each(len(hints.ForNodes), func(c checker, i int) { c.text(hints.ForNodes[i].Name, validation.IsDNS1123Subdomain) })
	})
	c.at("ports").each(len(o.Ports), func(c checker, i int) {
		c.endpointPort(optional.Value(o.Ports[i].Name), optional.Value(o.Ports[i].Protocol), o.Ports[i].AppProtocol)
	})
}

func (c checker) eachPath(s *networkingv1.IngressSpec, visit func(checker, *networkingv1.HTTPIngressPath)) {
	c.at("rules").each(len(s.Rules), func(c checker, i int) {
		paths := optional.Value(s.Rules[i].HTTP).Paths
		c.at("http", "paths").each(len(paths), func(c checker, i int) { visit(c, &paths[i]) })
	})
}

func isHost(host string) []string {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{"must be a DNS name, not an IP address"}
	}
	if strings.Contains(host, "*") {
		return validation.IsWildcardDNS1123Subdomain(host)
	}
	return validation.IsDNS1123Subdomain(host)
}

func (c checker) ingress(s *networkingv1.IngressSpec) {
	c.require(len(s.Rules) > 0 || s.DefaultBackend != nil, "either `defaultBackend` or `rules` must be specified")
	c.at("ingressClassName").optional(optional.Value(s.IngressClassName), validation.IsDNS1123Subdomain)
	if s.DefaultBackend != nil {
		c.at("defaultBackend").backend(s.DefaultBackend)
	}
	c.at("rules").each(len(s.Rules), func(c checker, i int) {
		c.at("host").optional(s.Rules[i].Host, isHost)
		c.at("http", "paths").require(s.Rules[i].HTTP == nil || len(s.Rules[i].HTTP.Paths) > 0, "")
	})
	c.eachPath(s, func(c checker, p *networkingv1.HTTPIngressPath) {
		kind := optional.Value(p.PathType)
		oneOf(c.at("pathType"), kind, networkingv1.PathTypeExact, networkingv1.PathTypePrefix, networkingv1.PathTypeImplementationSpecific)
		omitted := p.Path == "" && kind == networkingv1.PathTypeImplementationSpecific
		c.at("path").want(strings.HasPrefix(p.Path, "/") || omitted, p.Path, "must be an absolute path")
		c.at("backend").backend(&p.Backend)
	})
	c.at("tls").each(len(s.TLS), func(c checker, i int) {
		t := s.TLS[i]
		c.at("secretName").optional(t.SecretName, validation.IsDNS1123Subdomain)
		c.at("hosts").each(len(t.Hosts), func(c checker, i int) { c.text(strings.TrimPrefix(t.Hosts[i], "*."), validation.IsDNS1123Subdomain) })
	})
}

func (c checker) ingressClass(s *networkingv1.IngressClassSpec) {
	c.add(validation.IsDomainPrefixedPath(c.path.Child("controller"), s.Controller)...)
	if p := s.Parameters; p != nil {
		c = c.at("parameters")
		c.at("apiGroup").optional(optional.Value(p.APIGroup), validation.IsDNS1123Subdomain)
		oneOf(c.at("scope"), optional.Value(p.Scope), "Cluster", "Namespace")
		c.at("namespace").want((p.Namespace != nil) == (optional.Value(p.Scope) == "Namespace"), optional.Value(p.Namespace),
			"it goes with the scope Namespace")
	}
}

func (c checker) backend(b *networkingv1.IngressBackend) {
	c.exactlyOne(*b, "service or resource")
	if s := b.Service; s != nil {
		c.at("service", "name").text(s.Name, validation.IsDNS1123Label)
		port := c.at("service", "port")
		port.require((s.Port.Name == "") != (s.Port.Number == 0), "one of name and number")
		port.at("name").optional(s.Port.Name, validation.IsValidPortName)
		between(port.at("number"), &s.Port.Number, 0, 65535)
	}
}

func (c checker) networkPolicy(s *networkingv1.NetworkPolicySpec) {
	c.at("podSelector").selector(&s.PodSelector)
	c.at("policyTypes").each(len(s.PolicyTypes), func(c checker, i int) {
		oneOf(c, s.PolicyTypes[i], networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress)
	})
	c.at("ingress").each(len(s.Ingress), func(c checker, i int) {
		c.at("ports").policyPorts(s.Ingress[i].Ports)
		c.at("from").peers(s.Ingress[i].From)
	})
	c.at("egress").each(len(s.Egress), func(c checker, i int) {
		c.at("ports").policyPorts(s.Egress[i].Ports)
		c.at("to").peers(s.Egress[i].To)
	})
}

func (c checker) policyPorts(ports []networkingv1.NetworkPolicyPort) {
	c.each(len(ports), func(c checker, i int) {
		p := ports[i]
		c.at("protocol").protocol(optional.Value(p.Protocol))
		if p.Port != nil {
			c.at("port").namedPort(*p.Port)
		}
		c.at("endPort").forbid(p.EndPort != nil && (p.Port == nil || p.Port.Type == intstr.String), "it needs a port that is a number")
		between(c.at("endPort"), p.EndPort, optional.Value(p.Port).IntVal, 65535)
	})
}

func (c checker) peers(peers []networkingv1.NetworkPolicyPeer) {
	c.each(len(peers), func(c checker, i int) {
		p := peers[i]
		c.require((p.IPBlock == nil) != (p.PodSelector == nil && p.NamespaceSelector == nil), "either an ipBlock, or selectors")
		c.at("podSelector").selector(p.PodSelector)
		c.at("namespaceSelector").selector(p.NamespaceSelector)
		if p.IPBlock == nil {
			return
		}
		block, err := netip.ParsePrefix(p.IPBlock.CIDR)
		c.at("ipBlock", "cidr").want(err == nil, p.IPBlock.CIDR, "must be a range such as 10.9.8.0/24")
		c.at("ipBlock", "except").each(len(p.IPBlock.Except), func(c checker, i int) {
			part, err := netip.ParsePrefix(p.IPBlock.Except[i])
			c.want(err == nil && block.Contains(part.Addr()) && part.Bits() > block.Bits(), p.IPBlock.Except[i], "must be a strict subset of `cidr`")
		})
	})
}
