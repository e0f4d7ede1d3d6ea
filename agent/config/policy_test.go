package config

import (
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/acl"
)

func mustPolicy(t *testing.T, src string) acl.Rules {
	t.Helper()
	rules, err := ParsePolicy("p", []byte(src))
	if err != nil {
		t.Fatalf("%s: %v", src, err)
	}
	return rules
}

func TestPolicySpellings(t *testing.T) {
	want := acl.Rules{
		{Resource: acl.Variables, Name: "default", Path: "a/*", Capabilities: []acl.Capability{acl.List, acl.Read}},
		{Resource: acl.Namespace, Name: "default", Capabilities: []acl.Capability{acl.ListJobs}},
		{Resource: acl.Node, Capabilities: []acl.Capability{acl.Read, acl.Write}},
	}
	for _, src := range []string{
		`namespace "default" { capabilities = ["list-jobs"] variables { path "a/*" { capabilities = ["read"] } } } node { policy = "write" }`,
		"\ufeff# {\r\nnamespace\r\n{ \"capabilities\" = [\"list-jobs\",],\r\n" +
			" variables = { path \"a/*\" { capabilities = [\"read\"] } } }\r\nnode = { policy = \"write\" }",
		`{"namespace": {"default": {"capabilities": ["list-jobs"], "variables": {"path": {"a/*": {"capabilities": ["read"]}}}}}, "node": {"policy": "write"}}`,
		`{"namespace": [{"default": [{"capabilities": ["list-jobs"], "variables": [{"path": [{"a/*": ` +
			`[{"capabilities": ["read"]}]}]}]}]}], "node": [{"policy": "write"}]}`,
	} {
		if got := mustPolicy(t, src); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v", src, got)
		}
	}
	for _, name := range []string{"policy", "variables"} {
		if got := mustPolicy(t, `{"namespace": {"`+name+`": {"policy": "deny"}}}`); got[0].Name != name {
			t.Errorf("a namespace called %s: %v", name, got)
		}
	}
}

func TestPolicyGrantsWhatItSays(t *testing.T) {
	for body, c := range map[string]struct{ has, lacks acl.Capability }{
		`policy = "read"`:                      {acl.ReadServices, acl.ReadLogs},
		`policy = "write"`:                     {acl.AllocExec, acl.AllocNodeExec},
		`policy = "scale"`:                     {acl.ScaleJob, acl.SubmitJob},
		`capabilities = ["read-fs"]`:           {acl.ReadLogs, acl.ReadJob},
		`capabilities = ["revert-job"]`:        {acl.RevertJob, acl.SubmitJob},
		`capabilities = ["host-volume-write"]`: {acl.HostVolumeRead, acl.ReadJob},
	} {
		who := acl.Principal{Rules: mustPolicy(t, `namespace "a*" {`+body+`}`)}
		if !who.May(acl.Namespace, "ab", c.has) || who.May(acl.Namespace, "ab", c.lacks) || who.MayVariable("ab", "x", acl.Read) {
			t.Errorf("%s: %v", body, who.Rules)
		}
	}
}

func TestPolicyFaults(t *testing.T) {
	for src, want := range map[string]string{
		`namespaces "a" {}`:                             `p:1:1: unknown block "namespaces"; did you mean "namespace"?`,
		"node {\n policy = \"Read\" }":                  `p:2:11: unknown policy "Read"; did you mean "read"?`,
		`namespace "a" { capabilities = ["read-log"] }`: `p:1:33: unknown capability "read-log"; did you mean "read-logs"?`,
		`namespace "a" { capabilities = "deny" }`:       "is a list",
		`namespace "a" { policy = }`:                    "p:1:24: Invalid syntax: a value is missing",
		`namespace "a" { policy = read }`:               "double quotes",
		`namespace "a" "b" { policy = "read" }`:         `unknown namespace setting "b"`,
		`namespace "a, b" { policy = "deny" }`:          "matches nothing",
		`namespace "" { policy = "deny" }`:              "matches nothing",
		`namespace "a" { variables { path "/x" {} } }`:  "no slash first",
		`node "a" { policy = "read" }`:                  "has no name",
		`node { policy "a" {} }`:                        "double quotes",
		`node { policy = "deny" policy = "read" }`:      "set twice",
		`host_volume { policy = "read" }`:               "needs a name",
		"node {\n policy = \"read\"":                    "p:1:6: Invalid syntax: this bracket is never closed",
		"node { policy = “read” }":                      "p:1:17:",
		`{"node": {"policy": null}}`:                    "p:1:21:",
		"# nothing":                                     "no rules",
		"a = " + strings.Repeat("[", 99):                "too deeply",
		strings.Repeat(" ", maxPolicyBytes+1):           "at most 256 KB",
	} {
		if _, err := ParsePolicy("p", []byte(src)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v", src, err)
		}
	}
}
