package kubernetes

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

const (
	nginxPrefix = "nginx.ingress.kubernetes.io/"
	// oldNginxPrefix is the annotation prefix that early versions of the nginx ingress controller read.
	oldNginxPrefix  = "ingress.kubernetes.io/"
	classAnnotation = "kubernetes.io/ingress.class"
	// loginAnnotation puts the cluster's login in front of an Ingress. Those with its name and -roles or -open give the details.
	loginAnnotation = kube.LoginAnnotation
)

// nginxRules covers the ingress-nginx annotations that have no equivalent and do not restrict access.
var nginxRules = []rule{
	{`use-regex service-upstream proxy-buffering proxy-request-buffering proxy-buffer-size proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size
		client-body-buffer-size proxy-http-version proxy-next-upstream proxy-next-upstream-timeout proxy-next-upstream-tries
		enable-access-log enable-rewrite-log enable-opentracing enable-opentelemetry http2-push-preload connection-proxy-header preserve-trailing-slash
		ssl-ciphers ssl-prefer-server-ciphers websocket-services auth-cache-key auth-cache-duration auth-keepalive`,
		dropped, "it tunes nginx, and the ingress needs no such setting"},
	{`affinity-mode affinity-canary-behavior session-cookie-expires session-cookie-max-age session-cookie-path session-cookie-samesite session-cookie-secure
		session-cookie-hash session-cookie-domain session-cookie-change-on-failure session-cookie-conditional-samesite-none`,
		differs, "the ingress chooses the cookie's attributes"},
	{"proxy-connect-timeout", differs, "the ingress tries to connect for 30 seconds, or for the route's timeout if that is shorter"},
	{"load-balance upstream-hash-by", differs, "requests are spread over all instances; affinity: cookie keeps a client on one"},
	{"auth-signin auth-signin-redirect-param", differs, "a client that is not signed in gets the response of auth-url, so let that redirect"},
	{"custom-http-errors default-backend", differs, "clients get the service's own error pages"},
	{"from-to-www-redirect server-alias", differs, "only the hosts of the rules are served: add a rule for the other name"},
	{"limit-connections limit-rate limit-rate-after limit-whitelist limit-allowlist", differs, "only limit-rps or limit-rpm applies, to all clients"},
	{"enable-cors cors-allow-origin cors-allow-methods cors-allow-headers cors-allow-credentials cors-expose-headers cors-max-age",
		dropped, "enable-cors is not true"},
	{"proxy-redirect-from proxy-redirect-to proxy-cookie-domain proxy-cookie-path", differs, "the service's responses are not rewritten"},
}

// controllers lists the annotation domains of other ingress controllers. harmlessWords lists the name prefixes of annotations
// that do not restrict access.
const (
	controllers = `ingress.kubernetes.io nginx.org nginx.com haproxy.org haproxy-ingress.github.io konghq.com projectcontour.io networking.gke.io
		ingress.cilium.io ingress.pomerium.io k8s.apisix.apache.org higress.io haproxy.router.openshift.io`
	harmlessWords = `scheme target-type target-group-attributes healthcheck healthy-threshold unhealthy-threshold success-codes listen-ports
		certificate-arn ssl-policy
		ssl-redirect tags group. load-balancer-name ip-address-type subnets managed-certificates router.tls.certresolver router.priority
		websocket proxy-connect-timeout
		proxy-read-timeout backends forwarding-rule https-forwarding-rule target-proxy https-target-proxy url-map`
	guardWords = "auth allow whitelist deny block snippet middleware plugin policy waf secur internal private"
)

// annotations are the settings of all routes of an Ingress.
type annotations struct {
	*document
	// unread holds the nginx annotations that have not been consumed yet, without their prefix.
	unread map[string]string

	route            model.Route
	rewrite, appRoot string
	httpsIfTLS       string
	canary           *canary
	// issued is set if the annotations ask cert-manager to create the TLS Secrets.
	issued bool
}

func (d *document) annotationLine(key string) int {
	return origin{child(d.node, "metadata", "annotations")}.line(key)
}

func (d *document) readAnnotations() *annotations {
	o := &annotations{document: d, unread: map[string]string{}}
	for _, key := range keys(d.Metadata.Annotations) { // nginx's present prefix sorts after the old one, and wins
		value := strings.TrimSpace(d.Metadata.Annotations[key])
		if name, found := strings.CutPrefix(strings.TrimPrefix(key, "nginx."), oldNginxPrefix); found {
			o.unread[name] = value
		} else {
			o.foreign(key, value)
		}
	}
	o.rewrite, o.appRoot = o.take("rewrite-target"), o.take("app-root")
	o.transport()
	o.limits()
	o.basicAuth()
	o.forwardAuth()
	o.login()
	o.redirect()
	o.balancing()
	o.cors()
	o.snippets()
	for _, name := range keys(o.unread) {
		if r, _ := ruleFor(nginxRules, name); r != nil {
			o.note(o.lineOf(name), r.verdict, "%s: %s", name, r.text)
		} else if o.unread[name] != "false" {
			o.refuse(name, "it is not understood, and skipping it could drop a protection: delete it if the service is safe without it")
		}
	}
	return o
}

// foreign handles an annotation that does not belong to ingress-nginx.
func (o *annotations) foreign(key, value string) {
	domain, name, _ := strings.Cut(key, "/")
	line := o.annotationLine(key)
	ofController := slices.ContainsFunc(strings.Fields(controllers), func(c string) bool { return strings.HasSuffix(domain, c) })
	harmless := slices.ContainsFunc(strings.Fields(harmlessWords), func(word string) bool { return strings.HasPrefix(name, word) })
	guards := slices.ContainsFunc(strings.Fields(guardWords), func(word string) bool {
		return strings.Contains(strings.TrimSuffix(strings.ToLower(key), "author"), word)
	})
	switch {
	case key == classAnnotation, key == lastApplied, key == loginAnnotation, key == loginAnnotation+"-roles", key == loginAnnotation+"-open":
	case (domain == "steppe" || domain == "steppe.io") && key != kube.PublicAnnotation:
		o.note(line, refused, "%s: it is not known: write %s, %[2]s-roles or %[2]s-open", key, loginAnnotation)
	case strings.HasSuffix(domain, "cert-manager.io"), domain == "certmanager.k8s.io", key == "kubernetes.io/tls-acme":
		o.issued = o.issued || strings.HasSuffix(name, "issuer") || value == "true" && name == "tls-acme"
		o.note(line, mapped, "%s: the cluster gets the certificates, once steppe ingress set -email ADDRESS has turned that on", key)
	case key == "kubernetes.io/ingress.allow-http":
		if value == "false" {
			o.route.HTTPS = model.HTTPSRequired
		}
	case name == "router.entrypoints" && !slices.ContainsFunc(list(value), func(point string) bool { return tags.UsualPort(point) == 0 }), name == "router.tls":
		if value != "false" && !slices.ContainsFunc(list(value), func(point string) bool { return tags.UsualPort(point) == 80 }) {
			o.route.HTTPS = model.HTTPSRequired
		}
	case ofController && harmless && !soundsPrivate(value):
		o.note(line, differs, "%s: it is for another controller, and has no effect", key)
	case ofController, guards && !strings.HasSuffix(domain, "helm.sh"):
		o.note(line, refused, "%s: it is not understood, and skipping it could drop a protection: delete it if the service is safe without it", key)
	default:
		o.note(o.Metadata.line("annotations"), dropped, "annotations: those of other tools have no effect")
	}
}

func (o *annotations) login() {
	all := o.Metadata.Annotations
	value, given := all[loginAnnotation]
	roles, hasRoles := all[loginAnnotation+"-roles"]
	login := &model.RouteLogin{Roles: list(roles), Open: list(all[loginAnnotation+"-open"])}
	switch line := o.annotationLine(loginAnnotation); {
	case (!given || value == "false") && !hasRoles && len(login.Open) == 0:
	case value != "true":
		o.note(line, refused, `%s: write "true", or else delete it together with its roles and open paths`, loginAnnotation)
	case hasRoles && len(login.Roles) == 0:
		o.note(line, refused, "%s-roles: it is empty: list roles, or delete it", loginAnnotation)
	default:
		if !hasRoles {
			login.Roles = nil
		}
		o.route.Login, o.route.HTTPS, o.httpsIfTLS = login, model.HTTPSAuto, model.HTTPSAuto
	}
}

func (o *annotations) take(name string) string {
	value := o.unread[name]
	delete(o.unread, name)
	return value
}

func (o *annotations) lineOf(name string) int {
	if _, found := o.Metadata.Annotations[nginxPrefix+name]; found {
		return o.annotationLine(nginxPrefix + name)
	}
	return o.annotationLine(oldNginxPrefix + name)
}

func (o *annotations) refuse(name, why string) { o.note(o.lineOf(name), refused, "%s: %s", name, why) }

// number consumes an annotation whose value is an integer with an optional unit.
func (o *annotations) number(name, unit string, otherwise int) int {
	text := o.take(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(strings.TrimSuffix(text, unit), 10, 24)
	if err != nil {
		o.refuse(name, "it is not a whole number below 16 million: correct it")
		return otherwise
	}
	return int(n)
}

func list(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
}

func (o *annotations) transport() {
	redirect := strings.ToLower(o.take("ssl-redirect"))
	switch {
	case strings.EqualFold(o.take("force-ssl-redirect"), "true"), o.route.HTTPS == model.HTTPSRequired:
		o.route.HTTPS, o.httpsIfTLS = model.HTTPSRequired, model.HTTPSRequired
	default:
		o.route.HTTPS = model.HTTPSOptional
		o.httpsIfTLS = cmp.Or(map[string]string{"true": model.HTTPSRequired, "false": model.HTTPSOptional}[redirect], model.HTTPSAuto)
	}
	switch strings.ToUpper(o.take("backend-protocol")) {
	case "", "HTTP":
	case "HTTPS", "GRPCS":
		o.route.Protocol = model.RouteHTTPS
	case "GRPC":
		o.route.Protocol = model.RouteH2C
	default:
		o.refuse("backend-protocol", "the ingress speaks HTTP, HTTPS, GRPC and GRPCS: put a web server in front of the application")
	}
	o.route.Timeout = time.Duration(o.number("proxy-read-timeout", "s", 0)) * time.Second
	if sending := time.Duration(o.number("proxy-send-timeout", "s", 0)) * time.Second; sending > cmp.Or(o.route.Timeout, model.DefaultRouteTimeout) {
		o.route.Timeout = sending
	}
	for name, header := range map[string]string{"upstream-vhost": "Host", "x-forwarded-prefix": "X-Forwarded-Prefix"} {
		if value := o.unread[name]; value != "" && !strings.Contains(value, "$") {
			o.route.RequestHeaders = withHeader(o.route.RequestHeaders, header, o.take(name))
		}
	}
}

func (o *annotations) limits() {
	size := strings.ToLower(o.take("proxy-body-size"))
	digits := strings.TrimRight(size, "kmg")
	shift, known := map[string]int{"": 0, "k": 10, "m": 20, "g": 30}[size[len(digits):]]
	n, err := strconv.ParseUint(digits, 10, 32)
	if size != "" && (err != nil || !known) {
		o.refuse("proxy-body-size", "it is not a size: write it like 8m")
	}
	o.route.MaxBodyBytes = int64(n) << shift
	for _, name := range []string{"whitelist-source-range", "allowlist-source-range"} {
		if ranges := list(o.take(name)); len(ranges) > 0 && o.route.Allow != nil && !slices.Equal(ranges, o.route.Allow) {
			o.refuse(name, "whitelist-source-range lists other addresses: delete one of them")
		} else if len(ranges) > 0 {
			o.route.Allow = ranges
		}
	}
	perSecond, perMinute, burst := o.number("limit-rps", "", 0), o.number("limit-rpm", "", 0), o.number("limit-burst-multiplier", "", 5)
	if perMinute > 0 {
		o.route.RateLimit = &model.RouteRateLimit{Requests: perMinute, Per: time.Minute, Burst: perMinute * burst}
	} else if perSecond > 0 {
		o.route.RateLimit = &model.RouteRateLimit{Requests: perSecond, Burst: perSecond * burst}
	}
	if perMinute > 0 && perSecond > 0 {
		o.note(o.lineOf("limit-rps"), differs, "limit-rps: a route has one limit, which is that of limit-rpm")
	}
}

func (o *annotations) basicAuth() {
	kind, secret, format, realm := o.take("auth-type"), o.take("auth-secret"), o.take("auth-secret-type"), o.take("auth-realm")
	secret = strings.TrimPrefix(secret, o.namespace+"/")
	switch {
	case kind == "" && secret == "":
	case kind != "basic":
		o.refuse("auth-type", "only basic is supported: write that")
	case !plainName().MatchString(secret):
		o.refuse("auth-secret", "it must name a Secret of the Ingress's namespace: copy the Secret there")
	case format != "" && format != "auth-file":
		o.refuse("auth-secret-type", "only auth-file is supported: put the lines of htpasswd under the Secret's key auth")
	default:
		s := o.store("Secret", reference{Name: secret})
		o.route.BasicAuth = &model.RouteBasicAuth{Realm: realm, Variable: s.path()}
		if s.items == nil && o.variable(s) == nil {
			advice := strings.TrimSuffix(o.putLine(s, "users"), "VALUE") + "@FILE" // same wording as the servers' message
			o.note(o.lineOf("auth-secret"), differs, "auth-secret: Secret %q is not in these files, and nobody can sign in without it: %s", secret, advice)
		}
		for _, line := range strings.Fields(strings.Join(slices.Collect(maps.Values(s.items)), "\n")) {
			if _, _, err := model.ParseUser(line); err != nil && !s.earlier {
				o.note(o.lineOf("auth-secret"), differs, "auth-secret: a user of Secret %q cannot sign in: %v", secret, err)
			}
		}
	}
}

func (o *annotations) forwardAuth() {
	url, headers := o.take("auth-url"), list(o.take("auth-response-headers"))
	if url == "" {
		return
	}
	scheme, rest, _ := strings.Cut(url, "://")
	end := strings.IndexAny(rest+"/", ":/?#")
	host := strings.TrimSuffix(strings.TrimSuffix(rest[:end], "."), ".cluster.local")
	host, inCluster := strings.CutSuffix(host, ".svc")
	name, namespace, _ := strings.Cut(host, ".")
	switch {
	case strings.Contains(url, "$"):
		o.refuse("auth-url", "nginx's variables are not filled in: write the address of the Service, such as http://oauth2-proxy:4180/oauth2/auth")
		return
	case namespace == o.namespace:
		url = scheme + "://" + name + rest[end:]
	case inCluster:
		o.refuse("auth-url", "a route can only ask a Service of its own namespace: run one there, or write its public URL")
		return
	}
	o.route.ForwardAuth = &model.RouteForwardAuth{URL: url}
	if len(headers) > 0 {
		o.route.ForwardAuth.CopyHeaders = headers
	}
}

func (o *annotations) redirect() {
	for _, kind := range []struct {
		name   string
		status int
	}{{"permanent-redirect", 301}, {"temporal-redirect", 302}} {
		to, status := o.take(kind.name), o.number(kind.name+"-code", "", kind.status)
		to, keepsPath := strings.CutSuffix(to, "$request_uri")
		if strings.Contains(to, "$") {
			o.refuse(kind.name, "of nginx's variables, only $request_uri at the end is understood: write the URL out")
		} else if to != "" {
			o.route.Redirect = &model.RouteRedirect{To: to, DropPath: !keepsPath, Status: status}
		}
	}
}

func (o *annotations) balancing() {
	cookie := cmp.Or(o.take("session-cookie-name"), "INGRESSCOOKIE")
	if o.unread["affinity"] == "cookie" {
		o.take("affinity")
		o.route.StickyCookie = cookie
	}
	k := &canary{
		weight: o.number("canary-weight", "", 0), total: max(1, o.number("canary-weight-total", "", 100)),
		header: o.take("canary-by-header"), value: o.take("canary-by-header-value"),
	}
	if strings.EqualFold(o.take("canary"), "true") {
		o.canary = k
	}
}

// cors converts the CORS annotations. It uses nginx's defaults, except that all methods and headers are allowed unless some are listed.
func (o *annotations) cors() {
	if !strings.EqualFold(o.unread["enable-cors"], "true") {
		return
	}
	const defaultMaxAge = 1728000
	o.take("enable-cors")
	names := func(name string) []string { return append([]string(nil), list(o.take(name))...) }
	c := &model.RouteCORS{
		Origins: list(cmp.Or(o.take("cors-allow-origin"), "*")), Methods: names("cors-allow-methods"), Headers: names("cors-allow-headers"),
		ExposeHeaders: names("cors-expose-headers"), Credentials: !strings.EqualFold(o.take("cors-allow-credentials"), "false"),
		MaxAge: time.Duration(o.number("cors-max-age", "", defaultMaxAge)) * time.Second,
	}
	routing.DropUnusedCredentials(c)
	if problems := model.ValidateRoute("route", &model.Route{Path: "/", CORS: c}); len(problems) > 0 {
		o.note(o.lineOf("enable-cors"), differs, "enable-cors: no CORS headers are added: %s", problems[0])
		return
	}
	o.route.CORS = c
}
