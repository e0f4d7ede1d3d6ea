package netpolicy

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
)

type rule = model.NetworkRule

func allow(rules ...*rule) *model.NetworkRules { return &model.NetworkRules{Allow: rules} }

func job(namespace, id, driver string) *model.Job {
	g := &model.TaskGroup{Name: "g", Tasks: []*model.Task{{Name: "t", Driver: driver}}}
	return &model.Job{Namespace: namespace, ID: id, Name: id, TaskGroups: []*model.TaskGroup{g}}
}

func running(id string, j *model.Job, node, address string) *model.Allocation {
	return &model.Allocation{
		ID: id, Name: j.ID + ".g[0]", Namespace: j.Namespace, JobID: j.ID, TaskGroup: "g", Job: j, NodeID: node,
		ClientStatus: model.ClientRunning, NetworkStatus: &model.AllocNetworkStatus{Address: address},
	}
}

// shop is a closed namespace in which only web may reach db, and web nothing else.
func shop() *state.Snapshot {
	web, db, host, probe := job("shop", "web", "docker"), job("shop", "db", "docker"), job("shop", "host", "exec"), job("ops", "probe", "docker")
	web.TaskGroups[0].NetworkPolicy = &model.NetworkPolicy{Outbound: allow(&rule{Service: "sql", Ports: []string{"5000-6000/tcp", "53"}})}
	g := db.TaskGroups[0]
	g.Networks = []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "sql", To: 5432}, {Label: "admin"}},
		ReservedPorts: []model.Port{{Label: "http", Value: 8081, To: 81}}}}
	g.Services = []*model.Service{{Name: "sql", PortLabel: "sql", VirtualPort: 1}, {Name: "admin", PortLabel: "admin"}}
	store := state.New()
	x := store.Begin(2)
	for _, row := range []any{
		&mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange}, &tenancy.Namespace{Name: "shop"}, &tenancy.Namespace{Name: "ops"},
		&model.Node{ID: "new"},
		&model.Node{ID: "old", Name: "old", Attributes: map[string]string{mesh.AttrUnreached: "new"}},
		&mesh.Peer{NodeID: "new", PublicKey: "k", Aliases: map[string]string{"172.26.64.9": "10.208.0.9"}}, running("dddd", probe, "new", "172.26.64.9"),
		&model.ServiceAddress{Namespace: "shop", Name: "sql", Address: "240.96.0.5"},
		web, db, host, probe, policy.Closed("shop"), policy.OfGroup("shop", "web", web.TaskGroups[0]),
		running("aaaa1", web, "new", "10.208.0.2"), running("aaaa2", web, "old", "10.208.1.2"),
		running("bbbb", probe, "new", "10.208.0.3"), running("cccc", host, "new", ""),
	} {
		x.Put(row)
	}
	x.Publish()
	return store.Snapshot()
}

func readerOf(t *testing.T, namespace string) context.Context {
	rules := acl.Rules{{Resource: acl.Namespace, Name: namespace, Capabilities: []acl.Capability{acl.ReadJob}}}
	return rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken, Rules: rules})
}

func explained(ctx context.Context, ends string) string {
	from, to, _ := strings.Cut(ends, " ")
	e, err := NewView(ctx, shop()).Explain("shop", from, to)
	if err != nil {
		return err.Error()
	}
	verdict := func(v policy.Verdict) string {
		if v.Rule == nil {
			return v.Name + " " + v.Open
		}
		return fmt.Sprint(v.Name, " ", v.Policies, " ", policy.Text(v.Rule))
	}
	c := e.Connections[0]
	return fmt.Sprintf("%v %d: %s; %s; %s", e.Allowed, c.Port, verdict(c.From), verdict(c.To), e.Notes)
}

func TestExplain(t *testing.T) {
	for _, c := range [][2]string{
		{"web db:5432", `true 5432: web.g [job/web/g] allow { service = "sql", ports = ["5000-6000/tcp", "53"] }; db.g [namespace/closed] allow { job = "*" }`},
		{"web.g sql:1", "true 5432"},
		{"10.208.0.2 240.96.0.5:1", "true 5432: web.g[0]"},
		{"web db:1", "false 1"},
		{"web db:5432/udp", `false 5432: web.g [job/web/g] allow { job = "db", ports = ["5432/udp"] }`},
		{"web admin:80", "dynamic port"},
		{"web 192.0.2.1:443", `false 443: web.g [job/web/g] allow { cidr = "192.0.2.1/32", ports = ["443/tcp"] }; 192.0.2.1 it is not an instance`},
		{"ops/probe db:80",
			`false 80: probe.g no policy restricts its outbound connections; db.g [namespace/closed] allow { namespace = "ops", job = "probe", ports`},
		{"bbbb host:80", "true 80: probe.g[0] no policy restricts its outbound connections; host.g task \"t\" uses the machine's network"},
		{"host db:80", "only a cidr matches host.g"},
		{"aaaa1 aaaa1:80", "true 80: web.g[0] both ends are one allocation"},
		{"aaaa1 aaaa2:80", "does not answer, so no connection works"},
		{"web db:8081", "8081 is the published number of port 81"},
		{"db db:80", "one always reaches itself"},
		{"172.26.64.9 db:80", "false 80: probe.g[0]"},
		{"aaaa db:80", "several allocations"},
		{"nobody db:80", `namespace "shop" has no job`},
		{"*/web db:80", `namespace "*" has no job`},
		{"web db", "not a name with one port"},
		{"web db:1-2", "not a name with one port"},
	} {
		if got := explained(t.Context(), c[0]); !strings.Contains(got, c[1]) {
			t.Errorf("%s:\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

func TestExplainNeedsBothNamespaces(t *testing.T) {
	for ends, want := range map[string]string{
		"web db:5432": "true", "ops/probe db:80": "denied", "ops/nobody db:80": "denied", "web ops/probe:80": "denied",
		"10.208.0.3 db:80": "denied", "bbbb db:80": "has no job",
	} {
		if got := explained(readerOf(t, "shop"), ends); !strings.Contains(got, want) || want != "true" && strings.Contains(got, "probe") {
			t.Errorf("%s: %s", ends, got)
		}
	}
}

func TestRulesThatNameNothing(t *testing.T) {
	for _, c := range []struct {
		rule          rule
		admin, reader string
	}{
		{rule{Job: "db", Group: "g", Service: "SQL"}, "", ""},
		{rule{CIDR: "192.0.2.0/24"}, "", ""},
		{rule{Namespace: "ops"}, "", ""},
		{rule{Job: "bd"}, `no group in namespace "shop"`, `no group in namespace "shop"`},
		{rule{Labels: "app=web"}, "no group", "no group"},
		{rule{Job: "host"}, "only a cidr matches host.g", "only a cidr"},
		{rule{Namespace: "opps"}, `there is no namespace "opps"`, ""},
		{rule{Namespace: "ops", Job: "prob"}, "no group", ""},
		{rule{Namespace: "*", Job: "probe"}, "", "that you may read"},
		{rule{NamespaceLabels: "team=x"}, "no group", "no group"},
	} {
		p := &policy.Policy{Namespace: "shop", Subject: policy.Subject{Job: "db"}, Rules: model.NetworkPolicy{Inbound: allow(&c.rule)}}
		for ctx, want := range map[context.Context]string{t.Context(): c.admin, readerOf(t, "shop"): c.reader} {
			if got := strings.Join(NewView(ctx, shop()).Status(p).Warnings, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s: got %q, want %q", policy.Text(&c.rule), got, want)
			}
		}
	}
}

func TestWhatIsNotGuardedIsNamed(t *testing.T) {
	v := NewView(t.Context(), shop())
	s := v.Status(policy.Closed("shop"))
	got := strings.Join(s.Warnings, "\n")
	if len(s.Instances) != 3 || len(s.Warnings) != 1 || !strings.Contains(got, "host.g are not guarded: task") {
		t.Errorf("%d instances: %s", len(s.Instances), got)
	}
	if got := fmt.Sprint(v.JobWarnings(v.snap.Job("shop", "host"))); !strings.Contains(got, `"namespace/closed" does not guard group "g"`) {
		t.Error(got)
	}
	if s := NewView(readerOf(t, "ops"), shop()).Status(policy.Closed("shop")); len(s.Instances)+len(s.Warnings) > 0 {
		t.Errorf("a reader of another namespace sees %+v", s)
	}
}

func TestGraph(t *testing.T) {
	g := NewView(t.Context(), shop()).Graph("shop")
	var edges []string
	for _, e := range g.Edges {
		edges = append(edges, fmt.Sprint(g.Groups[e.From].JobID, ">", g.Groups[e.To].JobID, e.Ports))
	}
	if got := strings.Join(edges, " "); got != "db>db[] db>host[] db>web[] host>host[] web>db[53 5000-6000/tcp]" {
		t.Error(got)
	}
}
