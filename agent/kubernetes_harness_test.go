package agent

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

const (
	inDefault       = "/api/v1/namespaces/default/"
	deploymentsPath = "/apis/apps/v1/namespaces/default/deployments"
	definitions     = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	widgets         = "/apis/example.com/v1/namespaces/default/widgets"

	widgetDefinition = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"widgets.example.com"},
		"spec":{"group":"example.com","scope":"Namespaced","names":{"kind":"Widget","plural":"widgets"},"versions":[{"name":"v1","served":true,"storage":true,
		"subresources":{"status":{}},"schema":{"openAPIV3Schema":{"type":"object","properties":{
		"spec":{"type":"object","properties":{"size":{"type":"integer","minimum":0}}},"status":{"type":"object",` +
		`"properties":{"seen":{"type":"integer"}}}}}}}]}}`
)

// front calls the Kubernetes API of a server without nodes.
type front struct {
	*guarded
	secret string
}

// reply is the JSON of an answer.
type reply struct {
	body     any
	warnings string
}

func startFront(t *testing.T) front {
	t.Parallel()
	f := front{startGuarded(t, "acl {\nenabled = true\n}\n"), rootSecret}
	return f
}

func (f front) until(what string, done func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("waited in vain until %s", what)
		}
	}
}

func (f front) as(name, rules string) front { return front{f.guarded, f.token(name, rules).SecretID} }

// send takes a request such as "GET /path". MERGE and APPLY stand for patches of these types.
func (f front) send(request, body string) *http.Response {
	method, path, _ := strings.Cut(request, " ")
	contentType := map[string]string{"MERGE": "application/merge-patch+json", "APPLY": "application/apply-patch+yaml"}[method]
	if contentType == "" {
		contentType = "application/json"
	} else {
		method = http.MethodPatch
	}
	r := must(http.NewRequest(method, "http://"+f.ends.HTTP.Advertise+path, strings.NewReader(body)))
	r.Header.Set("Authorization", "Bearer "+f.secret)
	r.Header.Set("Content-Type", contentType)
	return must(f.web.Do(r))
}

func (f front) do(status int, request, body string) (a reply) {
	f.t.Helper()
	resp := f.send(request, body)
	defer resp.Body.Close()
	text := must(io.ReadAll(resp.Body))
	if resp.StatusCode != status {
		f.t.Fatalf("%s: %d, not %d: %.600s", request, resp.StatusCode, status, text)
	}
	must(0, json.Unmarshal(text, &a.body))
	a.warnings = strings.Join(resp.Header.Values("Warning"), "\n")
	return a
}

func (f front) awaitGone(path string) {
	f.t.Helper()
	f.until(path+" is gone", func() bool {
		resp := f.send("GET "+path, "")
		resp.Body.Close()
		return resp.StatusCode == http.StatusNotFound
	})
}

func (f front) job(id string) *model.Job {
	return f.srv.store.Snapshot().Job(model.DefaultNamespace, id)
}

// at returns the value at a path such as items.*.metadata.name as text. * joins the values of a list with spaces.
func (a reply) at(path string) string {
	return strings.Join(valuesAt(a.body, strings.Split(path, ".")), " ")
}

func valuesAt(value any, path []string) (out []string) {
	if value == nil {
		return nil
	}
	if len(path) == 0 {
		return []string{fmt.Sprint(value)}
	}
	if list, ok := value.([]any); ok && path[0] == "*" {
		for _, item := range list {
			out = append(out, valuesAt(item, path[1:])...)
		}
		return out
	}
	object, _ := value.(map[string]any)
	return valuesAt(object[path[0]], path[1:])
}

func (a reply) text() string { return string(must(json.Marshal(a.body))) }

func (f front) expect(a reply, path, want string) {
	f.t.Helper()
	if got := a.at(path); got != want {
		f.t.Errorf("%s is %q, not %q, in %.800s", path, got, want, a.text())
	}
}

func (f front) mentions(text string, words ...string) {
	f.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			f.t.Errorf("%q is missing in: %s", word, text)
		}
	}
}

// watch starts a watch, and returns a function that reads its next event.
func (f front) watch(pathAndQuery string) func() reply {
	resp := f.send("GET "+pathAndQuery, "")
	f.t.Cleanup(func() { resp.Body.Close() })
	events := json.NewDecoder(bufio.NewReader(resp.Body))
	return func() (a reply) {
		f.t.Helper()
		if err := events.Decode(&a.body); err != nil {
			f.t.Fatalf("watching %s: %v", pathAndQuery, err)
		}
		return a
	}
}

// deployment returns a Deployment with more fields for its container and its pod, each beginning with a comma.
func deployment(name, inContainer, inPod string) string {
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":%[1]q,"labels":{"app":%[1]q}},"spec":{"replicas":2,
		"selector":{"matchLabels":{"app":%[1]q}},"template":{"metadata":{"labels":{"app":%[1]q}},
		"spec":{"containers":[{"name":"c","image":"nginx:1","ports":[{"containerPort":80}]%s}]%s}}}}`, name, inContainer, inPod)
}

func kubeObject(apiVersion, kind, metadata, rest string) string {
	return fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{%s}%s}`, apiVersion, kind, metadata, rest)
}

func widget(metadata string, size int) string {
	return kubeObject("example.com/v1", "Widget", metadata, fmt.Sprintf(`,"spec":{"size":%d}`, size))
}

func ownedBy(owner reply) string {
	return fmt.Sprintf(`"ownerReferences":[{"apiVersion":%q,"kind":%q,"name":%q,"uid":%q}]`,
		owner.at("apiVersion"), owner.at("kind"), owner.at("metadata.name"), owner.at("metadata.uid"))
}

func (f front) propose(bodies ...fsm.Body) {
	for _, body := range bodies {
		must(0, must(f.srv.host.Propose(f.t.Context(), must(fsm.NewCommand(body))))[0].Err)
	}
}
