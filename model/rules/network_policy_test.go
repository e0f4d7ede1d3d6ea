package rules_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/rules"
)

// guarded parses a job whose group has the text from its third line on. A semicolon ends a line.
func guarded(group string) (*jobspec.File, error) {
	text := "job \"j\" {\ngroup \"g\" {\n" + strings.ReplaceAll(group, ";", "\n") + "\ntask \"t\" {\ndriver = \"docker\"\nconfig { image = \"i\" }\n}\n}\n}\n"
	file, err := jobspec.Parse("j.hcl", []byte(text), jobspec.Options{})
	if err == nil {
		file.Job.Canonicalize()
	}
	return file, err
}

func TestNetworkPolicy(t *testing.T) {
	rule := func(text string) string {
		return "network_policy {;inbound {;allow { job = \"*\" };allow {;" + text + ";};};}"
	}
	for _, c := range [][2]string{
		{rule(`service = "web";ports = [5432, "53/udp", "1-9"]`), ""},
		{rule(`namespace = "*";namespace_labels = "team=a";job = "j";group = "g";labels = "a in (b,c)"`), ""},
		{rule(`cidr = "10.0.0.0/8";except = ["10.1.0.0/16"]`), ""},
		{"network_policy {;outbound {};}", ""},
		{"network_policy {}", "j.hcl:3:1: network_policy restricts nothing"},
		{rule(`ports = ["http"]`), `j.hcl:7:9: ports: "http" is not a port`},
		{rule(`job = "a";cidr = "10.0.0.0/8"`), "j.hcl:8:8: cidr: a rule names either"},
		{rule(`except = ["10.0.0.0/8"]`), "not inside the rule's cidr"},
		{rule(`labels = "a b"`), "j.hcl:7:10: labels:"},
		{rule(`job = "${NOMAD_JOB_NAME}"`), "j.hcl:7:7: job: a rule is the same on all nodes"},
		{rule(`ports = ["${NOMAD_PORT_http}"]`), "ports: a rule is the same on all nodes"},
		{rule(`service = ""`), "j.hcl:7:11: service is empty"},
		{rule(`ports = []`), "ports is empty"},
		{rule(`ports = range(1, 130)`), "ports: 129 are too many"},
		{"network_policy {;outbound {;" + strings.Repeat("allow {};", 1025) + "};}", "more than 1024 rules"},
		{rule(`job = "a"`) + `;task "plain" { driver = "exec" }`, `cannot guard task "plain"`},
		{rule(`job = "a"`) + `;task "plain" { driver = "exec" };network { mode = "bridge" }`, ""},
	} {
		file, err := guarded(c[0])
		if err == nil {
			err = file.Positions.Annotate(append(rules.Problems(file.Job), rules.Cautions(file.Job)...))
		}
		if (err == nil) != (c[1] == "") || !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%.200s\ngot %v, want %q", c[0], err, c[1])
		}
	}
}

func TestClosedDirectionSurvives(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, err := guarded("network_policy {;outbound {};}")
	must(err)
	text, err := json.Marshal(file.Job)
	must(err)
	fromAPI, _, err := jobspec.ParseJSON(text)
	must(err)
	packed, err := file.Job.MarshalMsg(nil)
	must(err)
	fromLog := new(model.Job)
	_, err = fromLog.UnmarshalMsg(packed)
	must(err)
	asJSON, err := jobspec.Parse("j.json", []byte(`{"job": {"j": {"group": {"g": {"network_policy": {"outbound": {}}}}}}}`), jobspec.Options{})
	must(err)
	for i, job := range []*model.Job{file.Job, file.Job.Copy(), fromAPI, fromLog, asJSON.Job} {
		job.Canonicalize()
		got := job.TaskGroups[0].NetworkPolicy
		if got == nil || got.Inbound != nil || got.Outbound == nil || len(got.Outbound.Allow) > 0 {
			t.Errorf("form %d has %+v", i, got)
		}
	}
	both, err := guarded("network_policy {;inbound {};outbound {};}")
	must(err)
	want := []*jobdiff.Object{{Type: jobdiff.Added, Name: "Inbound"}}
	diff := jobdiff.Of(file.Job, both.Job, false)
	if diff.Type != jobdiff.Edited || !reflect.DeepEqual(diff.TaskGroups[0].Objects[0].Objects, want) {
		t.Errorf("closing a direction gives the diff %+v", diff)
	}
}

func TestDoubtfulNetworkRules(t *testing.T) {
	for port, want := range map[string]string{
		"": "inbound rule 1 is empty", "8081": `names 8081, the number of port "http"`, "8090/tcp": "names 8090",
		"80": "", "9000": "", "8081-8090": "",
	} {
		g := &model.TaskGroup{
			Name:          "db",
			Networks:      []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "http", Value: 8081, To: 80}, {Label: "admin", Value: 9000}}}},
			Services:      []*model.Service{{Name: "db", PortLabel: "http", NodePort: 8090}},
			NetworkPolicy: &model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Ports: strings.Fields(port)}}}},
		}
		j := &model.Job{ID: "db", TaskGroups: []*model.TaskGroup{g}}
		j.Canonicalize()
		got := strings.Join(rules.Warnings(j), "\n")
		if !strings.Contains(got, want) || strings.Count(got, "network_policy") != min(len(want), 1) {
			t.Errorf("%q: got %q, want %q", port, got, want)
		}
	}
}
