package faults

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const gatewayPath = "/apis/gateway.networking.k8s.io/v1/namespaces/NS/"

// TestKubernetesClasses checks which Ingresses, LoadBalancers and Gateways Steppe serves. No pod runs.
func TestKubernetesClasses(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	a := s.Agent("n1", bothRoles)
	a.Start()
	s.Await("the agent is ready", Patience, func() error { return a.Nodes(1) })
	s.Await("the feature level", Patience, func() error { _, err := a.CLI("operator", "feature", "activate"); return err })
	u := tenant{Agent: a}.in("shop")
	u.do(201, "POST "+deploymentsPath, fmt.Sprintf(idleDeployment, "web", "64Mi"))
	u.do(201, "POST /api/v1/namespaces/NS/services", `{"metadata":{"name":"web"},"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`)
	u.followsTheSetting()
	u.takesGatewayDefinitions()
}

// awaitRoute waits until a host has a route that belongs to owner, or none if that is empty.
func (u tenant) awaitRoute(host, owner string) {
	u.site.t.Helper()
	u.site.Await("the route of "+host, Patience, func() error {
		out, err := u.CLI("route", "list", "-namespace", u.namespace)
		_, row, found := strings.Cut(out, host)
		if row, _, _ = strings.Cut(row, "\n"); err != nil || found != (owner != "") || !strings.HasPrefix(strings.TrimLeft(row, ":0123456789/ "), owner) {
			return fmt.Errorf("want %q: %v\n%s", owner, err, out)
		}
		return nil
	})
}

func (u tenant) followsTheSetting() {
	const balancer = "GET /api/v1/namespaces/NS/services/db"
	u.do(201, "POST /apis/networking.k8s.io/v1/ingressclasses", `{"metadata":{"name":"office"},"spec":{"controller":"example.com/proxy"}}`)
	u.do(201, "POST /apis/networking.k8s.io/v1/namespaces/NS/ingresses", `{"metadata":{"name":"i"},"spec":{"ingressClassName":"office",
		"rules":[{"host":"i.test"}],"defaultBackend":{"service":{"name":"web","port":{"number":80}}}}}`)
	u.do(201, "POST /api/v1/namespaces/NS/services",
		`{"metadata":{"name":"db"},"spec":{"type":"LoadBalancer","loadBalancerClass":"office","selector":{"app":"db"},"ports":[{"port":5432}]}}`)
	u.awaitRoute("i.test", "")
	u.says(200, balancer, "", `"loadBalancer":{}`)

	must(u.CLI("ingress", "set", "-classes", "office"))
	u.awaitRoute("i.test", "web")
	u.says(200, balancer, "", `"loadBalancer":{"ingress"`)

	u.do(200, "DELETE /apis/networking.k8s.io/v1/ingressclasses/office", "")
	must(u.CLI("ingress", "set", "-classes", ""))
	u.awaitRoute("i.test", "")
	u.says(200, balancer, "", `"loadBalancer":{}`)
}

func (u tenant) takesGatewayDefinitions() {
	const (
		gateway = `{"metadata":{"name":"%s"},"spec":{"gatewayClassName":"%[1]s","listeners":[{"name":"h","port":80,"protocol":"HTTP"}]}}`
		route   = `{"metadata":{"name":"%s"},"spec":{"parentRefs":[{"name":%q}],"hostnames":["%[1]s.test"],
			"rules":[{"backendRefs":[{"name":"web","port":80}]}]}}`
		definition = `{"metadata":{"name":"%s.gateway.networking.k8s.io","annotations":{"api-approved.kubernetes.io":"unapproved"}},
			"spec":{"group":"gateway.networking.k8s.io","scope":"Namespaced","names":{"plural":"%[1]s","kind":%q},"versions":[{"name":"v1","served":true,
			"storage":true,"subresources":{"status":{}},"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}}`
	)
	u.do(201, "POST "+gatewayPath+"gateways", fmt.Sprintf(gateway, "envoy"))
	u.do(201, "POST "+gatewayPath+"httproutes", fmt.Sprintf(route, "older", "envoy"))
	u.do(201, "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(definition, "gateways", "Gateway"))
	u.do(201, "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(definition, "httproutes", "HTTPRoute"))
	u.do(201, "POST "+gatewayPath+"httproutes", fmt.Sprintf(route, "foreign", "envoy"))
	u.do(200, "MERGE "+gatewayPath+"httproutes/older", `{"metadata":{"labels":{"a":"b"}}}`)
	u.do(200, "MERGE /api/v1/namespaces/NS/services/web", `{"metadata":{"labels":{"a":"b"}}}`) // converts the namespace again
	u.do(201, "POST "+gatewayPath+"gateways", fmt.Sprintf(gateway, "steppe"))
	u.do(201, "POST "+gatewayPath+"httproutes", fmt.Sprintf(route, "own", "steppe"))
	u.awaitRoute("own.test", "HTTPRoute own")
	u.awaitRoute("older.test", "web")
	u.awaitRoute("foreign.test", "")

	u.do(200, "MERGE "+gatewayPath+"httproutes/older", `{"spec":{"parentRefs":[{"name":"steppe"}]}}`)
	u.awaitRoute("older.test", "HTTPRoute older")
	u.do(200, "DELETE "+gatewayPath+"httproutes/older", "")
	u.awaitRoute("older.test", "")
}
