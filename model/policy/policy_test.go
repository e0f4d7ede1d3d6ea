package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

type rule = model.NetworkRule

func allow(rules ...*rule) *model.NetworkRules { return &model.NetworkRules{Allow: rules} }

func TestLabels(t *testing.T) {
	labels := map[string]string{"app": "web", "tier": "front", "empty": ""}
	for text, want := range map[string]bool{
		"": true, "app": true, "!app": false, "!legacy": true, "app=web": true, "app==web": true, "app = db": false, "app!=db": true,
		"legacy!=yes": true, "empty=": true, "legacy=": false, "tier in (back, front),app=web": true, "tier in (back),app=web": false,
		"tier notin (front)": false, "legacy notin (a)": true,
	} {
		if l, err := ParseLabels(text); err != nil || l.Match(labels) != want {
			t.Errorf("%q: %v, want %v", text, err, want)
		}
	}
	for _, text := range []string{",", "a,", "a b", "=b", "a in b", "a in (b", "a on (b)", "!a=b", "a=b=c"} {
		if _, err := ParseLabels(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestPorts(t *testing.T) {
	for text, want := range map[string]string{
		"80": "[{tcp 80 80} {udp 80 80}]", "53/UDP": "[{udp 53 53}]", "1-65535/sctp": "[{sctp 1 65535}]",
		"": "[]", "0": "[]", "65536": "[]", "9-8": "[]", "http": "[]", "80/": "[]", "80/icmp": "[]", "-80": "[]",
	} {
		if got, err := ParsePorts(text); fmt.Sprint(got) != want || (err == nil) != (got != nil) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestValidate(t *testing.T) {
	second := func(r *rule) *Policy {
		return &Policy{Name: "p", Rules: model.NetworkPolicy{Outbound: allow(&rule{}, r)}}
	}
	closed := model.NetworkPolicy{Inbound: allow()}
	for want, p := range map[string]*Policy{
		`"a/b" is not a name`:             {Name: "a/b", Rules: closed},
		`".." is not a name`:              {Name: "..", Rules: closed},
		"restricts nothing":               {Name: "p"},
		"subject: labels:":                {Name: "p", Subject: Subject{Labels: "a b"}, Rules: closed},
		"more than 1024 rules":            {Name: "p", Rules: model.NetworkPolicy{Inbound: allow(slices.Repeat([]*rule{{}}, MaxRules+1)...)}},
		"outbound rule 2: it is null":     second(nil),
		"outbound rule 2: ports: there":   second(&rule{Ports: slices.Repeat([]string{"1"}, MaxPorts+1)}),
		`outbound rule 2: ports: "http"`:  second(&rule{Ports: []string{"http"}}),
		"outbound rule 2: cidr: a rule":   second(&rule{Job: "a", CIDR: "10.0.0.0/8"}),
		"outbound rule 2: except:":        second(&rule{CIDR: "10.0.0.0/8", Except: []string{"11.0.0.0/8"}}),
		"outbound rule 2: job: use at":    second(&rule{Job: strings.Repeat("a", MaxText+1)}),
		"outbound rule 2: group: use at ": second(&rule{Group: "a\x1b[2J"}),
	} {
		if err := p.Validate(); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	group := &model.TaskGroup{Name: "b/c", NetworkPolicy: &closed}
	for _, p := range []*Policy{second(&rule{}), Closed("team"), OfGroup("team", "a", group)} {
		if err := p.Validate(); err != nil {
			t.Error(err)
		}
	}
	if OfGroup("team", "a", group).Name == OfGroup("team", "a/b", &model.TaskGroup{Name: "c", NetworkPolicy: &closed}).Name {
		t.Error("two groups share a policy's name")
	}
}

func TestInstanceHasFinalServiceNames(t *testing.T) {
	g := &model.TaskGroup{Name: "g", Meta: map[string]string{"a": "group", "b": "x"}, Services: []*model.Service{{Name: "${JOB}-api"}}}
	job := &model.Job{ID: "shop", Name: "shop", Meta: map[string]string{"a": "job"}, TaskGroups: []*model.TaskGroup{g}}
	i := InstanceOf(&model.Allocation{TaskGroup: "g"}, job, func(key string) bool { return key == "a" })
	if got := fmt.Sprint(i.Services, i.Labels); got != "[shop-api] map[a:group]" {
		t.Error(got)
	}
}

// ends are three instances in the namespace shop, two in ops, and two addresses outside the cluster.
var ends = func() map[string]End {
	all := map[string]End{"office": {Address: netip.MustParseAddr("192.0.2.7")}, "guest": {Address: netip.MustParseAddr("192.0.2.200")}}
	for name, namespace := range map[string]string{"web": "shop", "db": "shop", "cache": "shop", "probe": "ops", "tool": "ops"} {
		all[name] = End{Instance: &Instance{
			Namespace: namespace, JobID: name, Labels: map[string]string{"role": name}, NamespaceLabels: map[string]string{"team": namespace},
		}}
	}
	return all
}()

// reaches judges a connection such as "web>db:5432/tcp".
func reaches(s *Set, connection string) bool {
	from, rest, _ := strings.Cut(connection, ">")
	to, port, _ := strings.Cut(rest, ":")
	ports, _ := ParsePorts(port)
	consents := func(own, other End, d Direction) bool {
		if own.Instance == nil {
			return true
		}
		policies, rules := s.For(own.Instance, d)
		return len(policies) == 0 || slices.ContainsFunc(rules, func(r *Rule) bool { return r.Allows(other, ports[0].Protocol, ports[0].First) })
	}
	return consents(ends[from], ends[to], Outbound) && consents(ends[to], ends[from], Inbound)
}

func into(labels string, rules ...*rule) *Policy {
	return &Policy{Namespace: "shop", Subject: Subject{Labels: labels}, Rules: model.NetworkPolicy{Inbound: allow(rules...)}}
}

func outOf(labels string, rules ...*rule) *Policy {
	return &Policy{Namespace: "shop", Subject: Subject{Labels: labels}, Rules: model.NetworkPolicy{Outbound: allow(rules...)}}
}

// situations are those that Kubernetes' documentation of NetworkPolicy goes through, and a closed namespace.
var situations = []struct {
	name             string
	policies         []*Policy
	allowed, refused string
}{
	{"no policy", nil, "web>db:1 probe>db:1 guest>web:1 db>guest:1", ""},
	{"nothing in", []*Policy{into("")}, "web>probe:1 web>guest:1", "web>db:1 probe>web:1 guest>web:1"},
	{"everything in wins", []*Policy{into(""), into("", &rule{})}, "web>db:1 guest>db:1/sctp", ""},
	{"nothing out", []*Policy{outOf("")}, "probe>web:1 guest>web:1", "web>db:1 web>probe:1 web>guest:1"},
	{"everything out wins", []*Policy{outOf(""), outOf("", &rule{})}, "web>db:1 web>guest:1", ""},
	{"nothing at all", []*Policy{into(""), outOf("")}, "probe>tool:1", "web>db:1 probe>web:1 web>probe:1"},
	{
		"a database with three kinds of callers",
		[]*Policy{into("role=db",
			&rule{CIDR: "192.0.2.0/24", Except: []string{"192.0.2.128/25"}, Ports: []string{"5432/tcp"}},
			&rule{NamespaceLabels: "team=ops", Ports: []string{"5432/tcp"}}, &rule{Labels: "role=web", Ports: []string{"5432/tcp"}})},
		"office>db:5432 tool>db:5432 web>db:5432 guest>cache:1", "guest>db:5432 cache>db:5432 web>db:5433 web>db:5432/udp",
	},
	{"labels stay in the namespace", []*Policy{into("", &rule{Labels: "role in (web,probe)"})}, "web>db:1", "probe>db:1"},
	{"namespace and labels", []*Policy{into("", &rule{NamespaceLabels: "team=ops", Labels: "role=probe"})}, "probe>db:1", "tool>db:1 web>db:1"},
	{"namespace or labels", []*Policy{into("", &rule{NamespaceLabels: "team=ops"}, &rule{Labels: "role=web"})}, "tool>db:1 web>db:1", "cache>db:1"},
	{"a namespace by its name", []*Policy{outOf("", &rule{NamespaceLabels: NameLabel + "=ops"})}, "web>tool:1", "web>db:1 web>office:1"},
	{"several namespaces", []*Policy{outOf("", &rule{NamespaceLabels: "team in (ops,shop)"})}, "web>tool:1 web>db:1", "web>office:1"},
	{
		"a range of ports", []*Policy{outOf("role=db", &rule{CIDR: "192.0.2.0/24", Ports: []string{"7000-7010/tcp"}})},
		"db>guest:7000 db>guest:7010", "db>guest:6999 db>guest:7011 db>web:7000",
	},
	{"both ends consent", []*Policy{into("role=db", &rule{Job: "web"}), outOf("role=web", &rule{Job: "cache"})}, "web>cache:1", "web>db:1"},
	{"a closed namespace", []*Policy{Closed("shop"), into("role=db", &rule{Namespace: "ops", Job: "probe"})},
		"web>db:1 web>tool:1 probe>db:1", "probe>web:1 office>web:1"},
}

func TestWhoReachesWhom(t *testing.T) {
	for _, c := range situations {
		s := NewSet(slices.Values(c.policies))
		for want, connections := range map[bool]string{true: c.allowed, false: c.refused} {
			for connection := range strings.FieldsSeq(connections) {
				if reaches(s, connection) != want {
					t.Errorf("%s: %s should be allowed: %v", c.name, connection, want)
				}
			}
		}
	}
}

func TestClosedNamespaceDoesNotOpenDatabases(t *testing.T) {
	own := func(job string) *Policy {
		return OfGroup("team", job, &model.TaskGroup{Name: "main", NetworkPolicy: &model.NetworkPolicy{Inbound: allow(&rule{Job: "shop"})}})
	}
	set := NewSet(slices.Values([]*Policy{Closed("team"), own("db"), own("api")}))
	database := map[string]string{DatabaseLabel: "postgres"}
	for _, c := range []struct {
		job    string
		labels map[string]string
		want   string
	}{{"db", database, "shop"}, {"db-without-rules", database, "shop blog"}, {"api", nil, "shop blog"}} {
		policies, rules := set.For(&Instance{Namespace: "team", JobID: c.job, Group: "main", Labels: c.labels}, Inbound)
		var admitted []string
		for _, from := range []*Instance{{Namespace: "team", JobID: "shop"}, {Namespace: "team", JobID: "blog"}, {Namespace: "other", JobID: "wiki"}} {
			if len(policies) == 0 || slices.ContainsFunc(rules, func(r *Rule) bool { return r.Allows(End{Instance: from}, TCP, 5432) }) {
				admitted = append(admitted, from.JobID)
			}
		}
		if got := strings.Join(admitted, " "); got != c.want {
			t.Errorf("%s admits %q, want %q", c.job, got, c.want)
		}
	}
}
