package tags

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	hash   = "$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/"
	enable = "traefik.enable=true\n"
	host   = "R.rule=Host(`a.test`)\n"
)

// tagsOf returns the lines of a text as tags. R, M and S stand for the keys of the router r, the middleware m and the
// service s, and T for that of the router t.
func tagsOf(text string) (tags []string) {
	keys := map[string]string{"R": "routers.r", "T": "routers.t", "M": "middlewares.m", "N": "middlewares.n", "S": "services.s.loadbalancer"}
	for line := range strings.SplitSeq(text, "\n") {
		if first, rest, _ := strings.Cut(strings.TrimSpace(line), "."); keys[first] != "" {
			line = "traefik.http." + keys[first] + "." + rest
		}
		tags = append(tags, line)
	}
	return tags
}

// show writes a value as JSON without quotes.
func show(t testing.TB, value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), `"`, "")
}

func routesOf(t *testing.T, text string) string {
	routes, _, refusal := Read(Service{Names: []string{"web"}, Tags: tagsOf(text), ExposedByDefault: true})
	if refusal != nil {
		return "refused: " + refusal.Problem
	}
	var shown []string
	for _, r := range routes {
		shown = append(shown, show(t, r.Route)+r.Port)
	}
	return strings.Join(shown, " ")
}

func TestRules(t *testing.T) {
	for rule, want := range map[string]string{
		"Host(`A.test.`)":                               "{Hosts:[a.test],Path:/}",
		`host("a.test", "b.test")`:                      "{Hosts:[a.test,b.test],Path:/}",
		"Host(`a.test`)||Host(`a.test`)":                "{Hosts:[a.test],Path:/}",
		"Host(`a.test`) && PathPrefix(`/api/`)":         "{Hosts:[a.test],Path:/api}",
		"(Host(`a`) || Host(`b`)) && Path(`/x/`)":       "{Hosts:[a,b],Path:/x/,Exact:true}",
		"Host(`a`) || Host(`b`) && Path(`/x`)":          "{Hosts:[a],Path:/} {Hosts:[b],Path:/x,Exact:true}",
		"PathPrefix(`/x`, `/y`)":                        "{Hosts:[*],Path:/x} {Hosts:[*],Path:/y}",
		"Host(`a`) && Headers(`x-version`, `2`)":        "{Hosts:[a],Path:/,MatchHeaders:{X-Version:2}}",
		"HostRegexp(`{name:[a-z0-9-]+}.a.test`)":        "{Hosts:[*.a.test],Path:/}",
		"HostRegexp(`^.+\\.a\\.test$`)":                 "{Hosts:[*.a.test],Path:/}",
		"HostRegexp(`{any:.*}`) || HostRegexp(`a\\.b`)": "{Hosts:[*,a.b],Path:/}",
	} {
		if got := routesOf(t, "R.rule="+rule); got != want {
			t.Errorf("%s\n got %s\nwant %s", rule, got, want)
		}
	}
}

func TestRoutes(t *testing.T) {
	const (
		a    = "{Hosts:[a.test],Path:/"
		pair = host + "R.entrypoints=web\nT.rule=Host(`a.test`)\nT.entrypoints=websecure\nT.tls.certresolver=le\n"
		uses = host + "R.middlewares=m@docker\n"
		api  = "R.rule=Host(`a.test`) && PathPrefix(`/api/v1`)\nR.middlewares=m\n"
	)
	for _, c := range [][2]string{
		{"other\ntraefik.enable=false\n" + host, ""},
		{"traefik.enable=true", "{Path:/}"},
		{"M.compress=true", ""},
		{"traefik.enable=true\ntraefik.tcp.routers.db.rule=HostSNI(`*`)", ""},
		{" Traefik.HTTP.Routers.R.Rule = Host(`a.test`) \ntraefik.http.routers.r.entryPoints=WebSecure", a + ",HTTPS:required}"},
		{host + "R.entrypoints=web, websecure", a + ",HTTPS:optional}"},
		{host + "R.tls.domains[0].main=a.test", a + ",HTTPS:required}"},
		{host + "R.service=api@internal", ""},
		{host + "R.service=web@nomad", a + "}"},
		{host + "S.server.port=8443\nS.server.scheme=https\nS.sticky.cookie.name=id", a + ",StickyCookie:id,Protocol:https}8443"},
		{pair, a + ",HTTPS:optional}"},
		{pair + "R.middlewares=m\nM.redirectscheme.scheme=https", a + ",HTTPS:required}"},
		{pair + "T.middlewares=m\nM.ipwhitelist.sourcerange=10.0.0.0/8, ::1", a + ",Allow:[10.0.0.0/8,::1],HTTPS:required}"},
		// The service answered nothing but /api, and a redirect of the rest must not publish it.
		{pair[:len(host)] + "R.entrypoints=web\nR.middlewares=m\nM.redirectscheme.scheme=https\nT.rule=Host(`a.test`) && PathPrefix(`/api`)\nT.tls=true",
			a + "api,HTTPS:required}"},
		{host + "T.rule=Host(`a.test`)\nT.priority=99\nT.middlewares=m\nM.buffering.maxRequestBodyBytes=7", a + ",MaxBodyBytes:7}"},
		{uses + "M.ipallowlist.sourcerange=::1\nT.rule=Host(`a.test`)\nT.priority=1", a + ",Allow:[::1]}"},
		{api + "M.stripprefix.prefixes=/other,/api/v1/", a + "api/v1,StripPrefix:true}"},
		{api + "M.stripprefix.prefixes=/api", a + "api/v1,Rewrite:/v1}"},
		{uses + "M.addprefix.prefix=/admin", a + ",Rewrite:/admin}"},
		{uses + "M.chain.middlewares=n,m\nN.basicauth.users=ann:" + hash + "\nN.basicauth.removeheader=true",
			a + ",RequestHeaders:{Authorization:},BasicAuth:{Users:[ann:" + hash + "]}}"},
		{uses + "M.compress=true", a + ",Compress:true}"},
		{uses + "M.headers.accessControlAllowOriginList=https://b,https://c\nM.headers.accessControlAllowCredentials=true",
			a + ",CORS:{Origins:[https://b,https://c],Credentials:true}}"},
		{uses + "M.headers.accessControlAllowOriginList=*\nM.headers.accessControlAllowCredentials=true", a + ",CORS:{Origins:[*]}}"},
		{uses + "M.headers.accessControlAllowOriginList=null", a + ",ResponseHeaders:{Access-Control-Allow-Origin:null}}"},
		{uses + "M.forwardauth.address=http://auth:9091/v\nM.forwardauth.authResponseHeaders=A,B",
			a + ",ForwardAuth:{URL:http://auth:9091/v,CopyHeaders:[A,B]}}"},
		{uses + "M.ratelimit.average=5\nM.ratelimit.period=2\nM.ratelimit.burst=9", a + ",RateLimit:{Requests:5,Per:2000000000,Burst:9}}"},
		{uses + "M.headers.stsSeconds=9\nM.headers.stsPreload=true\nM.headers.frameDeny=true\nM.headers.customRequestHeaders.X-A=",
			a + ",RequestHeaders:{X-A:},ResponseHeaders:{Strict-Transport-Security:max-age=9; preload,X-Frame-Options:DENY}}"},
		{"R.rule=Host(`a.test`,`www.a.test`)\nR.middlewares=m\nM.redirectregex.regex=^https?://www\\.(.+)\n" +
			"M.redirectregex.replacement=https://${1}\nM.redirectregex.permanent=true",
			a + "} {Hosts:[www.a.test],Path:/,Redirect:{To:https://a.test,Status:301}}"},
		{uses + "M.redirectregex.regex=^http://(.*)\nM.redirectregex.replacement=https://$1", a + ",HTTPS:required}"},
		{uses + "M.redirectregex.regex=^https?://a.test/$\nM.redirectregex.replacement=https://a.test/admin/",
			a + ",Exact:true,Redirect:{To:https://a.test/admin/,DropPath:true}} " + a + "}"},
		{uses + "M.redirectregex.regex=https://(.*)/.well-known/(?:card|cal)dav\nM.redirectregex.replacement=https://${1}/dav",
			a + ".well-known/carddav,Redirect:{To:https://a.test/dav}} " + a + ".well-known/caldav,Redirect:{To:https://a.test/dav}} " + a + "}"},
		{uses + "M.redirectregex.regex=https?://([^/]*)(/.well-known[^#]*)\nM.redirectregex.replacement=https://${1}/index.php${2}",
			a + ".well-known,Redirect:{To:https://a.test/index.php/.well-known}} " + a + "}"},
		{"traefik.frontend.rule=Host:a.test, b.test;PathPrefixStrip:/x\ntraefik.port=81\ntraefik.frontend.auth.basic=ann:" + hash,
			"{Hosts:[a.test,b.test],Path:/x,StripPrefix:true,BasicAuth:{Users:[ann:" + hash + "]}}81"},
		{"traefik.ui.frontend.rule=Host:a.test\ntraefik.ui.port=81\ntraefik.api.frontend.rule=Host:b.test\ntraefik.api.port=82",
			"{Hosts:[b.test],Path:/}82 " + a + "}81"},
		{"urlprefix-/api strip=/api", "{Hosts:[*],Path:/api,Weight:100,StripPrefix:true,HTTPS:optional}"},
		{"urlprefix-a.test/ weight=0.2 proto=grpc allow=ip:10.0.0.0/8", a + ",Weight:25,Allow:[10.0.0.0/8],Protocol:h2c,HTTPS:optional}"},
		{"urlprefix-a.test:80/ redirect=301,https://a.test$path\nurlprefix-a.test/", a + ",Weight:100,HTTPS:required}"},
		{"urlprefix-a.test/old redirect=302,https://b.test$path", a + "old,Weight:100,Redirect:{To:https://b.test/old,Status:302},HTTPS:optional}"},
		{"urlprefix-:3306 proto=tcp", ""},
	} {
		if got := routesOf(t, c[0]); got != c[1] {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

// Each case has a harmless router too, which must not be served.
func TestRefusals(t *testing.T) {
	const uses = host + "R.middlewares=m\n"
	for _, c := range [][2]string{
		{host + "R.middlewares=auth@file", "define it beside the router"},
		{uses, "no service defines it"},
		{uses + "M.plugin.oidc.secret=x", `the kind "plugin" is not understood`},
		{uses + "M.digestauth.users=ann:realm:" + hash, "not understood"},
		{uses + "M.chain.middlewares=sso@file", "Traefik's own configuration"},
		{uses + "M.basicauth.usersfile=/users", "list its lines"},
		{uses + "M.basicauth.users=", "nobody could sign in"},
		{uses + "M.basicauth.users=ann:" + strings.ReplaceAll(hash, "$", "$$"), "doubled dollar signs"},
		{uses + "M.basicauth.users: ann:" + hash, "not understood"},
		{uses + "M.basicauth.users=ann:" + hash + "\nM.basicauth.headerfield=X-User", `"headerfield" is not understood`},
		{uses + "M.basicauth.users=ann:" + hash + "\nM.compress=true", "several kinds"},
		{uses + "M.ipallowlist.sourcerange=", "sourcerange is empty"},
		{uses + "M.ipallowlist.sourcerange=10.0.0.0/8\nM.ipallowlist.ipstrategy.depth=1", "-trusted-proxies"},
		{uses + "M.chain.middlewares=n,o\nN.ipallowlist.sourcerange=::1\ntraefik.http.middlewares.o.ipallowlist.sourcerange=::2", "only one"},
		{uses + "M.forwardauth.address=http://127.0.0.1:9091", "private to each node"},
		{uses + "M.headers.allowedhosts=a.test", "not understood"},
		{uses + "M.headers.customrequestheaders.a=${attr.x}", "only a node knows"},
		{uses + "M.redirectregex.regex=^https://a.test/u/([0-9]+)/x\nM.redirectregex.replacement=/", "simplify it"},
		{uses + "M.stripprefix.prefixes=/api", "only some"},
		{uses + "R.middlewares=n", "set twice"},
		{host + "R.middleware=m", "not understood"},
		{host + "traefik.http.router.r.middlewares=m", "not understood"},
		{host + "treafik.http.routers.r.middlewares=m", "does not begin with traefik."},
		{host + `"traefik.http.middlewares.m.basicauth.users: ann:` + hash, "does not begin with traefik."},
		{host + "traefik.tcp.routers.r.middlewares=m", "write http in place of tcp"},
		{host + "R.middlewares=", "empty name"},
		{host + "R.entrypoints=", "empty name"},
		{uses + "M.chain.middlewares=n,\nN.compress=true", "empty name"},
		{host + "R.entrypoints=lan", "may be a private one"},
		{host + "R.tls.options=mtls@file", "client certificates"},
		{host + "R.service=other", "defined elsewhere"},
		{host + "T.rule=Host(`a.test`)\nT.middlewares=m\nM.ipallowlist.sourcerange=::1", "the same requests"},
		{"R.rule=Host(``)", "empty argument"},
		{"R.rule=Host('a.test')", "backticks"},
		{"R.rule=Host(`a.test`", "it ends where"},
		{"R.rule=Host(`${meta.host}`)", "only a node knows"},
		{"R.rule=Host(`a`) && !Path(`/x`)", "cannot exclude"},
		{"R.rule=Host(`a`) && Method(`GET`)", "Method is not understood"},
		{"R.rule=Host(`a`) && ClientIP(`::1`)", "ipallowlist"},
		{"R.rule=HostRegexp(`^app-.+\\.test$`)", "more than a wildcard"},
		{"R.rule=" + strings.Repeat("(", 100), "nested"},
		{"urlprefix-/x auth=basic", `"auth" is not understood`},
		{"urlprefix-/x deny=ip:10.0.0.1", `"deny" is not understood`},
		{"urlprefix-a.test:9998/", "may be a private one"},
	} {
		got := routesOf(t, "traefik.http.routers.a.rule=Host(`open.test`)\n"+c[0])
		if !strings.HasPrefix(got, "refused: ") || !strings.Contains(got, c[1]) || strings.Contains(got, "H6uskkkW") || strings.Contains(got, "h6uskkkw") {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

func TestNotes(t *testing.T) {
	for text, want := range map[string]string{
		host + "R.middlewares=m\nM.compress.minresponsebodybytes=1":               "options of compress have no effect",
		"R.rule=PathPrefix(`/shop.v1.`)":                                          "but not /shop.v1.x",
		host + "traefik.consulcatalog.connect=true":                               "consulcatalog.connect has no effect",
		host + "traefik.tcp.routers.db.rule=HostSNI(`*`)":                         "TCP and UDP routers are not served",
		host + "R.entrypoints=web,lan":                                            `"lan" is not served`,
		"R.rule=PathPrefix(`/a`)\nR.middlewares=m\nM.ipallowlist.sourcerange=::1": "but not /a.php",
	} {
		if routes, notes, _ := Read(Service{Tags: tagsOf(text), ExposedByDefault: true}); len(routes) != 1 ||
			len(notes) != 1 || !strings.Contains(notes[0], want) {
			t.Errorf("%s: %d routes, and the notes %q", text, len(routes), notes)
		}
	}
}

func jobWith(id string, tags ...string) *model.Job {
	g := &model.TaskGroup{Name: "g", Networks: []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "http", To: 8080}}}}}
	for i, text := range tags {
		g.Services = append(g.Services, &model.Service{Name: fmt.Sprint("${JOB}", i), PortLabel: "http", Tags: tagsOf(enable + text)})
	}
	return &model.Job{ID: id, Name: id, TaskGroups: []*model.TaskGroup{g}}
}

func entriesShown(t *testing.T, j *model.Job, others ...*model.Job) string {
	entries, _ := Entries(j, Middlewares(append(others, j)))
	var shown []string
	for _, e := range entries {
		route := *e.Route
		if e.Served() && route.Redirect == nil && route.Timeout != routing.LongTimeout {
			t.Errorf("the timeout is %v, want %v", route.Timeout, routing.LongTimeout)
		}
		route.Timeout = 0
		shown = append(shown, fmt.Sprintf("%s:%s %s %s%s", e.Service, e.Port, e.Host, show(t, route), e.Problem))
	}
	return strings.Join(shown, "\n")
}

func TestEntries(t *testing.T) {
	const uses, allows = host + "R.middlewares=m", "M.ipallowlist.sourcerange="
	const closed = "j0:http a.test {Path:/,Closed:" + closedReason + "}"
	one, two := jobWith("one", allows+"::1"), jobWith("two", allows+"::2")
	blocks, canaries, portless := jobWith("j", host), jobWith("j", host+"T.rule=Host(`b.test`)"), jobWith("j", host)
	blocks.TaskGroups[0].Services[0].Routes = []*model.Route{{}}
	canaries.TaskGroups[0].Services[0].CanaryTags = tagsOf(enable + host)
	portless.TaskGroups[0].Services[0].PortLabel = ""
	for _, c := range [][2]string{
		{entriesShown(t, jobWith("j", "R.rule=Host(`${JOB}.test`,`b.test`)", "traefik.enable=true")),
			"j0:http j.test {Path:/}\nj0:http b.test {Path:/}\nj1:http  {Path:/}"},
		{entriesShown(t, jobWith("j", uses), one, one), "j0:http a.test {Path:/,Allow:[::1]}"},
		{entriesShown(t, jobWith("j", uses), one, two, one), closed + `middleware "m": two services define it differently: make them agree, or rename one`},
		{entriesShown(t, jobWith("j", uses, allows+"::3"), one, two), "j0:http a.test {Path:/,Allow:[::3]}\nj1:http  {Path:/}"},
		{entriesShown(t, jobWith("j", uses+"\nM.forwardauth.address=http://auth.service.consul:9091/v")),
			"j0:http a.test {Path:/,ForwardAuth:{URL:http://auth:9091/v}}"},
		{entriesShown(t, jobWith("j", host+"S.server.port=8080", "urlprefix-/x\n"+host+"S.server.port=${NOMAD_PORT_http}")),
			"j0:http a.test {Path:/}\nj1:http a.test {Path:/}\nj1:http * {Path:/x,Weight:100,HTTPS:optional}"},
		{entriesShown(t, jobWith("j", host+"S.server.port=9")),
			closed + `server.port is 9, and a route leads to its service's port, "http": make them agree, or move the router to a service with that port`},
		{entriesShown(t, jobWith("j", uses), jobWith("sso", "M.forwardauth.address=http://${NOMAD_IP_http}:${NOMAD_PORT_http}/")),
			"j0:http a.test {Path:/,ForwardAuth:{URL:http://sso0:8080/}}"},
		{entriesShown(t, portless), strings.Replace(closed, "http", "", 1) + "the service has no port: set port to the label of the port that speaks HTTP"},
		{entriesShown(t, canaries), "j0:http a.test {Path:/}\nj0:http b.test {Path:/,Canary:{}}"},
		{entriesShown(t, blocks), ""},
	} {
		if c[0] != c[1] {
			t.Errorf(" got %s\nwant %s", c[0], c[1])
		}
	}
}

func TestTagsMustEnable(t *testing.T) {
	j := jobWith("j", "")
	j.TaskGroups[0].Services[0].Tags = tagsOf(host + "urlprefix-b.test/")
	entries, notes := Entries(j, nil)
	if len(entries) != 1 || entries[0].Host != "b.test" || !strings.Contains(fmt.Sprint(notes), "without traefik.enable=true") {
		t.Errorf("%s, %q", show(t, entries), notes)
	}
}

func TestRefusedPathsAreClosed(t *testing.T) {
	const guarded = "\nR.middlewares=m\nM.ipallowlist.sourcerange=::1"
	const long, api = "R.rule=Host(`a`) || Host(`www.a.test`) || Host(`b`)", "T.rule=Host(`a`) && PathPrefix(`/api`)"
	for _, c := range [][]string{
		{"a/x b/x", "R.rule=Host(`a`,`b`) && PathPrefix(`/x`)\nR.middlewares=sso@file"},
		{"a/x", "R.rule=Host(`a`) && Path(`/x`) && ClientIP(`::1`) && !(Method(`GET`))"},
		{"a/x", "treafik.http.routers.r.rule=Host(`a`) && Path(`/x`)"},
		{"a/x", "traefik.frontend.rule=Host:a;PathPrefix:/x\ntraefik.frontend.auth.digest.users=x"},
		{"a/x", "urlprefix-a/x auth=basic\nurlprefix-:3306 proto=tcp"},
		{"unread", "R.rule=Host(``)"},
		// Traefik gave these requests to the guarded router.
		{"a/api", long + guarded, api},
		{"a/api", "R.rule=Host(`a`)\nR.priority=100" + guarded, api},
		{"a/", "R.rule=PathPrefix(`/admin`)" + guarded, "T.rule=Host(`a`)"},
		{"*/admin a/", "R.rule=PathPrefix(`/admin`)\nR.middlewares=sso@file", "T.rule=Host(`a`)"},
		// It did not.
		{"", "R.rule=Host(`a`)" + guarded, api},
		{"", long + guarded, api + "\nT.priority=99"},
		{"", "R.rule=Host(`a`) && PathPrefix(`/admin`)" + guarded, "T.rule=Host(`a`)"},
	} {
		entries, _ := Entries(jobWith("j", c[1:]...), nil)
		var got []string
		for _, e := range entries {
			if e.Closes() && !e.Served() {
				got = append(got, e.Host+e.Route.Path)
			} else if !e.Served() {
				got = append(got, "unread")
			}
		}
		if strings.Join(got, " ") != c[0] {
			t.Errorf("%q: %s", c, show(t, entries))
		}
	}
}

func TestWorkIsLimitedForTheWholeJob(t *testing.T) {
	rule := "R.rule=Host(`a`" + strings.Repeat(",`a`", 30) + ") && Path(`/`" + strings.Repeat(",`/`", 30) + ")"
	entries, _ := Entries(jobWith("j", slices.Repeat([]string{rule}, 60)...), nil)
	if first, last := entries[0], entries[len(entries)-1]; !first.Served() || !strings.Contains(last.Problem, "too many routes") {
		t.Errorf("%+v, %+v", first, last)
	}
}

func TestUses(t *testing.T) {
	for text, want := range map[string]bool{"http": false, "traefik.enable=false": false,
		"traefik.enable=true": true, "M.compress=true": true, "urlprefix-/": true} {
		j := jobWith("j", "")
		j.TaskGroups[0].Services[0].Tags = tagsOf(text)
		if got := Uses(j); got != want {
			t.Errorf("%s: %t", text, got)
		}
	}
}

// FuzzRead: any rule with any further tags gives a refusal, or valid routes of which no two match alike, and the same
// each time.
func FuzzRead(f *testing.F) {
	f.Add("(Host(`a`, \"b\") || HostRegexp(`{x:.+}.c`)) && PathPrefix(`/p`) && Header(`A`, `b`)",
		"R.middlewares=m\nM.chain.middlewares=n\nN.stripprefix.prefixes=/p")
	f.Add("Host(`www.a`) || Path(`/x`)", "R.middlewares=m\nM.redirectregex.regex=^https?://www\\.(.+)/(a|bc)?$\nM.redirectregex.replacement=https://$1")
	f.Add("HostRegexp(`^.+\\.a$`)",
		"T.entrypoints=web\nS.sticky=true\ntraefik.frontend.rule=Host:a;Path:/\nurlprefix-a:80/x redirect=301,https://$host$path weight=0.5")
	f.Fuzz(func(t *testing.T, rule, more string) {
		tags := append(tagsOf(more), "traefik.enable=true", "traefik.http.routers.r.rule="+rule)
		routes, notes, refusal := Read(Service{Tags: tags})
		again, notesAgain, refusalAgain := Read(Service{Tags: tags})
		if show(t, []any{routes, notes, refusal}) != show(t, []any{again, notesAgain, refusalAgain}) || refusal != nil && len(routes) > 0 {
			t.Fatalf("%v %v, then %v %v", routes, refusal, again, refusalAgain)
		}
		if refusal != nil {
			routes = Closed(Service{Tags: tags})
		}
		seen := map[string]bool{}
		for _, r := range routes {
			if problems := model.ValidateRoute("route", r.Route); len(problems) > 0 || seen[matchKey(r.Route)] {
				t.Fatalf("%s: %v", show(t, r), problems)
			}
			seen[matchKey(r.Route)] = true
		}
	})
}
