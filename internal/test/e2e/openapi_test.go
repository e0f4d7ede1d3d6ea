package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// described calls an agent, and compares the requests and answers with the OpenAPI description.
type described struct {
	t        *testing.T
	client   *api.Client
	paths    map[string]any
	compiler *jsonschema.Compiler
	// ids has the value of a path's parameter, by the part of the path before it.
	ids map[string]string
}

// closeObjects makes every field that a schema does not list an error.
func closeObjects(v any) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			closeObjects(item)
		}
	case map[string]any:
		for _, item := range v {
			closeObjects(item)
		}
		if v["properties"] != nil {
			v["additionalProperties"] = false
		}
	}
}

func newDescribed(t *testing.T, address string) *described {
	doc := succeed(jsonschema.UnmarshalJSON(bytes.NewReader(succeed(os.ReadFile("../../../website/docs/openapi.json")))))
	closeObjects(doc)
	d := &described{t: t, client: succeed(api.New(api.Config{Address: address})), compiler: jsonschema.NewCompiler()}
	d.paths = doc.(map[string]any)["paths"].(map[string]any)
	succeed(0, d.compiler.AddResource("openapi.json", doc))
	return d
}

// check validates JSON against the schema of one part of an operation.
func (d *described) check(method, path, part string, text []byte) {
	pointer := "/paths/" + url.PathEscape(strings.ReplaceAll(path, "/", "~1")) + "/" +
		strings.ToLower(method) + "/" + part + "/content/application~1json/schema"
	schema, err := d.compiler.Compile("openapi.json#" + pointer)
	if err == nil {
		err = schema.Validate(succeed(jsonschema.UnmarshalJSON(bytes.NewReader(text))))
	}
	if err != nil {
		d.t.Errorf("%s %s, %s: %.1000v\n%.1000s", method, path, part, err, text)
	}
}

var pathParameter = regexp.MustCompile(`([\w-]+)/\{[\w.]+\}`)

// targetOf puts the objects of fill into a path.
func (d *described) targetOf(path string) string {
	return pathParameter.ReplaceAllStringFunc(path, func(part string) string {
		noun, _, _ := strings.Cut(part, "/")
		return noun + "/" + cmp.Or(d.ids[noun], "web")
	})
}

// call makes a request such as "GET /v1/job/{id}?x=1", and returns its answer.
func (d *described) call(request, body string) ([]byte, error) {
	method, target, _ := strings.Cut(request, " ")
	path, _, _ := strings.Cut(target, "?")
	target = d.targetOf(target)
	if body != "" {
		d.check(method, path, "requestBody", []byte(body))
	}
	resp, err := d.client.Do(d.t.Context(), method, target, nil, strings.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", request, err)
	}
	defer resp.Body.Close()
	text := succeed(io.ReadAll(resp.Body))
	d.check(method, path, "responses/200", text)
	return text, nil
}

// fill gives the cluster one object of most kinds.
func (d *described) fill(a *agent) {
	// Its deployment takes four minutes, so that it can still be paused on a slow machine.
	const job = `{"ID":"web","TaskGroups":[{"Name":"g","Count":1,"Scaling":{"Min":1,"Max":2},"Services":[{"Name":"web","PortLabel":"p","Provider":"nomad"}],
		"Update":{"MinHealthyTime":240000000000},
		"Networks":[{"DynamicPorts":[{"Label":"p"}]}],"Tasks":[{"Name":"t","Driver":"raw_exec","Config":{"command":"/bin/sleep","args":["600"]}}]}]}`
	const upload = `{"Files":[{"Name":"compose.yaml","Content":"services: {db: {image: x, environment: {PASSWORD: x}}}"}]}`
	var root struct{ AccessorID, SecretID string }
	succeed(0, json.Unmarshal(succeed(d.call("PUT /v1/acl/bootstrap?enable=true", "")), &root))
	d.client = succeed(api.New(api.Config{Address: a.addr(), Token: root.SecretID}))
	for _, write := range [][2]string{
		{"PUT /v1/job/{id}/plan", `{"Diff":true,"Job":` + job + `}`}, {"PUT /v1/validate/job", `{"Job":` + job + `}`}, {"PUT /v1/jobs", `{"Job":` + job + `}`},
		{"PUT /v1/var/{path}", `{"Items":{"k":"v"}}`}, {"PUT /v1/namespace", `{"Name":"web"}`}, {"PUT /v1/node/pools", `{"Name":"web"}`},
		{"PUT /v1/quota", `{"Name":"web","Limits":[{"Region":"global","RegionLimit":{"CPU":100}}]}`},
		{"PUT /v1/acl/policy/{id}", `{"Rules":"node { policy = \"read\" }"}`}, {"PUT /v1/acl/role", `{"Name":"web","Policies":[{"Name":"web"}]}`},
		{"PUT /v1/acl/token/onetime"}, {"PUT /v1/alerts/silences", `{"JobID":"web"}`},
		{"PUT /v1/apply/convert", upload}, {"PUT /v1/apply/plan", upload}, {"PUT /v1/apply", `{"Image":{"Image":"x","Memory":"900g"}}`},
		{"PUT /v1/apply/commit", `{"DryRun":true,"Variables":[{"Path":"planned","Items":{"a":"b"}}]}`},
		{"PUT /v1/objects", `{"Put":[{"Kind":"ServiceAccount","Name":"web","Manifest":"{\"kind\":\"ServiceAccount\",\"metadata\":{\"name\":\"web\"}}"}]}`},
		{"PUT /v1/explain/remedy", `{"JobID":"web","Steps":[{"Do":"pool","Group":"g","What":"web"}]}`},
		{"PUT /v1/whatif", `{"Scale":[{"JobID":"web","Group":"g","Count":2}]}`}, {"PUT /v1/search", `{"Prefix":"w","Context":"jobs"}`},
		{"PUT /v1/jobs/parse", `{"Canonicalize":true,"JobHCL":"job \"j\" {}"}`},
	} {
		if _, err := d.call(write[0], write[1]); err != nil {
			d.t.Error(err)
		}
	}
	var alloc *model.AllocListStub
	succeed(0, a.await("a running allocation", func() bool {
		all, _, _ := d.client.Jobs().Allocations(d.t.Context(), "web", false, nil)
		alloc = append(all, &model.AllocListStub{})[0]
		return alloc.ClientStatus == model.ClientRunning
	}))
	deployment, _, err := d.client.Jobs().Deployment(d.t.Context(), "web", nil)
	succeed(0, err)
	d.ids = map[string]string{
		"allocation": alloc.ID, "ls": alloc.ID, "stat": alloc.ID, "node": alloc.NodeID, "evaluation": alloc.EvalID,
		"deployment": deployment.ID, "allocations": deployment.ID, "token": root.AccessorID,
	}
}

func TestAnswersMatchTheOpenAPIDescription(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	a := devAgent(t)
	d := newDescribed(t, a.addr())
	d.fill(a)
	answered := 0
	for _, path := range slices.Sorted(maps.Keys(d.paths)) {
		get, _ := d.paths[path].(map[string]any)["get"].(map[string]any)
		if responses, _ := get["responses"].(map[string]any); responses["200"] == nil || strings.HasSuffix(path, "/gc") {
			continue
		}
		if _, err := d.call("GET "+path, ""); err == nil {
			answered++
		} else {
			t.Log(err)
		}
	}
	if answered < 80 {
		t.Errorf("only %d reads were answered", answered)
	}
	for _, write := range [][2]string{
		{"PUT /v1/deployment/pause/{id}", `{"Pause":true}`}, {"PUT /v1/node/{id}/eligibility", `{"Eligibility":"ineligible"}`},
		{"PUT /v1/allocation/{id}/stop"}, {"DELETE /v1/job/{id}"},
	} {
		d.ids["pause"] = d.ids["deployment"]
		if _, err := d.call(write[0], write[1]); err != nil {
			t.Error(err)
		}
	}
}
