package faults

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/jobspec"
)

// tenant sends requests to one agent.
type tenant struct {
	*Agent
	namespace, token string
}

// open sends a request such as "GET /path", in which NS stands for the namespace. JSON, MERGE and APPLY are patches.
func (u tenant) open(request, body string) (*http.Response, error) {
	method, path, _ := strings.Cut(strings.Replace(request, "NS", u.namespace, 1), " ")
	patch := map[string]string{"JSON": "json-patch+json", "MERGE": "merge-patch+json", "APPLY": "apply-patch+yaml"}[method]
	if patch != "" {
		method = http.MethodPatch
	}
	r := must(http.NewRequestWithContext(u.site.t.Context(), method, u.URL()+path, strings.NewReader(body)))
	r.Header.Set("Content-Type", "application/"+cmp.Or(patch, "json"))
	r.Header.Set("X-Nomad-Token", u.token)
	return (&http.Transport{DialContext: u.site.dial, DisableKeepAlives: true}).RoundTrip(r)
}

// send returns the status and the beginning of the answer, or 0 and an error's text.
func (u tenant) send(request, body string) (status int, text string) {
	resp, err := u.open(request, body)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(answer[:min(len(answer), 4000)])
}

func (u tenant) try(want int, request, body string) error {
	if status, text := u.send(request, body); status != want {
		return fmt.Errorf("%s: status %d, want %d: %.500s", request, status, want, text)
	}
	return nil
}

func (u tenant) do(want int, request, body string) {
	u.site.t.Helper()
	if err := u.try(want, request, body); err != nil {
		u.site.t.Fatal(err)
	}
}

func (u tenant) read(request, body string, into any) {
	u.site.t.Helper()
	if status, text := u.send(request, body); json.Unmarshal([]byte(text), into) != nil {
		u.site.t.Fatalf("%s: status %d, want JSON: %s", request, status, text)
	}
}

// in makes a namespace, once the cluster's feature level lets it.
func (u tenant) in(namespace string) tenant {
	u.namespace = namespace
	u.site.Await("a namespace is made", Patience, func() error { return u.try(201, "POST /api/v1/namespaces", `{"metadata":{"name":"`+namespace+`"}}`) })
	return u
}

func (u tenant) runJob(file string) {
	u.site.t.Helper()
	job := must(jobspec.Parse("job.hcl", []byte(file), jobspec.Options{})).Job
	job.Namespace = u.namespace
	job.Canonicalize()
	u.do(200, "PUT /v1/jobs?namespace=NS", string(must(json.Marshal(map[string]any{"Job": job}))))
}

// newVolume returns the request that imports an archive into a new volume.
func (u tenant) newVolume() string {
	var made struct{ Volume struct{ ID string } }
	u.read("PUT /v1/volume/host/create?namespace=NS", `{"Volume":{"Name":"`+u.namespace+`","PluginID":"mkdir"}}`, &made)
	request := "PUT /v1/volume/host/" + made.Volume.ID + "/archive?namespace=NS"
	u.site.Await("the volume is ready", Patience, func() error { return u.try(200, request, string(must(tarOf(map[string][]byte{"f": nil})))) })
	return request
}

// numbered joins n items, in which # stands for a short name of each.
func numbered(n int, item string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", strconv.FormatInt(int64(36*36*36+i), 36))
	}
	return strings.Join(items, ",")
}

const (
	configMapsPath = "/api/v1/namespaces/NS/configmaps"
	dryDeployment  = "POST /apis/apps/v1/namespaces/NS/deployments?dryRun=All"
)

func manyKeys(n int, value string) string {
	return `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"keys"},"data":{` + numbered(n, `"#":"`+value+`"`) + `}}`
}

func megabyte(i int) string {
	return fmt.Sprintf(`{"metadata":{"name":"large%d"},"data":{"a":"%s"}}`, i, strings.Repeat("x", 1_000_000))
}

// manyMounts is a Deployment whose containers all mount the ConfigMap of manyKeys.
func manyMounts(containers int) string {
	return `{"metadata":{"name":"mounts"},"spec":{"selector":{"matchLabels":{"a":"b"}},"template":{"metadata":{"labels":{"a":"b"}},"spec":{
		"volumes":[{"name":"v","configMap":{"name":"keys"}}],
		"containers":[` + numbered(containers, `{"name":"c#","image":"i","volumeMounts":[{"name":"v","mountPath":"/v"}]}`) + `]}}}}`
}

func (u tenant) storeMegabytes(n int) {
	for i := range n {
		u.do(201, "POST "+configMapsPath, megabyte(i))
	}
}
