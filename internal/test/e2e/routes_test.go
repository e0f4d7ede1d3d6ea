package e2e

// These tests walk every route, and hold it to the rules for scripts.

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command"
	"github.com/steppe-project/steppe/command/system"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

type reply struct {
	status     int
	code, next string
	body       string
}

func (d *described) send(method, target, body string) reply {
	config := d.client.Config()
	r := succeed(http.NewRequestWithContext(d.t.Context(), method, config.Address+target, strings.NewReader(body)))
	r.Header.Set("X-Nomad-Token", config.Token)
	resp := succeed(d.client.RoundTrip(r))
	defer resp.Body.Close()
	out := reply{status: resp.StatusCode, code: resp.Header.Get(api.CodeHeader), next: resp.Header.Get("X-Nomad-NextToken")}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Server-Timing") != "" { // a stream has no end
		out.body = string(succeed(io.ReadAll(resp.Body)))
	}
	return out
}

func (r reply) rows() (rows []json.RawMessage) {
	_ = json.Unmarshal([]byte(r.body), &rows)
	return rows
}

func TestRulesOfRoutes(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	a := devAgent(t)
	d := newDescribed(t, a.addr())
	d.fill(a)
	for _, name := range []string{"a", "b", "c"} {
		succeed(d.call("PUT /v1/jobs", `{"Job":{"ID":"`+name+`","TaskGroups":[{"Name":"g","Count":0,"Tasks":[{"Name":"t","Driver":"raw_exec",
			"Config":{"command":"/bin/true"}}]}]}}`))
		succeed(d.call("PUT /v1/alerts/silences", `{"JobID":"`+name+`"}`))
	}
	routes := httpapi.New(httpapi.Config{}).Routes()
	for _, r := range routes {
		if r.Methods[http.MethodGet] != nil && !strings.HasSuffix(r.Path, "/gc") {
			d.checkList(r)
		}
	}
	d.pagesSurviveChanges()
	d.checkCommands()
	for _, r := range routes {
		d.checkMistakes(r)
	}
}

// wholeInNomad are the lists within an object of which Nomad ignores the parameters.
var wholeInNomad = strings.Fields("/v1/agent/keyring/list /v1/agent/members /v1/agent/schedulers /v1/job/{id}/versions /v1/operator/raft/configuration")

func (d *described) checkList(r httpapi.Route) {
	target := d.targetOf(r.Path) + "?"
	whole := d.send("GET", target, "")
	isArray := whole.status == http.StatusOK && strings.HasPrefix(whole.body, "[")
	if !isArray && (whole.status != http.StatusOK || !strings.HasPrefix(r.Doc, "List") || slices.Contains(wholeInNomad, r.Path)) {
		return
	}
	if got := d.send("GET", target+"filter=a+%3D", ""); got.status != http.StatusBadRequest {
		d.t.Errorf("%s answers a broken filter with %d", r.Path, got.status)
	}
	d.checkNamespace(r, target, whole)
	if r.Paging == httpapi.Unpaged || !isArray {
		return
	}
	if operation := string(succeed(json.Marshal(d.paths[strings.ReplaceAll(r.Path, "...", "")]))); !strings.Contains(operation, "parameters/per_page") {
		d.t.Errorf("the description of %s lacks its paging", r.Path)
	}
	if got := d.send("GET", target+"prefix=ffffffff", ""); len(got.rows()) > 0 || got.status != http.StatusOK && got.status != http.StatusBadRequest {
		d.t.Errorf("%s answers a prefix that nothing has with %d: %.200s", r.Path, got.status, got.body)
	}
	if got := d.send("GET", target+"filter=Unknown+%3D%3D+1", ""); len(got.rows()) > 0 {
		d.t.Errorf("%s ignores a filter", r.Path)
	}
	pages := 0
	for next := ""; len(whole.rows()) > 0 && pages <= len(whole.rows()); {
		page := d.send("GET", target+"per_page=1&next_token="+next, "")
		pages, next = pages+1, page.next
		if len(page.rows()) != 1 {
			d.t.Errorf("page %d of %s: %d, %.200s", pages, r.Path, page.status, page.body)
		}
		if next == "" {
			break
		}
	}
	if pages != len(whole.rows()) {
		d.t.Errorf("%s has %d rows, and %d pages of one", r.Path, len(whole.rows()), pages)
	}
	if pages > 1 && d.send("GET", target+"per_page=1&reverse=true", "").next == d.send("GET", target+"per_page=1", "").next && pages != 3 {
		d.t.Errorf("%s ignores reverse", r.Path)
	}
}

func (d *described) checkNamespace(r httpapi.Route, target string, whole reply) {
	inNomad := strings.Fields(`/v1/jobs /v1/jobs/statuses /v1/allocations /v1/evaluations /v1/deployments /v1/scaling/policies /v1/services
		/v1/job/{id}/allocations /v1/job/{id}/evaluations /v1/job/{id}/deployments /v1/job/{id}/services
		/v1/service/{name} /v1/vars /v1/volumes /v1/objects`) // the last is read before its namespace is applied
	unknown := d.send("GET", target+"namespace=nope", "")
	if !r.ListsNamespace() {
		if unknown.body == "[]" && len(whole.rows()) > 0 && !strings.Contains(r.Path, "{") {
			d.t.Errorf("%s is empty for an unknown namespace", r.Path)
		}
		return
	}
	if (unknown.status == http.StatusOK) != slices.Contains(inNomad, r.Path) {
		d.t.Errorf("%s answers for an unknown namespace with %d", r.Path, unknown.status)
	}
	if got := d.send("GET", target+"namespace=nope&strict=true", ""); got.status != http.StatusNotFound {
		d.t.Errorf("with strict, %s answers for an unknown namespace with %d", r.Path, got.status)
	}
}

func (d *described) pagesSurviveChanges() {
	next := "/v1/standing/jobs?per_page=1&next_token=" + d.send("GET", "/v1/standing/jobs?per_page=1", "").next
	d.send("DELETE", "/v1/job/a?purge=true", "")
	if got := d.send("GET", next, ""); !strings.Contains(got.body, `"ID":"b"`) {
		d.t.Errorf("without the row before it, the second page is %.200s", got.body)
	}
	d.send("DELETE", "/v1/job/b?purge=true", "")
	if got := d.send("GET", next, ""); got.status != http.StatusConflict {
		d.t.Errorf("without its first row, the page is %d: %.200s", got.status, got.body)
	}
	if got := d.send("GET", "/v1/standing/jobs?filter=Wanted+%3D%3D+0+and+Images+is+empty", ""); len(got.rows()) != 1 {
		d.t.Errorf("a filter gives %d: %.200s", got.status, got.body)
	}
	for field, want := range map[string]int{"Word": http.StatusOK, "Wrod": http.StatusBadRequest} {
		if got := d.send("GET", "/v1/standing/jobs?filter=Standing."+field+"+%3D%3D+running", ""); got.status != want {
			d.t.Errorf("a filter on Standing.%s gives %d: %.200s", field, got.status, got.body)
		}
	}
}

var anyParameter = regexp.MustCompile(`\{[\w.]+\}`)

func (d *described) checkMistakes(r httpapi.Route) {
	// These need no input, and would end the agent, lock the test out, examine the machine or need another server.
	skipped := strings.Fields(`/v1/agent/leave /v1/agent/doctor /v1/operator/secure /v1/operator/rotation /v1/operator/feature/lower
		/v1/operator/raft/transfer-leadership /v1/agent/pprof/{name} /v1/client/allocation/{alloc}/pause`)
	// Nomad succeeds in deleting these if they do not exist.
	lenient := regexp.MustCompile(`^/v1/(job/\{id\}$|var/|acl/)`)
	if slices.Contains(skipped, r.Path) {
		return
	}
	const nonsense = "?since=x&limit=x&points=x&cas=x&version=x&node_id=x&offset=x&lines=x&type=x&kind=x&topic=:::"
	for method := range r.Methods {
		bodies := []string{""}
		if method == http.MethodPut {
			bodies = []string{"", "{", "[1]", "{}", `{"Name":"","ID":"","Job":{},"Jobs":[null],"Volumes":[null],"Files":[{}],"Objects":[{}]}`}
		}
		for _, name := range []string{"nope", "00000000-0000-0000-0000-000000000000", "%00%20"} {
			target := anyParameter.ReplaceAllString(r.Path, name)
			for _, body := range bodies {
				d.checkStatus(r, method, target, body)
			}
			d.checkStatus(r, method, target+nonsense, "")
			if target == r.Path {
				break
			}
			if method == http.MethodDelete && !lenient.MatchString(r.Path) && d.send(method, target, "").status < http.StatusBadRequest {
				d.t.Errorf("DELETE %s succeeds", target)
			}
		}
	}
}

func (d *described) checkStatus(r httpapi.Route, method, target, body string) {
	if method == http.MethodPost {
		return
	}
	got := d.send(method, target, body)
	isFaultInNomad := got.status == r.FaultStatus || strings.HasPrefix(r.Path, "/v1/node/{id}") && !strings.HasSuffix(r.Path, "/lost")
	isNomads := isFaultInNomad && got.code != string(model.CodeInternal)
	fits := got.status < http.StatusInternalServerError && got.code == string(api.CodeOfStatus(got.status))
	if got.status >= http.StatusBadRequest && got.status != http.StatusNotImplemented && !isNomads && !fits {
		d.t.Errorf("%s %s with %q: %d, %s: %.200s", method, target, body, got.status, cmp.Or(got.code, "no code"), got.body)
	}
}

// checkCommands runs every command that lists, in a namespace that does not exist.
func (d *described) checkCommands() {
	ofCluster := regexp.MustCompile(`^(acl|operator|node|server|namespace|quota|region|plugin|` +
		`join-token|registry|dns|alert receiver|volume snapshot|backup|image)\b`)
	for _, c := range command.Tree() {
		isList := strings.HasSuffix(c.Name, " list") || c.Name == "ps" || c.Name == "status"
		if !isList || c.MinArgs > 0 || c.Offline || c.Name == "context list" {
			continue
		}
		var out, talk strings.Builder
		code := c.RunWith(d.client.Config(), []string{"-json", "-namespace", "nope"}, strings.NewReader(""), &out, &talk)
		if isMissed := strings.Contains(out.String(), `"Code": "not_found"`); isMissed == ofCluster.MatchString(c.Name) {
			d.t.Errorf("%s exits with %d: %.100s %.200s", c.Name, code, &out, &talk)
		}
	}
	var out, talk strings.Builder
	system.Status.RunWith(d.client.Config(), []string{"-namespace", "web"}, strings.NewReader(""), &out, &talk)
	if !strings.Contains(talk.String(), "Other namespaces with jobs: default.") {
		d.t.Errorf("status says: %s%s", &out, &talk)
	}
}
