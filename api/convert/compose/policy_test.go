package compose

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/converttest"
	"github.com/steppe-project/steppe/model"
)

const tiers = `
services:
  proxy: {image: i, networks: [front], ports: ["8080:80", "81-83:81-83", "53:53/udp"]}
  app: {image: i, networks: [front, back, vault]}
  helper: {image: i, network_mode: "service:app"}
  db: {image: i, networks: [back], ports: ["127.0.0.1:5433:5432"]}
  keys: {image: i, networks: [vault]}
  shared: {image: i, networks: [edge]}
  named: {image: i, networks: [common]}
  node: {image: i, network_mode: host}
  tools: {image: i, networks: [back], profiles: [debug]}
networks: {front: {}, back: {}, vault: {internal: true}, edge: {external: true}, common: {name: common}}
`

func convertIn(t *testing.T, state convert.Network, text string, site Site) (*convert.Result, string) {
	t.Helper()
	site.Name = "shop"
	o := convert.Options{Project: site.Name, Network: func() convert.Network { return state }}
	r, err := Apply([]convert.Source{{Name: filepath.Join(t.TempDir(), "compose.yaml"), Data: []byte(text)}},
		o, func(Outline) (Site, error) { return site, nil })
	must(t, err)
	var report strings.Builder
	for _, n := range r.Notes {
		fmt.Fprintf(&report, "%s %s\n", n.Verdict, n.Text)
	}
	return r, report.String()
}

func TestNetworksIsolate(t *testing.T) {
	r, report := convertIn(t, convert.NetworkOn, tiers, Site{})
	converttest.Check(t, r, `proxy>app:1 app>proxy:1 app>db:1/udp db>app:1 db>db:1 !proxy>db:1 !db>proxy:1 !db>keys:1
		192.0.2.1>proxy:80 db>proxy:80 192.0.2.1>proxy:82 192.0.2.1>proxy:53/udp !192.0.2.1>proxy:53 !192.0.2.1>proxy:8080 !192.0.2.1>app:80
		app>keys:1 keys>app:1 !keys>192.0.2.1:443 !keys>proxy:80 !keys>shared:1 app>192.0.2.1:443 db>192.0.2.1:443
		db>shared:1 db>named:1 !192.0.2.1>shared:1 !shared>db:1
		127.0.0.1>db:5432 app>db:5432 !proxy>db:5432 !192.0.2.1>db:5432 !127.0.0.1>db:1`)
	if r.Count(convert.Refused) > 0 || !strings.Contains(report, "network_mode: no policy guards it") || strings.Contains(report, "no port is known") {
		t.Error(report)
	}

	off, report := convertIn(t, convert.NetworkOff, tiers, Site{})
	if off.Policies != nil || !strings.Contains(report, "differs networks do not isolate") || !strings.Contains(report, "refused internal:") {
		t.Error(report)
	}
	for i, j := range off.Jobs {
		if string(j.HCL) != string(r.Jobs[i].HCL) {
			t.Errorf("the network changes job %s", j.ID)
		}
	}
}

func TestPoliciesFollowJobs(t *testing.T) {
	r, _ := convertIn(t, convert.NetworkOn, tiers, Site{Own: []*model.Job{{ID: "tools"}}, Others: []*model.Job{{ID: "db"}}})
	converttest.Check(t, r, "app>shop-db:1 !proxy>shop-db:1")
	want := []*model.NetworkRule{{Job: "app"}, {Job: "shop-db"}, {Job: "tools"}, {CIDR: "127.0.0.0/8", Ports: []string{"5432/tcp"}}}
	if p := r.Policies[1]; p.Name != "compose.shop-db" || !reflect.DeepEqual(p.Rules.Inbound.Allow, want) {
		t.Errorf("%+v", p)
	}
}

func TestWhichProjectsGetPolicies(t *testing.T) {
	for text, want := range map[string]int{
		"services: {a: {image: i}, b: {image: i}, c: {image: i, network_mode: host}}":                                     0,
		"{services: {a: {image: i, networks: [x, y]}, b: {image: i, networks: [x, y]}}, networks: {x: {}, y: {}}}":        0,
		"{services: {a: {image: i}}, networks: {unused: {internal: true}}}":                                               0,
		"{services: {a: {image: i}}, networks: {default: {internal: true}}}":                                              1,
		"{services: {a: {image: i}, b: {image: i, networks: [x]}, c: {image: i, network_mode: none}}, networks: {x: {}}}": 2,
	} {
		if r, report := convertIn(t, convert.NetworkOn, text, Site{}); len(r.Policies) != want || strings.Contains(report, "do not isolate") {
			t.Errorf("%s: %d policies\n%s", text, len(r.Policies), report)
		}
	}
}
