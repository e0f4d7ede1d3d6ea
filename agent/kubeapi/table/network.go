package table

//lint:file-ignore SA1019 Clients still read Endpoints.

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

func addNetwork(all map[string]layout) {
	all["Service"] = columns("Name|Type|Cluster-IP|External-IP|Port(s)|Age|+Selector", serviceCells)
	all["Endpoints"] = columns("Name|Endpoints|Age", endpointsCells)
	all["EndpointSlice"] = columns("Name|AddressType|Ports|Endpoints|Age", func(s *discoveryv1.EndpointSlice, _ time.Time) []any {
		ports := seq.Map(s.Ports, func(p discoveryv1.EndpointPort) string { return fmt.Sprint(optional.Value(p.Port)) })
		addresses := seq.Map(s.Endpoints, func(e discoveryv1.Endpoint) string { return strings.Join(e.Addresses, ",") })
		return []any{string(s.AddressType), cmp.Or(few(ports), unset), cmp.Or(few(addresses), unset)}
	})
	all["Ingress"] = columns("Name|Class|Hosts|Address|Ports|Age", ingressCells)
	all["IngressClass"] = columns("Name|Controller|Parameters|Age", func(c *networkingv1.IngressClass, _ time.Time) []any {
		if p := c.Spec.Parameters; p != nil {
			return []any{c.Spec.Controller, p.Kind + "/" + p.Name}
		}
		return []any{c.Spec.Controller, none}
	})
	all["NetworkPolicy"] = columns("Name|Pod-Selector|Age", func(p *networkingv1.NetworkPolicy, _ time.Time) []any {
		return []any{metav1.FormatLabelSelector(&p.Spec.PodSelector)}
	})
}

// gatewayColumns returns the printer columns of a kind of the Gateway API, or nil.
func gatewayColumns(kind string) []kinds.Column {
	age := kinds.Column{Name: "Age", Type: "date", JSONPath: ".metadata.creationTimestamp"}
	switch kind {
	case "HTTPRoute":
		return []kinds.Column{{Name: "Hostnames", Type: "string", JSONPath: ".spec.hostnames"}, age}
	case "Gateway":
		return []kinds.Column{
			{Name: "Class", Type: "string", JSONPath: ".spec.gatewayClassName"},
			{Name: "Address", Type: "string", JSONPath: ".status.addresses[*].value"},
			{Name: "Programmed", Type: "string", JSONPath: `.status.conditions[?(@.type=="Programmed")].status`},
			age,
		}
	}
	return nil
}

// few joins the first few strings, and appends the number of those left out.
func few(texts []string) string {
	const shown = 3
	if len(texts) <= shown {
		return strings.Join(texts, ",")
	}
	return fmt.Sprintf("%s + %d more...", strings.Join(texts[:shown], ","), len(texts)-shown)
}

func serviceCells(s *corev1.Service, _ time.Time) []any {
	addresses := seq.Map(s.Status.LoadBalancer.Ingress, func(in corev1.LoadBalancerIngress) string { return in.IP })
	external := cmp.Or(few(slices.Concat(addresses, s.Spec.ExternalIPs)), s.Spec.ExternalName, none)
	if s.Spec.Type == corev1.ServiceTypeLoadBalancer && external == none {
		external = "<pending>"
	}
	ports := seq.Map(s.Spec.Ports, func(p corev1.ServicePort) string {
		if p.NodePort > 0 {
			return fmt.Sprintf("%d:%d/%s", p.Port, p.NodePort, p.Protocol)
		}
		return fmt.Sprintf("%d/%s", p.Port, p.Protocol)
	})
	return []any{string(s.Spec.Type), cmp.Or(s.Spec.ClusterIP, none), external, list(ports), labels.FormatLabels(s.Spec.Selector)}
}

func endpointsCells(e *corev1.Endpoints, _ time.Time) []any {
	var all []string
	for _, s := range e.Subsets {
		for _, a := range s.Addresses {
			if len(s.Ports) == 0 {
				all = append(all, a.IP)
			}
			for _, p := range s.Ports {
				all = append(all, net.JoinHostPort(a.IP, fmt.Sprint(p.Port)))
			}
		}
	}
	return []any{cmp.Or(few(all), none)}
}

func ingressCells(in *networkingv1.Ingress, _ time.Time) []any {
	var hosts []string
	for _, rule := range in.Spec.Rules {
		if rule.Host != "" {
			hosts = append(hosts, rule.Host)
		}
	}
	ports := "80"
	if len(in.Spec.TLS) > 0 {
		ports = "80, 443"
	}
	addresses := seq.Map(in.Status.LoadBalancer.Ingress, func(in networkingv1.IngressLoadBalancerIngress) string { return in.IP })
	return []any{cmp.Or(optional.Value(in.Spec.IngressClassName), none), cmp.Or(few(hosts), "*"), few(addresses), ports}
}
