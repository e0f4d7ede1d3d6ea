package agent

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/routing"
)

func TestPrivateLoadBalancerStaysClosed(t *testing.T) {
	f := startFront(t)
	const aws = `"service.beta.kubernetes.io/aws-load-balancer-`
	for _, c := range []struct {
		annotations, spec string
		open              bool
	}{
		{"", "", true},
		{"", `"loadBalancerClass":"tailscale",`, false},
		{aws + `scheme":"internal"`, "", false},
		{aws + `type":"external"`, "", false},
		{aws + `type":"external",` + aws + `scheme":"internet-facing"`, "", true},
		{aws + `type":"external",` + aws + `internal":"false"`, "", true},
		{`"service.beta.kubernetes.io/azure-allowed-ip-ranges":"192.0.2.0/24"`, "", false},
		{`"metallb.io/address-pool":"internal-pool"`, "", false},
		{`"lb.stackit.cloud/internal-lb":"true"`, "", false},
		{`"networking.gke.io/load-balancer-type":"Internal"`, "", false},
		{`"service.beta.kubernetes.io/azure-load-balancer-internal":"true"`, "", false},
		{`"service.beta.kubernetes.io/azure-load-balancer-internal":"false"`, "", true},
		{`"load-balancer.hetzner.cloud/use-private-ip":"true"`, "", true},
		{aws + `scheme":"internal","steppe.io/public":"true"`, "", true},
	} {
		made := f.do(201, "POST "+inDefault+"services", kubeObject("v1", "Service", `"name":"db","annotations":{`+c.annotations+`}`,
			`,"spec":{`+c.spec+`"type":"LoadBalancer","selector":{"app":"db"},"ports":[{"port":5432}]}`))
		ports := f.srv.store.Snapshot().KubeService("default", "db").NodePorts()
		if len(ports) > 0 != c.open || strings.Contains(made.warnings, "open no port") == c.open {
			t.Errorf("%s%s: node ports %v, warnings %s", c.annotations, c.spec, ports, made.warnings)
		}
		f.do(200, "DELETE "+inDefault+"services/db", "")
	}
}

func TestSourceRangesReachTheRegistrations(t *testing.T) {
	f := startFront(t)
	service := func(ranges string) string {
		return kubeObject("v1", "Service", `"name":"s"`, `,"spec":{"type":"LoadBalancer","loadBalancerSourceRanges":[`+ranges+`],"ports":[{"port":80}]}`)
	}
	f.do(403, "POST "+inDefault+"services", service(`"192.0.2.1"`))
	f.do(201, "POST "+inDefault+"services", service(`"192.0.2.7/24","2001:db8::/32"`))
	f.do(201, "POST "+inDefault+"endpoints", endpointsAt("198.51.100.1"))
	all := slices.Collect(f.srv.store.Snapshot().Registrations("default", "s"))
	if len(all) != 1 || strings.Join(all[0].Tags, " ") != "steppe-from_192-0-2-0_24 steppe-from_none steppe-protocol_tcp" {
		t.Errorf("got %+v", all)
	}
}

func TestKubeLocalTrafficPolicyReachesTheRegistrations(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+inDefault+"services", kubeObject("v1", "Service", `"name":"web"`,
		`,"spec":{"type":"NodePort","externalTrafficPolicy":"Local","ports":[{"port":80}]}`))
	local := func() bool {
		return slices.Contains(f.srv.store.Snapshot().KubeService("default", "web").Sources, "steppe-local")
	}
	before := local()
	f.do(200, "MERGE "+inDefault+"services/web", `{"spec":{"externalTrafficPolicy":"Cluster"}}`)
	if !before || local() {
		t.Errorf("the tag is there with Local: %t, and with Cluster: %t", before, local())
	}
}

func TestIngressOfAnInstalledControllerIsLeftToIt(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST "+inDefault+"services", webService)
	ingress := func(name string) string {
		return strings.Replace(webIngress(name), `"spec":{`, `"spec":{"ingressClassName":"traefik",`, 1)
	}
	served := func(want string) {
		t.Helper()
		var hosts []string
		for _, e := range routing.Blocks(f.job("web")) {
			hosts = append(hosts, e.Host)
		}
		if got := strings.Join(hosts, " "); got != want {
			t.Errorf("Steppe serves %q, want %q", got, want)
		}
	}
	f.do(201, postIngress, ingress("early"))
	class := kubeObject("networking.k8s.io/v1", "IngressClass", `"name":"traefik"`, `,"spec":{"controller":"traefik.io/ingress-controller"}`)
	f.mentions(f.do(201, "POST /apis/networking.k8s.io/v1/ingressclasses", class).warnings, "ingress early steppe.io/public=false")
	f.mentions(f.do(201, postIngress, ingress("late")).warnings, "does not serve it")
	served("early.test")
	annotate := func(name, value string) {
		f.do(200, strings.Replace(postIngress, "POST", "MERGE", 1)+"/"+name, `{"metadata":{"annotations":{"steppe.io/public":"`+value+`"}}}`)
	}
	annotate("early", "false")
	served("")
	f.do(200, "DELETE /apis/networking.k8s.io/v1/ingressclasses/traefik", "")
	f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{"minReadySeconds":3}}`)
	f.do(200, strings.Replace(postIngress, "POST", "MERGE", 1)+"/late", `{"metadata":{"labels":{"a":"b"}}}`)
	served("")
	annotate("late", "true")
	served("late.test")

	t.Log("an Ingress of an unknown class waits for its controller")
	f.mentions(f.do(201, postIngress, strings.Replace(ingress("private"), "traefik", "internal", 1)).warnings, "does not serve it")
	f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{"minReadySeconds":4}}`)
	served("late.test")
	annotate("private", "true")
	served("late.test private.test")
}

func TestStatefulSetKeepsItsClaims(t *testing.T) {
	f := startFront(t)
	const sets = "/apis/apps/v1/namespaces/default/statefulsets"
	claims := func(name string) string {
		return `"volumeClaimTemplates":[{"metadata":{"name":"` + name + `"},
			"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}]`
	}
	set := strings.NewReplacer("Deployment", "StatefulSet", `"replicas":2`, `"serviceName":"db",`+claims("data")).Replace(deployment("db", "", ""))
	f.do(200, "PUT "+sets+"/db", f.do(201, "POST "+sets, set).text())
	f.do(200, "APPLY "+sets+"/db?fieldManager=test&force=true", set)
	for _, change := range []string{claims("other"), `"volumeClaimTemplates":null`, `"serviceName":"x"`, `"podManagementPolicy":"Parallel"`} {
		f.mentions(f.do(422, "MERGE "+sets+"/db", `{"spec":{`+change+`}}`).at("message"), "updates to statefulset spec")
	}
	lacking := f.do(403, "MERGE "+sets+"/db", `{"spec":{"template":{"spec":{"schedulingGates":[{"name":"example.test/queue"}]}}}}`)
	f.mentions(lacking.at("message"), "schedulingGates")
}
