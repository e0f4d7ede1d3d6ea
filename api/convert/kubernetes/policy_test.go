package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/converttest"
)

var networkOn = convert.Options{Network: func() convert.Network { return convert.NetworkOn }}

func labelledPod(namespace, name, labels, ports string) string {
	return fmt.Sprintf("{kind: Pod, metadata: {namespace: %s, name: %s, labels: {%s}}, spec: {containers: [{name: c, image: i, ports: [%s]}]}}\n---\n",
		namespace, name, labels, ports)
}

func networkPolicy(name, spec string) string {
	return fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s}, spec: {%s}}\n---\n", name, spec)
}

var policyPods = labelledPod("default", "db", "role: db, app.kubernetes.io/name: pg", "{name: sql, containerPort: 5432}, {name: stats, containerPort: 9187}") +
	labelledPod("default", "web", "role: web, tier: ''", "{name: stats, containerPort: 9113}") +
	labelledPod("default", "other", "", "") +
	labelledPod("blue", "web", "role: web", "") + labelledPod("blue", "other", "", "") + labelledPod("red", "web", "role: web", "") +
	"{kind: Namespace, metadata: {name: blue, labels: {team: a}}}\n---\n"

func TestWhoReachesWhom(t *testing.T) {
	const db = "podSelector: {matchLabels: {role: db}}, "
	from := func(peers string) string { return db + "ingress: [{from: [" + peers + "]}]" }
	ports := func(ports string) string { return db + "ingress: [{ports: [" + ports + "]}]" }
	expression := func(text string) string { return from("{podSelector: {matchExpressions: [" + text + "]}}") }
	for name, c := range map[string]struct{ specs, want string }{
		"peers and ports in both directions": {
			db + `policyTypes: [Ingress, Egress], egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}], ` +
				`ingress: [{ports: [{port: 5432}], from: [
				{ipBlock: {cidr: 172.20.0.0/16, except: [172.20.9.0/24]}}, {namespaceSelector: {matchLabels: {team: a}}}, ` +
				`{podSelector: {matchLabels: {role: web}}}]}]`,
			`web>db:5432 !web>db:80 !web>db:5432/udp !other>db:5432 blue/other>db:5432 !red/web>db:5432 172.20.1.1>db:5432 !172.20.9.1>db:5432
				db>192.0.2.7:443 !db>192.0.2.7:80 !db>web:443 other>web:80`},
		"both selectors in one peer": {from("{namespaceSelector: {matchLabels: {team: a}}, podSelector: {matchLabels: {role: web}}}"),
			"blue/web>db:1 !blue/other>db:1 !web>db:1 !red/web>db:1"},
		"deny ingress":               {"podSelector: {}, policyTypes: [Ingress]", "!web>db:1 !192.0.2.1>web:1 web>blue/web:1 red/web>blue/web:1"},
		"allow ingress after a deny": {"podSelector: {} | podSelector: {}, ingress: [{}]", "web>db:1 192.0.2.1>db:1/udp"},
		"deny egress":                {"podSelector: {}, policyTypes: [Egress]", "!web>db:1 !web>192.0.2.1:1 blue/web>db:1"},
		"allow egress after a deny":  {"policyTypes: [Egress] | egress: [{}], policyTypes: [Egress]", "web>db:1 web>192.0.2.1:1"},
		"deny both":                  {"podSelector: {}, policyTypes: [Ingress, Egress]", "!blue/web>db:1 !db>blue/web:1 blue/web>red/web:1"},
		"egress implies ingress":     {db + "egress: [{to: [{podSelector: {}}]}]", "!web>db:1 db>web:1 !db>blue/web:1"},
		"an empty egress is none":    {db + "ingress: [], egress: []", "!web>db:1 db>web:1"},
		"rules without their type":   {db + "policyTypes: [Egress], ingress: [{ports: [{port: 1}]}]", "web>db:2"},
		"both ends consent":          {from("{podSelector: {}}") + " | podSelector: {matchLabels: {role: web}}, policyTypes: [Egress]", "!web>db:1 other>db:1"},
		"policies add up":            {ports("{port: 1}") + " | " + ports("{port: 2}"), "web>db:1 web>db:2 !web>db:3"},
		"an empty from is anyone":    {from(""), "192.0.2.1>db:1"},
		"the own namespace":          {from("{podSelector: {}}"), "other>db:1 !blue/web>db:1 !192.0.2.1>db:1"},
		"all namespaces":             {from("{namespaceSelector: {}}"), "other>db:1 red/web>db:1 !192.0.2.1>db:1"},
		"some pods of all":           {from("{namespaceSelector: {}, podSelector: {matchLabels: {role: web}}}"), "web>db:1 red/web>db:1 !blue/other>db:1"},
		"namespaces by name": {
			from("{namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [red, green]}]}}"),
			"red/web>db:1 !blue/web>db:1 !web>db:1"},
		"not in":             {expression("{key: role, operator: NotIn, values: [web]}"), "other>db:1 !web>db:1"},
		"exists":             {expression("{key: tier, operator: Exists}"), "!other>db:1 web>db:1"},
		"does not exist":     {expression("{key: role, operator: DoesNotExist}"), "other>db:1 !web>db:1"},
		"an empty value":     {from("{podSelector: {matchLabels: {tier: ''}}}"), "!other>db:1 web>db:1"},
		"a key with a slash": {"podSelector: {matchLabels: {app.kubernetes.io/name: pg}}", "!web>db:1 db>web:1"},
		"a range of ports":   {ports("{port: 100, endPort: 200}"), "!web>db:99 web>db:100 web>db:200 !web>db:201 !web>db:100/udp"},
		"only a protocol":    {ports("{protocol: UDP}, {protocol: SCTP, port: 9}"), "web>db:65535/udp web>db:9/sctp !web>db:9"},
		"an own named port":  {ports("{port: stats}"), "web>db:9187 !web>db:9113"},
		"a peer's named port": {
			db + "policyTypes: [Egress], egress: [{to: [{podSelector: {matchLabels: {role: web}}}], ports: [{port: stats}]}]", "db>web:9113 !db>web:9187"},
		"a refused port opens nothing": {ports("{port: nowhere}"), "!web>db:5432"},
	} {
		t.Run(name, func(t *testing.T) {
			text := policyPods
			for i, spec := range strings.Split(strings.ReplaceAll(c.specs, "\t", " "), "|") {
				text += networkPolicy(fmt.Sprint("p", i), spec)
			}
			r, err := Convert([]convert.Source{{Name: "f", Data: []byte(text)}}, networkOn)
			if err != nil {
				t.Fatal(err)
			}
			converttest.Check(t, r, c.want)
		})
	}
}

func TestPolicyReport(t *testing.T) {
	in := func(rule string) string { return networkPolicy("p", "ingress: [{"+rule+"}]") + policyPods }
	selecting := func(labels string) string { return networkPolicy("p", "podSelector: {matchLabels: {"+labels+"}}") }
	const routed = `{kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{kind: Ingress, metadata: {name: web}, spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}`
	web := workloadOf("Deployment", "", "", "")
	for _, c := range [][2]string{
		{selecting(""), `mapped f:1: NetworkPolicy p: network policy "p"`},
		{in("ports: [{port: http}]"), `refused f:1: NetworkPolicy p: port: no selected pod in these files has a TCP port named "http": write its number`},
		{in("ports: [{port: sql, protocol: UDP}]"), `has a UDP port named "sql"`},
		{in("ports: [{port: stats}]"), `refused f:1: NetworkPolicy p: port: the selected pods have the numbers [9113 9187]`},
		{in("ports: [{port: sql}]"), `differs f:1: NetworkPolicy p: port: "sql" becomes 5432, also for job "web"`},
		{in("ports: [{port: 0}]"), "error f:1: NetworkPolicy p: port must be from 1"},
		{in("ports: [{port: sql, endPort: 9}]"), "endPort needs a number"},
		{in("form: []"),
			`error f:1: NetworkPolicy p: the policy could allow more than it was meant to; line 1 has the unknown field "form": did you mean "from"?`},
		{in("from: [{podSelector: {matchLabel: {a: b}}}]"), "error f:1: NetworkPolicy p: the policy could allow more"},
		{in("ports: [{prot: 80}]"), "error f:1: NetworkPolicy p: the policy could allow more"},
		{networkPolicy("p", "egres: []"), "error f:1: NetworkPolicy p: the policy could allow more"},
		{"{kind: NetworkPolicy, metadata: {name: p, namspace: shop}, spec: {}}", "error f:1: NetworkPolicy p: the policy could allow more"},
		{in("from: [{}]"), "a peer has either"},
		{in("from: [{podSelector: {}, ipBlock: {cidr: 10.0.0.0/8}}]"), "a peer has either"},
		{in("from: [{ipBlock: {}}]"), "ipBlock needs a cidr"},
		{in("from: [{ipBlock: {cidr: 10.0.0.0/8, except: [192.0.2.0/24]}}]"), "not inside"},
		{in("from: [{ipBlock: {cidr: 10.0.0.0/8}}]"), "also matches instances"},
		{in("from: [{podSelector: {matchExpressions: [{key: a, operator: In}]}}]"), "an expression needs"},
		{in("from: [" + strings.Repeat("{podSelector: {}},", 1025) + "]"), "more than 1024 rules"},
		{selecting(`a: "b,c"`), "cannot be the key or the value"},
		{selecting("statefulset.kubernetes.io/pod-name: db-0"), "refused f:1: NetworkPolicy p: podSelector: no controller adds"},
		{selecting("team: a") + strings.Replace(web, "{name: web}", "{name: web, labels: {team: a}}", 1),
			`it selects job "web", because the labels of the Deployment`},
		{selecting("") + workloadOf("Deployment", "", "hostNetwork: true,", ""), "has hostNetwork"},
		{selecting("") + web + routed, `the ingress always reaches the routes of job "web"`},
		{networkPolicy("p", "policyTypes: [Egress]"), "names always resolve"},
		{networkPolicy("p", "policyTypes: [egress]"), "write one of Ingress, Egress"},
		{"{apiVersion: projectcalico.org/v3, kind: NetworkPolicy, metadata: {name: p}}", "needs its controller"},
	} {
		if got := outcomeWith(t, c[0], networkOn); !strings.Contains(got, c[1]) {
			t.Errorf("%.300s\nwant %q in\n%.1500s", c[0], c[1], got)
		}
	}
	if got := outcome(t, selecting("")); !strings.Contains(got, "# refused") || !strings.Contains(got, "run steppe network enable") {
		t.Errorf("without the network: %s", got)
	}
	if got := outcomeWith(t, read(t, "testdata/pod.yaml"), networkOn); strings.Contains(got, "status.podIP") {
		t.Errorf("with the network: %s", got)
	}
}
