package compose

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	webService = `
  web:
    image: app
    restart: always
    labels:
      - traefik.enable=true
      - traefik.http.routers.web.rule=Host("shop.test")
      - traefik.http.services.web.loadbalancer.server.port=3000
`
	traefikService = `
  proxy:
    image: traefik:v3.1
    ports: ["80:80", "443:443"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
`
	usesGuard = "      - traefik.http.routers.web.middlewares=guard\n"
	guard     = "      - traefik.http.middlewares.guard."
)

func TestLabelsBecomeRoutes(t *testing.T) {
	inProject(t, map[string]string{
		".env":        "USERS='ann:$apr1$hunter2$x'\nTOKEN=hunter2\nAUTH_HOST=sso.test\n",
		"traefik.yml": "entryPoints:\n  lan: {address: ':8081'}\n  front:\n    address: ':443'\n    http: {middlewares: [guard@docker]}\n",
		"tls.yml":     "tls: {options: {default: {clientAuth: {caFiles: [ca.pem]}}}}",
		"named.yml":   "tls: {options: {strict: {clientAuth: {caFiles: [ca.pem]}}}}",
		"t.toml":      "[entryPoints.web.http]\nmiddlewares = ['sso@file']\n",
	})
	mounting := func(mount string) string {
		return strings.Replace(traefikService, "volumes: [", "volumes: ['"+mount+"', ", 1)
	}
	const allows = "    labels:\n" + guard + "ipallowlist.sourcerange=10.0.0.0/8\n"
	const points = "    command: --entrypoints.web.address=:80 --entrypoints.websecure.address=:443 "
	publishing := func(ports string) string {
		return webService + strings.Replace(traefikService, `"80:80", "443:443"`, ports, 1) + points
	}
	const constrained = traefikService + "    command: ['--providers.docker.constraints=Label(`zone`, `public`)']"
	const api = "  api: {image: a, labels: [traefik.enable=true, 'traefik.http.routers.api.rule=Host(`shop.test`) && Path(`/api`)']}\n"
	notEnabled, served := strings.Replace(webService, "traefik.enable", "x", 1), []string{"weight"}
	for name, c := range map[string]struct {
		services  string
		want, not []string
	}{
		"unpublished port": {webService + "      - team=shop\n",
			[]string{`Traefik router "web": shop.test/ leads to port 3000`, `port = "3000"`, `route { host = "shop.test" weight = 100 timeout = "24h0m0s" }`,
				`labels = { team = "shop" }`}, []string{"traefik.enable"}},
		"Traefik is left out": {webService + usesGuard + "    depends_on: [proxy]\n    networks: [edge]" + traefikService +
			allows + "    networks: [edge]\n    gpus: all\nnetworks: {edge: {external: true}}",
			[]string{"service proxy: it is not needed", `allow = ["10.0.0.0/8"]`, "need not exist"}, []string{"refused", `job "proxy"`, "depends_on \""}},
		"with its socket proxy": {webService + "  proxy: {image: traefik, ports: ['80:80'], command: " +
			"[--providers.docker.endpoint=tcp://sock:2375]}\n  sock: {image: s, volumes: ['/run/docker.sock:/s']}",
			[]string{"service sock: it is not needed", "route {"}, []string{"refused"}},
		"with an unread configuration and a socket proxy": {webService +
			"  proxy: {image: traefik, ports: ['80:80'], volumes: ['/absent:/etc/traefik']}\n  sock: {image: socket-proxy, volumes: ['/run/docker.sock:/s']}",
			[]string{"service sock: it is not needed", "route {"}, []string{"refused"}},
		"another proxy stays": {webService + "  front: {image: caddy, ports: ['443:443']}",
			[]string{"because front has port 80 or 443", `"traefik.enable" = "true"`, `job "front"`}, []string{"route {"}},
		"Traefik without the socket stays": {webService + "  proxy: {image: traefik, ports: ['80:80']}", []string{`job "proxy"`}, []string{"route {"}},
		"not enabled": {strings.Replace(webService, "traefik.enable", "x", 1) + traefikService + "    command: --providers.docker.exposedByDefault=false",
			[]string{"without traefik.enable=true"}, []string{"route {"}},
		"middleware of an entry point": {webService + "      - traefik.http.routers.web.entrypoints=front" +
			mounting("./traefik.yml:/etc/traefik/traefik.yml") + allows,
			[]string{`allow = ["10.0.0.0/8"] timeout = "24h0m0s" https = "required"`}, nil},
		"private entry point": {webService + "      - traefik.http.routers.web.entrypoints=lan" + mounting(".:/etc/traefik"),
			[]string{"refused", "private"}, served},
		"Traefik on loopback": {webService + "      - traefik.http.routers.web.entrypoints=web" +
			strings.Replace(traefikService, "80:80", "127.0.0.1:80:80", 1) + "    command: --entrypoints.web.address=:80",
			[]string{"refused", "published only at 127.0.0.1"}, served},
		"configuration on a node": {webService + mounting("/absent/traefik:/etc/traefik"), []string{"/absent/traefik is not read", "route {"}, nil},
		"unread configuration":    {webService + mounting("./t.toml:/traefik.toml"), []string{"refused", "only YAML is read"}, served},
		"unknown middleware": {webService + "      - traefik.http.routers.web.middlewares=sso@file",
			[]string{`differs c.yaml:5: service web: labels: no route leads here`}, served},
		"users from .env": {webService + usesGuard + guard + "basicauth.users=${USERS},bob:$$apr1$$a$$b",
			[]string{"port 3000, behind a password", `basic_auth { variable = "compose/p/users/web/guard" }`, `"users":"ann:$apr1$hunter2$x\nbob:$apr1$a$b\n"`},
			nil},
		"secret header": {webService + usesGuard + guard + "headers.customrequestheaders.Authorization=Bearer ${TOKEN}",
			[]string{"${TOKEN} looks secret"}, served},
		"secret in a message": {webService + usesGuard + guard + "stripprefix.prefixes=/${TOKEN}", []string{`strips "/${TOKEN}"`}, nil},
		"a host is no secret": {strings.Replace(webService, "shop.test", "${AUTH_HOST}", 1), []string{`host = "sso.test"`}, nil},
		"the image's port": {"\n  web: {image: redis, deploy: {labels: {traefik.enable: 'true', traefik.http.routers.r.rule: 'Host(`a`)'}}}",
			[]string{"leads to port 6379", "route {"}, []string{"traefik.enable"}},

		"Traefik's timeout": {webService + traefikService + points + "--serversTransport.forwardingTimeouts.responseHeaderTimeout=1800",
			[]string{`timeout = "30m0s"`}, nil},
		"Traefik's options": {webService + traefikService + points +
			"--certificatesresolvers.le.acme.dnschallenge.provider=x --entrypoints.web.http.sanitizePath=false --log.level=INFO",
			[]string{"steppe dns connect", "entrypoints.web.http.sanitizepath has no counterpart"}, []string{"log.level"}},
		"attributes for labels": {webService + usesGuard + guard +
			"headers.framedeny=true\n    x-steppe: {route: {timeout: 10m, compress: true, response_headers: {x-a: 1}, cors: {origins: '*'}}}",
			[]string{`timeout = "10m0s" compress = true`, `"x-a" = "1"`, "DENY", `cors { origins = ["*"] }`}, []string{"refused"}},
		"routes without labels": {"\n  web: {image: a, x-steppe: {route: {port: 81}, routes: [{host: " +
			"A.test, basic_auth: {variable: u}}, {host: b.test, basic_auth: {users: '${USERS}'}}]}}",
			[]string{"a.test/ leads to port 81, behind a password", `variable = "u"`, `variable = "compose/p/users/web/x-steppe-routes-1"`},
			[]string{"refused"}},
		"a mistyped attribute": {webService + "    x-steppe: {route: {alow: ['::1']}}",
			[]string{"refused", "x-steppe.route.alow: it is not known"}, []string{"weight ="}},
		"an empty list":          {webService + "    x-steppe: {route: {allow: []}}", []string{"refused", "it is empty"}, served},
		"a wrong value":          {webService + "    x-steppe: {route: {timeout: 5, https: never}}", []string{"must be a duration", `"never"`}, served},
		"a secret attribute":     {webService + "    x-steppe: {route: {request_headers: {A: 'b ${TOKEN}'}}}", []string{"${TOKEN} looks secret"}, served},
		"attributes for nothing": {"\n  web: {image: a, x-steppe: {route: {timeout: 1m}}}", []string{"refused", "write routes:"}, served},
		"outside a service":      {webService + "x-steppe: {route: {allow: '::1'}}", []string{"refused", "only below a service"}, nil},
		"a login as text":        {webService + `    x-steppe: {route: {login: "true"}}`, []string{"login {"}, []string{"refused"}},
		"a login that is none":   {webService + `    x-steppe: {route: {login: ""}}`, []string{"must be true or false"}, served},
		"a mistyped extension":   {webService + "    x-Steppe: {route: {login: true}}", []string{"the host would be open"}, served},
		"a login below deploy":   {webService + "    deploy: {x-steppe: {route: {login: true}}}", []string{"the host would be open"}, served},
		"a login as a label":     {webService + "      - steppe.io/login=true", []string{"is for an Ingress"}, served},
		"a login at the top":     {webService + "    x-steppe: {release: a}\nx-steppe: {route: {login: true}}", []string{"move it there"}, nil},

		"other proxies": {"\n  web: {image: a, labels: {caddy: a.test}, environment: [VIRTUAL_HOST=a.test, SERVICE_FQDN_WEB], x-ports: [a.test:80/https]}",
			[]string{"caddy is for Caddy", "VIRTUAL_HOST is for nginx-proxy", "is for Coolify", "is for Uncloud"}, served},

		"not enabled, without Traefik": {notEnabled, []string{"without traefik.enable=true"}, served},
		"exposed by default":           {notEnabled + traefikService, served, nil},
		"no rule": {"\n  sso: {image: s, labels: [traefik.enable=true, traefik.http.routers.sso.middlewares=x]}" + traefikService,
			[]string{"it has no rule"}, []string{"route {", "refused"}},
		"a mistyped router": {webService + "      - traefik.http.routers.wbe.middlewares=guard",
			[]string{"middlewares but no rule"}, served},
		"a mistyped prefix": {webService + strings.Replace(usesGuard, "traefik", "treafik", 1), []string{"does not begin with"}, served},
		"closed": {webService + strings.Replace(api, "]}", ", traefik.http.routers.api.middlewares=sso@file]}", 1),
			[]string{`path = "/api" exact = true closed = "`, "weight", "shop.test/api is closed"}, nil},
		"closed without a network": {webService + "    network_mode: none", []string{"closed = "}, served},
		"a bypassed guard": {webService + usesGuard + guard +
			"ipallowlist.sourcerange=::1\n      - traefik.http.routers.web.priority=100\n" + api, []string{"Traefik preferred", "exact = true closed"}, nil},
		"one route twice": {webService + strings.Replace(webService, "web:", "web2:", 1),
			[]string{"refused", "already a route of service web"}, nil},
		"unmet constraint": {webService + constrained, []string{"refused", "constraints"}, served},
		"met constraint":   {webService + "      - zone=public" + constrained, served, []string{"refused"}},
		"private default": {publishing(`"80:80", "10.0.0.1:81:81"`) + "--entrypoints.lan.address=:81 --entrypoints.lan.asDefault",
			[]string{"refused", "only at 10.0.0.1"}, served},
		"only loopback": {publishing(`"127.0.0.1:80:80"`), []string{"refused", "may be a private one"}, served},
		"no ports":      {publishing(""), []string{"refused", "does not publish its port"}, served},
		"no ports, and an unread configuration": {webService + "  proxy: {image: traefik, volumes: ['/absent:/etc/traefik', '/run/docker.sock:/s']}",
			[]string{"refused", "publishes no port"}, served},
		"private HTTPS": {strings.Replace(publishing(`"80:80", "100.64.0.5:443:443"`), "labels:",
			"labels:\n      - traefik.http.routers.web.tls=true", 1), []string{"refused", "only at 100.64.0.5"}, served},
		"redirect to a private port": {publishing(`"80:80"`) + "--entrypoints.web.http.redirections.entrypoint.to=websecure",
			[]string{"refused", "does not publish"}, served},
		"a public address": {publishing(`"203.0.113.5:80:80"`), served, []string{"refused"}},
		"version 1": {webService + traefikService +
			"    command: ['--entryPoints=Name:http Address::80 WhiteList.SourceRange:::1', '--entryPoints=Name:https Address::443']",
			[]string{"refused", "entry point http "}, served},
		"client certificates": {webService + mounting("./tls.yml:/d/tls.yml") + points + "--providers.file.directory=/d",
			[]string{"refused", "tls.yml has clientAuth"}, served},
		"client certificates in a directory": {webService + mounting(".:/d") + points + "--providers.file.directory=/d",
			[]string{"tls.yml has clientAuth"}, served},
		"unused client certificates": {webService + mounting("./named.yml:/d.yml") + points + "--providers.file.filename=/d.yml",
			served, []string{"refused"}},
		"profile is off": {webService + traefikService + allows + "    profiles: [edge]\n" + points +
			"--entrypoints.web.http.middlewares=guard", []string{"behind an allow list", "routes of other projects"}, nil},
		"built": {webService + traefikService + "    build: .", []string{"build puts into its image is not read"}, nil},
		"another service's network": {webService + "    network_mode: service:vpn\n  vpn: {image: vpn}",
			[]string{`name = "vpn" port = "3000"`, "route {"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			must(t, os.WriteFile("c.yaml", []byte("services:"+c.services+"\n"), 0o600))
			got := outcome(t, convert.Options{}, "c.yaml")
			contains(t, got, c.want...)
			for _, text := range c.not {
				if strings.Contains(got, text) {
					t.Errorf("%q is in:\n%s", text, got)
				}
			}
		})
	}
}

func TestForwardAuthFollowsRenaming(t *testing.T) {
	const text = "services:" + webService + usesGuard + guard + "forwardauth.address=http://sso:9091/verify\n  auth: {image: auth, container_name: sso}\n"
	var others []*model.Job
	for _, c := range [][2]string{{"blog", "auth"}, {"wiki", "wiki-auth"}} {
		site := Site{Name: c[0], Others: seq.Map(others, (*model.Job).Outline)}
		jobs := applied(t, site, convert.Options{}, strings.Replace(text, "shop.test", c[0]+".test", 1))
		others = listOf(jobs)
		asked, offered := "", false
		for _, job := range others {
			for _, s := range job.TaskGroups[0].EachService {
				offered = offered || s.Name == c[1] && s.VirtualPort == 9091
				for _, r := range s.Routes {
					asked += r.ForwardAuth.URL
				}
			}
		}
		if asked != "http://"+c[1]+":9091/verify" || !offered {
			t.Errorf("%s asks %s; offered: %t", c[0], asked, offered)
		}
	}
}

func TestRoutesBesideExistingJobs(t *testing.T) {
	serving := listOf(applied(t, Site{Name: "shop"}, convert.Options{}, "services:"+webService))
	closed := listOf(applied(t, Site{Name: "shop"}, convert.Options{}, "services:"+webService+usesGuard))
	for _, c := range []struct {
		site           Site
		services, want string
		refusals       int
	}{
		{Site{Others: seq.Map(serving, (*model.Job).Outline)}, webService, "already a route of job web", 1},
		{Site{Others: seq.Map(closed, (*model.Job).Outline)}, webService, "leads to port", 0},
		{Site{Own: closed}, webService + usesGuard, "no route leads here", 0},
		{Site{Own: serving}, strings.Replace(webService, "web:", "next:", 1), "apply with -prune", 0},
		{Site{Own: serving}, strings.Replace(webService, "web:", "next:", 1) + "  web: {image: app}", "leads to port", 0},
	} {
		c.site.Name = "shop"
		r, err := Apply([]convert.Source{{Name: "c.yaml", Data: []byte("services:" + c.services)}},
			convert.Options{}, func(Outline) (Site, error) { return c.site, nil })
		must(t, err)
		if r.Count(convert.Refused) != c.refusals || !strings.Contains(fmt.Sprint(seq.Map(r.Notes, func(n convert.Note) string { return n.Text })), c.want) {
			t.Errorf("no %q in %v", c.want, r.Notes)
		}
		if c.refusals > 0 && strings.Contains(string(r.Jobs[0].HCL), "route {") {
			t.Errorf("it closes the other job's route:\n%s", r.Jobs[0].HCL)
		}
	}
}

func TestMistypedLabelKeepsTheRoutes(t *testing.T) {
	site := Site{Name: "shop"}
	site.Own = listOf(applied(t, site, convert.Options{}, "services:"+webService))
	source := convert.Source{Name: "c.yaml", Data: []byte("services:" + webService + usesGuard)}
	r, err := Apply([]convert.Source{source}, convert.Options{}, func(Outline) (Site, error) { return site, nil })
	must(t, err)
	if r.Count(convert.Refused) != 1 {
		t.Errorf("the job would lose its route: %v", r.Notes)
	}
}

func TestAutoscalingDoesNotEndSilently(t *testing.T) {
	const field = "x-steppe: {scaling: {min: 2, max: 5, cpu: 70, in_flight: 0.5}}"
	site := Site{Name: "shop"}
	site.Own = listOf(applied(t, site, convert.Options{}, "services:"+webService+"    "+field))
	r, err := Apply([]convert.Source{{Name: "c.yaml", Data: []byte("services:" + webService)}},
		convert.Options{}, func(Outline) (Site, error) { return site, nil })
	must(t, err)
	contains(t, fmt.Sprint(seq.Map(r.Notes, func(n convert.Note) string { return n.Text })), "autoscaling ends", field)
}
