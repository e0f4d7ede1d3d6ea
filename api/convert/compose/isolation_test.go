package compose

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/converttest"
	"github.com/steppe-project/steppe/model/reach"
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
		!db>shared:1 !db>named:1 !192.0.2.1>shared:1 !shared>db:1
		127.0.0.1>db:5432 app>db:5432 !proxy>db:5432 !192.0.2.1>db:5432 !127.0.0.1>db:1`)
	if r.Count(convert.Refused) > 0 || strings.Contains(report, "no port is known") {
		t.Error(report)
	}

	if _, report := convertIn(t, convert.NetworkOff, tiers, Site{}); !strings.Contains(report, "differs networks hide only names") ||
		!strings.Contains(report, "refused internal:") {
		t.Error(report)
	}
}

func TestProjectsAreClosed(t *testing.T) {
	r, _ := convertIn(t, convert.NetworkOn, `services: {db: {image: i}, web: {image: i, ports: ["80"]}, api: {image: i, networks: [default, edge]}}
networks: {edge: {external: true}}`, Site{})
	other, err := Convert([]convert.Source{{Name: filepath.Join(t.TempDir(), "compose.yaml"), Data: []byte(`
services: {blog: {image: i}, proxy: {image: i, networks: [edge]}, backup: {image: i, networks: [shop]}, old: {image: i, network_mode: bridge}}
networks: {edge: {external: true}, shop: {external: true, name: shop_default}}`)}}, convert.Options{Project: "blog"})
	must(t, err)
	r.Jobs = append(r.Jobs, other.Jobs...)
	converttest.Check(t, r, "web>db:1 !blog>db:1 !blog>api:1 proxy>api:1 !proxy>db:1 backup>db:1 !old>db:1 !db>old:1 !192.0.2.1>db:1")
	if !strings.Contains(string(r.Jobs[2].HCL), `"p80"`) || !strings.Contains(string(r.Jobs[2].HCL), reach.MetaPublished) {
		t.Errorf("a published port without a number is not public:\n%s", r.Jobs[2].HCL)
	}
}
