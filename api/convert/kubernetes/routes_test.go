package kubernetes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

// application returns a Deployment and its Service, whose port 8080 has the name http.
func application(name string) string {
	return fmt.Sprintf(
		`{kind: Deployment, metadata: {name: %[1]s}, spec: {template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: main, image: app}]}}}}
---
{kind: Service, metadata: {name: %[1]s}, spec: {selector: {app: %[1]s}, ports: [{name: http, port: 8080, targetPort: 3000}]}}
---
`, name)
}

// ingress returns an Ingress. In its annotations, a key that begins with a slash is nginx's.
func ingress(name, annotations, spec string) string {
	annotations = strings.ReplaceAll(", "+annotations, ", /", ", "+nginxPrefix)[2:]
	return fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {%s}}, spec: {%s}}\n---\n", name, annotations, spec)
}

func backend(service string) string { return "{service: {name: " + service + ", port: {name: http}}}" }

func ruleTo(path, service string) string {
	return fmt.Sprintf("rules: [{host: a.test, http: {paths: [{path: '%s', backend: %s}]}}]", path, backend(service))
}

func httpRoute(name, rules string) string {
	return fmt.Sprintf("{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: %s}, spec: "+
		"{parentRefs: [{name: front}], hostnames: [a.test], rules: [%s]}}\n---\n", name, rules)
}

const (
	tlsSecret = "{kind: Secret, metadata: {name: own}, type: kubernetes.io/tls, stringData: {tls.crt: a, tls.key: hunter2}}\n---\n"
	withTLS   = "tls: [{hosts: [a.test], secretName: own}], "
	toWeb     = "backendRefs: [{name: web, port: 8080}]"
	front     = `{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: front}, spec: {gatewayClassName: any, listeners: [
  {name: a, protocol: HTTP, port: 80}, {name: b, protocol: HTTPS, port: 443, hostname: '*.test', tls: {mode: Terminate, certificateRefs: [{name: own}]}}]}}
---
`
)

// wantRoutes checks that the report or the jobs have each wanted text. If one is refused, there must be no route.
func wantRoutes(t *testing.T, cases [][]string) {
	t.Helper()
	for _, c := range cases {
		got := outcome(t, c[0]+application("web")+application("next"))
		refuses := strings.HasPrefix(c[1], "refused")
		if refuses && strings.Contains(got, "route {") || !refuses && strings.Contains(got, "# refused") || strings.Contains(got, "hunter2") {
			t.Errorf("%s\n%s", c[0], got)
		}
		for _, want := range c[1:] {
			if !strings.Contains(strings.ReplaceAll(strings.Join(strings.Fields(got), " "), " weight = 100", ""), want) {
				t.Errorf("%s\nno %q in:\n%s", c[0], want, got)
			}
		}
	}
}

func TestIngress(t *testing.T) {
	root := ruleTo("/", "web")
	annotated := func(annotations string) string { return ingress("i", annotations, root) }
	rewriting := func(path, target string) string {
		return ingress("i", "/rewrite-target: '"+target+"'", ruleTo(path, "web"))
	}
	wantRoutes(t, [][]string{
		{annotated(""), `a.test/ leads to port 8080 of service "web"`, `port = "3000" virtual_port = 8080 route { host = "a.test" https = "optional" }`},
		{"{apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: i}, spec: {backend: {serviceName: web, servicePort: 8080}}}\n---\n",
			`route { host = "*"`},
		{ingress("i", "", "defaultBackend: "+backend("next")+", "+ruleTo("/x/*", "web")),
			`a.test/x leads to port 8080 of service "web"`, `a.test/ leads to port 8080 of service "next"`},
		{ingress("i", "", withTLS+root) + tlsSecret, `route { host = "a.test" certificate = "secrets/own" }`},
		{ingress("i", "", withTLS+root), `Secret "own" is not in these files`, `route { host = "a.test" }`},
		{ingress("i", "cert-manager.io/cluster-issuer: le, /ssl-redirect: 'true'", withTLS+root) + tlsSecret, `route { host = "a.test" https = "required" }`},
		{ingress("i", "/ssl-redirect: 'false'", withTLS+root) + ingress("j", "", ruleTo("/x", "web")), `host = "a.test" https = "optional" }`, `path = "/x" }`},
		{rewriting("/api(/|$)(.*)", "/$2"), `path = "/api" strip_prefix = true`},
		{rewriting("/api/(.*)", "/v1/$1"), `path = "/api" rewrite = "/v1"`},
		{rewriting("/api", "/"), "the rest of a request's path is kept", "strip_prefix"},
		{rewriting("/", "/"), `route { host = "a.test" https`},
		{rewriting("/api(/|$)(.*)", "/$1"), "refused", "does more"},
		{rewriting("/u/[0-9]+", "/"), "refused", "is a pattern"},
		{annotated("/backend-protocol: GRPC, /proxy-body-size: 2M, /proxy-read-timeout: '90', /affinity: " +
			"cookie, /whitelist-source-range: '::1, 10.0.0.0/8', /force-ssl-redirect: 'true'"),
			`allow = ["::1", "10.0.0.0/8"] max_body_bytes = 2097152 sticky_cookie = "INGRESSCOOKIE" protocol = "h2c" timeout = "1m30s" https = "required"`},
		{annotated("/auth-type: basic, /auth-secret: default/users, /limit-rpm: '6'"),
			`basic_auth { variable = "secrets/users" } rate_limit { requests = 6 per = "1m0s" burst = 30 }`,
			"steppe var put secrets/users users=@FILE", "behind a password"},
		{annotated("/auth-url: 'http://sso.default.svc.cluster.local:4180/auth', /auth-response-headers: 'A, B'"),
			`url = "http://sso:4180/auth" copy_headers = ["A", "B"]`},
		{annotated("/permanent-redirect: 'https://b.test'"), `redirect { to = "https://b.test" drop_path = true status = 301 }`},
		{annotated("/app-root: /app"), "exactly a.test/ redirects to /app", "a.test/ leads to"},
		{annotated("/whitelist-source-range: '::1'") + ingress("j", "/canary: 'true', /canary-weight: '20', /canary-by-header: X-New", ruleTo("/", "next")),
			`weight = 80 allow`, `weight = 20 allow`, `{ "X-New" = "always" } allow`, `{ "X-New" = "never" } allow`},
		{annotated("/configuration-snippet: 'deny all;'"), "refused", "configuration-snippet"},
		{annotated("/server-snippet: 'gzip on;'"), "compress = true", "not to others of its hosts"},
		{annotated(`/configuration-snippet: "# b; c\nmore_set_headers 'X-A: b; c' ; more_clear_headers Server;proxy_set_header X-B c;"`),
			`"x-a" = "b; c"`, `server = ""`, `"x-b" = "c"`},
		{annotated("/configuration-snippet: 'gzip on; deny all;'"), "refused"},
		{annotated("/configuration-snippet: 'gzip on; deny all'"), "refused"},
		{annotated("/configuration-snippet: 'proxy_set_header X-User $remote_user;'"), "refused"},
		{annotated("/configuration-snippet: 'more_set_headers -s 404 A:b;'"), "refused"},
		{annotated("/server-snippet: 'location /x { gzip on; }'"), "refused"},
		{annotated("/auth-tls-verify-client: 'on'"), "refused"},
		{annotated("/auth-url: 'https://$host/oauth2/auth'"), "refused"},
		{annotated("/auth-type: basic, /auth-secret: other/users"), "refused"},
		{annotated("/whitelist-source-range: office"), "refused"},
		{annotated("traefik.ingress.kubernetes.io/router.middlewares: sso@file"), "refused"},
		{annotated("kubernetes.io/ingress.class: nginx-internal"), "refused", "ingressClassName: steppe"},
		// With -force, the broader Ingress would serve /admin without its guard.
		{annotated("") + ingress("j", "/denylist-source-range: '::/0'", ruleTo("/admin", "web")), "refused", "is not served while Ingress j is refused"},
		{ingress("i", "", strings.Replace(root, "name: http", "number: 1", 1)), "refused", "has no port 1"},
		{ingress("i", "", ruleTo("/", "absent")), `no Service "absent"`},
	})
	if got := outcome(t, annotated("")+ingress("j", "", ruleTo("/", "next"))); !strings.Contains(got, "Ingress j: Ingress i has a rule for a.test/ already") {
		t.Error(got)
	}
}

func TestHTTPRoute(t *testing.T) {
	filtered := func(filter, more string) string {
		return httpRoute("r", "{matches: [{path: {value: /old/}}], filters: ["+filter+"], "+more+"}, {"+toWeb+"}")
	}
	wantRoutes(t, [][]string{
		{front + tlsSecret + httpRoute("r", "{"+toWeb+"}"), `route { host = "a.test" https = "optional" certificate = "secrets/own" }`},
		{front + httpRoute("r", "{"+toWeb+"}") + httpRoute("s", "{filters: [{type: RequestRedirect, requestRedirect: {scheme: https}}]}"),
			`route { host = "a.test" https = "required" }`},
		{httpRoute("r", "{matches: [{path: {type: Exact, value: /x}, headers: [{name: V, value: '2'}]}], backendRefs: "+
			"[{name: web, port: 8080, weight: 9}, {name: next, port: 8080}]}"),
			`path = "/x" exact = true match_headers = { v = "2" } weight = 9`, "weight = 1 "},
		{filtered("{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: A, value: b}], remove: [C]}}", toWeb),
			`request_headers = { a = "b" c = "" }`},
		{filtered("{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}", toWeb), `path = "/old" rewrite = "/new"`},
		{filtered("{type: RequestRedirect, requestRedirect: {hostname: b.test, statusCode: 301}}", ""), `redirect { to = "https://b.test/old" status = 301 }`},
		{filtered("{type: RequestRedirect, requestRedirect: {path: {type: ReplaceFullPath, replaceFullPath: /new}}}", ""),
			`redirect { to = "/new" drop_path = true }`},
		{filtered("{type: ExtensionRef, extensionRef: {name: sso}}", toWeb), "refused", "ExtensionRef"},
		{httpRoute("r", "{matches: [{method: GET}], "+toWeb+"}"), "refused", "method"},
		{httpRoute("r", "{backendRefs: [{name: web, namespace: other, port: 8080}]}"), "refused", "its own namespace"},
		{strings.Replace(front, "mode: Terminate", "frontendValidation: {a: b}", 1) + httpRoute("r", "{"+toWeb+"}"),
			"refused", `the Gateway "front" is refused`},
		{"{apiVersion: cert-manager.io/v1, kind: ClusterIssuer}\n---\n", "ingress set -email"},
	})
}

const envoyGuard = "{apiVersion: gateway.envoyproxy.io/v1alpha1, kind: SecurityPolicy, metadata: " +
	"{name: p}, spec: {targetRefs: [{kind: HTTPRoute, name: r}]}}\n---\n"

func TestGuardsInOtherObjects(t *testing.T) {
	route := httpRoute("r", "{"+toWeb+"}")
	wantRoutes(t, [][]string{
		{strings.Replace(route, "name: front", "name: front, namespace: internal", 1), "refused", "may be private"},
		{route + "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: front}, spec: {gatewayClassName: amazon-vpc-lattice}}\n---\n",
			"refused", "may be private"},
		{route + envoyGuard, "refused", "SecurityPolicy p guarded it"},
		{route + strings.Replace(envoyGuard, "HTTPRoute, name: r", "Gateway, name: front", 1), "refused", "SecurityPolicy p guarded it"},
		{ingress("i", "", ruleTo("/", "web")) + "{kind: ConfigMap, metadata: {name: c}, data: {global-auth-url: x}}\n---\n",
			"refused", "ConfigMap c guarded it"},
	})
	c := &changing{}
	for _, text := range []string{route + envoyGuard, application("web")} {
		r, err := Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{}, c)
		if err != nil || len(r.Jobs) > 0 && strings.Contains(string(r.Jobs[0].HCL), "route {") {
			t.Fatal("a later file publishes the route", err)
		}
		c.records = append(c.records, r.Records...)
	}
}

func TestUnservedPathsAreClosed(t *testing.T) {
	const allows = "/whitelist-source-range: '::1'"
	admin := ruleTo("/admin", "next")
	for text, want := range map[string]bool{
		ingress("j", allows, ruleTo("/admin", "nxet")):                                         true,
		ingress("j", allows, strings.Replace(admin, "name: http", "number: 1", 1)):             true,
		ingress("j", "/auth-snippet: x", admin):                                                true,
		ingress("j", "", "ingressClassName: internal, "+admin):                                 true,
		ingress("j", allows, ruleTo("/admin/[0-9]+", "next")):                                  true,
		httpRoute("j", "{matches: [{path: {value: /admin}}]}"):                                 true,
		ingress("j", "", ruleTo("/admin", "nxet")):                                             false,
		ingress("j", allows, strings.Replace(ruleTo("/admin", "nxet"), "a.test", "b.test", 1)): false,
	} {
		got := strings.Join(strings.Fields(outcome(t, text+ingress("i", "", ruleTo("/", "web"))+application("web")+application("next"))), " ")
		if strings.Contains(got, `path = "/admin" closed = `) != want || !strings.Contains(got, "a.test/ leads to") {
			t.Errorf("%s\n%s", text, got)
		}
	}
}

func TestRoutesFileByFile(t *testing.T) {
	for _, text := range []string{
		application("web") + application("next") + tlsSecret + ingress("i", "", withTLS+ruleTo("/", "web")) +
			ingress("j", "/canary: 'true', /canary-weight: '5'", ruleTo("/", "next")),
		application("web") + tlsSecret + front + httpRoute("r", "{matches: [{path: {value: /x}}], "+toWeb+"}"),
	} {
		want := applied(t, text)
		files := strings.SplitAfter(text, "\n---\n")
		for range 2 {
			if got := applied(t, files...); !maps.Equal(got, want) || !strings.Contains(got["web"], "secrets/own") {
				t.Errorf("got %v\nwant %v", got, want)
			}
			slices.Reverse(files)
		}
	}
}

// changing is a cluster that has the variable of a TLS Secret, and prunes one record.
type changing struct {
	memory
	prunes string
}

func (c *changing) Items(_, _ string) map[string]string { return map[string]string{"cert": "a"} }
func (c *changing) Pruned(_, path string) bool          { return path == c.prunes }

func TestIngressComesAndGoes(t *testing.T) {
	c := &changing{}
	apply := func(text string) (before, after string) {
		r, err := Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{}, c)
		if err != nil || len(r.Jobs) != 1 {
			t.Fatal(r, err)
		}
		c.records = append(c.records, r.Records...)
		return string(r.Before[r.Jobs[0]]), string(r.Jobs[0].HCL)
	}
	_, plain := apply(application("web"))
	before, routed := apply(ingress("i", "", withTLS+ruleTo("/", "web")))
	if before != plain || !strings.Contains(routed, "secrets/own") || !strings.Contains(routed, "weight") {
		t.Errorf("%s\nbecame\n%s", before, routed)
	}
	c.prunes = Records + "Ingress/i"
	if before, after := apply("{kind: ConfigMap, metadata: {name: other}}"); before != routed || after != plain {
		t.Errorf("%s\nbecame\n%s", before, after)
	}
}

func TestTimeoutsAndCORS(t *testing.T) {
	root := ruleTo("/", "web")
	wantRoutes(t, [][]string{
		{ingress("i", "/proxy-read-timeout: '90', /proxy-send-timeout: '600'", root), `timeout = "10m0s"`},
		{ingress("i", "", "ingressClassName: traefik, "+root), `timeout = "24h0m0s"`},
		{ingress("i", "/backend-protocol: GRPC", ruleTo("/shop.v1.", "web")), "but not /shop.v1.x"},
		{ingress("i", "/enable-cors: 'true'", root), `cors { origins = ["*"] max_age = "480h0m0s" }`},
		{ingress("i", "/enable-cors: 'true', /cors-allow-origin: 'a.test'", root), "no CORS headers are added", "route {"},
		{httpRoute("r", "{filters: [{type: CORS, cors: {allowOrigins: ['https://b.test'], allowMethods: [PUT], allowCredentials: true}}], "+toWeb+"}"),
			`cors { origins = ["https://b.test"] methods = ["PUT"] headers = ["Accept"] credentials = true }`},
	})
}

func TestStrayLogin(t *testing.T) {
	const login = "steppe.io/login: 'true'"
	guarded := ingress("i", login, ruleTo("/", "web"))
	wantRoutes(t, [][]string{
		{guarded, "behind a login"},
		{strings.Replace(guarded, "annotations", "labels", 1), "refused", "would be open"},
		{strings.Replace(guarded, "steppe", "Steppe", 1), "refused", "would be open"},
		{front + tlsSecret + httpRoute("r, annotations: {"+login+"}", "{"+toWeb+"}"), "refused", "would be open"},
	})
}
