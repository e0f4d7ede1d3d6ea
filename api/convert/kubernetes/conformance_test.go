package kubernetes

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// The tests of this file restate the scenarios of kubernetes-sigs/ingress-controller-conformance. They convert
// manifests, and send requests through the proxy to a server for each replica.

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tableOf converts manifests, starts their replicas, and returns what a node would give its proxy.
func tableOf(t *testing.T, manifests string) *routing.Table {
	r, err := run(manifests)
	check(t, err)
	table := &routing.Table{Services: map[string]*routing.Service{}, KeyPairs: map[string]*routing.KeyPair{}}
	for _, j := range r.Jobs {
		f, err := jobspec.Parse(j.ID+".hcl", j.HCL, jobspec.Options{})
		check(t, err)
		f.Job.Canonicalize()
		g := f.Job.TaskGroups[0]
		table.Services[routing.Key(j.Namespace, g.Services[0].Name)] = startReplicas(t, g.Services[0], g.Count)
		for i, e := range routing.Blocks(f.Job) {
			e.Namespace, e.JobID, e.Number = j.Namespace, j.ID, i
			table.Entries = append(table.Entries, e)
			for _, v := range r.Variables {
				if v.Path == e.Route.Certificate {
					table.KeyPairs[e.Host] = &routing.KeyPair{Chain: []byte(v.Items["tls.crt"]),
						Key: []byte(v.Items["tls.key"]), Source: routing.SourceVariable}
				}
			}
		}
	}
	return table
}

// startReplicas starts servers that answer with their service's name and the request that they got.
func startReplicas(t *testing.T, s *model.Service, count int) *routing.Service {
	replicas := &routing.Service{}
	for i := range count {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Replica", fmt.Sprint(i))
			host, _, _ := strings.Cut(r.Host, ":") // a redirect adds the test's HTTPS port
			fmt.Fprintln(w, s.Name, r.Method, host+r.URL.Path, r.Proto, r.UserAgent())
		}))
		t.Cleanup(server.Close)
		address := netip.MustParseAddrPort(server.Listener.Addr().String())
		replicas.Instances = append(replicas.Instances, routing.Instance{ID: fmt.Sprintf("%d-%s-%s", i, s.Name, s.PortLabel), Address: address, Weight: 1})
	}
	return replicas
}

// serve returns a client whose every connection goes to a proxy for the manifests.
func serve(t *testing.T, manifests string, roots *x509.CertPool) *http.Client {
	p := proxy.New(slog.New(slog.DiscardHandler), io.Discard)
	p.Update(tableOf(t, manifests), nil)
	t.Cleanup(p.Wait)
	listen := func(secure bool) string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(p.Serve(l, secure).Close)
		return l.Addr().String()
	}
	plain, secure := listen(false), listen(true)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasSuffix(address, ":80") {
				return new(net.Dialer).DialContext(ctx, network, plain)
			}
			return new(net.Dialer).DialContext(ctx, network, secure)
		}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func send(t *testing.T, client *http.Client, method, url string) (*http.Response, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	check(t, err)
	response, err := client.Do(request)
	check(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)
	return response, strings.TrimSpace(string(body))
}

// selfSigned returns a TLS Secret for a host, and a pool that trusts it.
func selfSigned(t *testing.T, host string) (string, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	check(t, err)
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	chain, roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), x509.NewCertPool()
	roots.AppendCertsFromPEM(chain)
	const secret = "{kind: Secret, metadata: {name: own}, stringData: {tls.crt: %q, tls.key: %q}}\n---\n"
	return fmt.Sprintf(secret, chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), roots
}

// rulesOf returns the rules of an Ingress for lines of a host, a path type, a path and a Service, and those Services.
func rulesOf(lines ...string) (rules, services string) {
	for _, line := range lines {
		f := strings.Fields(line)
		rules += fmt.Sprintf("{host: '%s', http: {paths: [{pathType: %s, path: %s, backend: {service: {name: %s, port: {number: 8080}}}}]}}, ",
			f[0], f[1], f[2], f[3])
		if !strings.Contains(services, application(f[3])) {
			services += application(f[3])
		}
	}
	return "rules: [" + rules + "]", services
}

func TestConformance(t *testing.T) {
	secret, roots := selfSigned(t, "named.b.test")
	paths, pathServices := rulesOf("exact Exact /foo one", "prefix Prefix /foo two", "prefix Prefix /aaa/bbb three", "prefix Prefix /aaa four",
		"mixed Prefix /foo two", "mixed Exact /foo one", "slash Prefix /aaa/bbb/ five", "slash Exact /foo/ six")
	hosts, hostServices := rulesOf("*.a.test Prefix / wild", "named.b.test Prefix / named")
	hosts = strings.Replace(hosts, "name: named, port: {number: 8080}", "name: named, port: {name: http}", 1)
	for name, c := range map[string]struct {
		manifests string
		// Each request is a method, a URL, and the Service that answers or 404.
		requests []string
	}{
		"path rules": {ingress("i", "", paths) + pathServices, []string{
			"GET exact/foo one", "GET exact/foo/ 404", "GET exact/FOO 404", "GET exact/bar 404",
			"GET prefix/foo two", "GET prefix/foo/ two", "GET prefix/FOO 404",
			"GET prefix/aaa/bbb three", "GET prefix/aaa/bbb/ccc three", "GET prefix/aaa/ccc four", "GET prefix/aaaccc 404",
			"GET mixed/foo one", "GET mixed/foo/ two",
			"GET slash/aaa/bbb five", "GET slash/aaa/bbb/ five", "GET slash/foo 404",
		}},
		// Like the suite's client, this one follows the redirect from HTTP to HTTPS.
		"host rules": {ingress("i", "", "tls: [{hosts: [named.b.test], secretName: own}], "+hosts) + hostServices + secret, []string{
			"GET https://named.b.test/ named", "GET named.b.test/ named", "GET other.b.test/ 404",
			"GET one.a.test/ wild", "GET two.one.a.test/ 404", "GET a.test/ 404",
		}},
		"default backend": {ingress("i", "", "defaultBackend: "+backend("web")) + application("web"), []string{
			"GET mine/ web", "GET mine/below web", "POST some/ web", "PUT 192.0.2.1/thing web", "DELETE some/thing web", "PATCH mine/thing web",
		}},
		"class": {ingress("i", "", "ingressClassName: unheard-of, "+ruleTo("/", "web")) + application("web"), []string{"GET a.test/ 404"}},
	} {
		t.Run(name, func(t *testing.T) {
			client := serve(t, c.manifests, roots)
			for _, request := range c.requests {
				f := strings.Fields(request)
				place, secure := strings.CutPrefix(f[1], "https://")
				if !secure {
					f[1] = "http://" + place
				}
				response, body := send(t, client, f[0], f[1])
				want := fmt.Sprint(f[2], " ", f[0], " ", place, " HTTP/1.1 Go-http-client/1.1")
				served := response.StatusCode == http.StatusOK && body == want
				if !served && fmt.Sprint(response.StatusCode) != f[2] {
					t.Errorf("%s: %s: %s", request, response.Status, body)
				}
				for _, header := range []string{"Content-Length", "Content-Type", "Date"} {
					if response.Header.Get(header) == "" {
						t.Errorf("%s: the response has no %s", request, header)
					}
				}
			}
		})
	}
}

func TestConformanceOfBalancing(t *testing.T) {
	scaled := strings.Replace(application("web"), "spec: {template", "spec: {replicas: 10, template", 1)
	client := serve(t, ingress("i", "", "defaultBackend: "+backend("web"))+scaled, nil)
	reached := map[string]bool{}
	for range 100 {
		response, body := send(t, client, http.MethodGet, "http://any/")
		if response.StatusCode != http.StatusOK {
			t.Fatal(response.Status, body)
		}
		reached[response.Header.Get("Replica")] = true
	}
	if len(reached) != 10 {
		t.Errorf("the requests reached only the replicas %v", keys(reached))
	}
}

// The suite has no scenario for these, but what they do depends on the converter and the proxy together.
func TestRewritesAndRedirectsArrive(t *testing.T) {
	const moves = "{matches: [{path: {value: /old}}], filters: [{type: RequestRedirect, requestRedirect: " +
		"{path: {type: ReplacePrefixMatch, replacePrefixMatch: /v1}}}]}"
	client := serve(t, application("web")+httpRoute("r", moves)+ingress("i", "/rewrite-target: /$2", ruleTo("/api(/|$)(.*)", "web"))+
		ingress("j", "/rewrite-target: /one/$1, /upstream-vhost: inner", ruleTo("/v1/(.*)", "web")), nil)
	for path, want := range map[string]string{"/api": "a.test/", "/api/x/": "a.test/x/", "/v1/x": "inner/one/x", "/old/x": "inner/one/x"} {
		if _, body := send(t, client, http.MethodGet, "http://a.test"+path); !strings.HasPrefix(body, "web GET "+want+" ") {
			t.Errorf("%s: %s", path, body)
		}
	}
}
