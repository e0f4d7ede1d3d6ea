package e2e

// These tests have programs of others read the API.

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestGeneratedClient(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	program := filepath.Join(t.TempDir(), "generated")
	tier.Run(t, "go", "-C", "compat/generated", "generate")
	tier.Run(t, "go", "-C", "compat/generated", "build", "-o", program)
	if out, err := exec.Command(program, devAgent(t).addr()).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// scraped starts a service with metrics in each of four namespaces. It returns a token for three, and the address of the targets.
func scraped(t *testing.T) (a *agent, token, targets string) {
	a = devAgent(t)
	d := newDescribed(t, a.addr())
	var made struct{ SecretID string }
	succeed(0, json.Unmarshal(succeed(d.call("PUT /v1/acl/bootstrap?enable=true", "")), &made))
	d.client = succeed(api.New(api.Config{Address: a.addr(), Token: made.SecretID}))
	for _, namespace := range []string{"team-a", "team-b", "team-c", "hidden"} {
		exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "orders_total 7") }))
		t.Cleanup(exporter.Close)
		service := fmt.Sprintf(`{"Name":"web","Provider":"nomad","Address":"127.0.0.1","PortLabel":%q,"Tags":["metrics"],"Meta":{"a.b":"c"}}`,
			succeed(url.Parse(exporter.URL)).Port())
		succeed(d.call("PUT /v1/namespace", `{"Name":"`+namespace+`"}`))
		succeed(d.call("PUT /v1/jobs", `{"Job":{"ID":"web","Namespace":"`+namespace+`","TaskGroups":[{"Name":"g","Count":1,"Services":[`+service+`,
			{"Name":"other","Provider":"nomad","Address":"127.0.0.1","PortLabel":"9"}],
			"Tasks":[{"Name":"t","Driver":"raw_exec","Config":{"command":"/bin/sleep","args":["600"]}}]}]}}`))
	}
	succeed(d.call("PUT /v1/acl/policy/{id}", `{"Rules":"namespace \"team-*\" { capabilities = [\"read-job\"] }"}`))
	succeed(0, json.Unmarshal(succeed(d.call("PUT /v1/acl/token", `{"Type":"client","Policies":["web"]}`)), &made))
	succeed(0, a.await("all instances", func() bool { return len(d.send("GET", "/v1/services/prometheus", "").rows()) == 8 }))
	return a, made.SecretID, a.addr() + "/v1/services/prometheus?tag=metrics"
}

func TestTargetsForPrometheus(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	_, token, targets := scraped(t)
	r := succeed(http.NewRequestWithContext(t.Context(), http.MethodGet, targets, nil))
	r.Header.Set("Authorization", "Bearer "+token)
	resp := succeed(http.DefaultClient.Do(r))
	defer resp.Body.Close()
	var groups []struct{ Labels map[string]string }
	succeed(0, json.NewDecoder(resp.Body).Decode(&groups))
	var got []string
	for _, g := range groups {
		got = append(got, g.Labels["namespace"]+"/"+g.Labels["service"]+" "+g.Labels["__meta_steppe_meta_a_b"])
	}
	if want := []string{"team-a/web c", "team-b/web c", "team-c/web c"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPrometheusScrapesThreeNamespaces(t *testing.T) {
	tier.Accept(t)
	t.Parallel()
	dir := t.TempDir()
	tier.Run(t, "env", "-C", dir, "sh", "-c", "apt-get download -q prometheus && dpkg-deb -x prometheus*.deb .") // installed, it would start
	a, token, targets := scraped(t)
	const config = "scrape_configs: [{job_name: steppe, scrape_interval: 1s, http_sd_configs: [{url: %q, authorization: {type: Bearer, credentials: %q}}]}]"
	succeed(0, os.WriteFile(dir+"/config.yaml", fmt.Appendf(nil, config, targets, token), 0o600))
	address := fmt.Sprint("127.0.0.1:", succeed(freePorts())[0])
	prometheus := exec.CommandContext(t.Context(), dir+"/usr/bin/prometheus",
		"--config.file="+dir+"/config.yaml", "--storage.tsdb.path="+dir+"/data", "--web.listen-address="+address)
	succeed(0, prometheus.Start())
	t.Cleanup(func() { _ = prometheus.Wait() }) // the context has killed it
	succeed(0, a.await("the metrics of three namespaces", func() bool {
		resp, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(`sum(orders_total{namespace=~"team-.",service="web"})`))
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		return strings.Contains(string(succeed(io.ReadAll(resp.Body))), `"21"`)
	}))
}
