package model

import (
	"slices"
	"strings"
	"time"
)

// AnyHost is the host of a catch-all route, which serves every host name that no other route matches.
const AnyHost = "*"

// Protocols in which the ingress speaks to an instance.
const (
	RouteHTTP  = "http"
	RouteHTTPS = "https"
	RouteH2C   = "h2c" // HTTP/2 without TLS, as gRPC servers speak it
)

// Values of Route.HTTPS.
const (
	HTTPSAuto     = "auto"     // HTTP redirects to HTTPS once the host has a trusted certificate
	HTTPSRequired = "required" // HTTP always redirects
	HTTPSOptional = "optional" // both are served
	HTTPSOff      = "off"      // only HTTP is served, and no certificate is obtained
)

// DefaultRouteTimeout is how long the ingress waits for an instance to begin its response.
const DefaultRouteTimeout = time.Minute

// Route publishes a service under host names, on the ingress of every node.
type Route struct {
	// Hosts are names, wildcards for one label such as *.example.com, or AnyHost. A route without any gets a name
	// below the cluster's domain.
	Hosts []string `msg:",omitempty" json:",omitempty"`
	// Path is a prefix of whole segments: /api matches /api and /api/users, but not /apiary. With Exact it matches
	// only itself. It is written without percent-encoding.
	Path  string `msg:",omitempty" json:",omitempty"`
	Exact bool   `msg:",omitempty" json:",omitempty"`
	// MatchHeaders limits the route to requests that have all these headers with these values.
	MatchHeaders map[string]string `msg:",omitempty" json:",omitempty"`
	// Weight splits requests among routes that match the same requests. Such routes conflict unless all have a weight.
	Weight int `msg:",omitempty" json:",omitempty"`

	// StripPrefix removes the prefix Path from the request's path. Rewrite replaces that prefix instead.
	StripPrefix bool   `msg:",omitempty" json:",omitempty"`
	Rewrite     string `msg:",omitempty" json:",omitempty"`
	// Redirect makes the ingress respond with a redirect instead of forwarding to the service.
	Redirect *RouteRedirect `msg:",omitempty" json:",omitempty"`
	// RequestHeaders and ResponseHeaders are headers to set on requests and responses. An empty value removes the header.
	RequestHeaders  map[string]string `msg:",omitempty" json:",omitempty"`
	ResponseHeaders map[string]string `msg:",omitempty" json:",omitempty"`
	// Compress compresses text for the clients that accept it, unless the instance has done so.
	Compress bool       `msg:",omitempty" json:",omitempty"`
	CORS     *RouteCORS `msg:",omitempty" json:",omitempty"`

	// Closed, if set, says why the route is not served. Its requests are then refused, instead of going to a broader
	// route of the host that may lack its authentication.
	Closed string `msg:",omitempty" json:",omitempty"`
	// Allow lists the addresses and ranges of the clients that are served. If it is empty, all are.
	Allow        []string          `msg:",omitempty" json:",omitempty"`
	BasicAuth    *RouteBasicAuth   `msg:",omitempty" json:",omitempty"`
	ForwardAuth  *RouteForwardAuth `msg:",omitempty" json:",omitempty"`
	Login        *RouteLogin       `msg:",omitempty" json:",omitempty"`
	RateLimit    *RouteRateLimit   `msg:",omitempty" json:",omitempty"`
	MaxBodyBytes int64             `msg:",omitempty" json:",omitempty"`

	// StickyCookie names a cookie that keeps a client on one instance.
	StickyCookie string       `msg:",omitempty" json:",omitempty"`
	Canary       *RouteCanary `msg:",omitempty" json:",omitempty"`
	// Protocol is RouteHTTP if it is empty. An instance's certificate is verified only if TLSServerName is set.
	Protocol      string `msg:",omitempty" json:",omitempty"`
	TLSServerName string `msg:",omitempty" json:",omitempty"`
	// Timeout is DefaultRouteTimeout if it is zero.
	Timeout time.Duration `msg:",omitempty" json:",omitempty"`
	// Idle, if above zero, lets the group stop after so long without a request. The next request starts it again.
	Idle time.Duration `msg:",omitempty" json:",omitempty"`

	// HTTPS is HTTPSAuto if it is empty.
	HTTPS string `msg:",omitempty" json:",omitempty"`
	// Certificate is the path of a variable, in the job's namespace, that holds the hosts' certificate and its key.
	Certificate string `msg:",omitempty" json:",omitempty"`
}

// RouteRedirect sends the client to another address.
type RouteRedirect struct {
	// To is a URL, or a path on the same host. The request's path below the route's prefix, and its query, are
	// appended unless DropPath is set.
	To       string
	DropPath bool `msg:",omitempty" json:",omitempty"`
	// Status is 302 if it is zero.
	Status int `msg:",omitempty" json:",omitempty"`
}

// RouteCORS lets pages from other origins call the route. The ingress answers their preflight requests.
type RouteCORS struct {
	// Origins lists the allowed origins, such as https://app.example.com, https://*.example.com (one label), or * for all.
	Origins []string `msg:",omitempty" json:",omitempty"`
	// Methods and Headers list what a cross-origin request may use. A list that is empty or contains * allows any.
	Methods []string `msg:",omitempty" json:",omitempty"`
	Headers []string `msg:",omitempty" json:",omitempty"`
	// ExposeHeaders are the headers of a response that the page may read, besides the usual ones.
	ExposeHeaders []string `msg:",omitempty" json:",omitempty"`
	// Credentials allows requests with cookies and passwords.
	Credentials bool `msg:",omitempty" json:",omitempty"`
	// MaxAge is how long a browser may keep the answer to a preflight request. If it is zero, the browser decides.
	MaxAge time.Duration `msg:",omitempty" json:",omitempty"`
}

// RouteBasicAuth asks for a user name and password.
type RouteBasicAuth struct {
	Realm string `msg:",omitempty" json:",omitempty"`
	// Users are lines as htpasswd writes them.
	Users []string `msg:",omitempty" json:",omitempty"`
	// Variable is the path of a variable, in the job's namespace, whose items hold further htpasswd lines.
	Variable string `msg:",omitempty" json:",omitempty"`
}

// RouteForwardAuth asks another server about each request. A status of 2xx lets the request pass, and any other
// response goes to the client.
type RouteForwardAuth struct {
	// URL is the address of the authentication server. A host without a dot refers to a service in the job's namespace.
	URL string
	// CopyHeaders are copied from the authentication server's response to the request. A client cannot set them.
	CopyHeaders []string `msg:",omitempty" json:",omitempty"`
}

// RouteLogin serves only teammates: the holders of the cluster's tokens. Management tokens always pass.
type RouteLogin struct {
	// Roles names ACL roles or policies, of which a visitor needs one. Without any, a visitor needs read-job in the route's namespace.
	Roles []string `msg:",omitempty" json:",omitempty"`
	// Open lists paths that need no login, such as those of webhooks. Each is a prefix of whole segments.
	Open []string `msg:",omitempty" json:",omitempty"`
}

// Describe says in a few words whom the login admits.
func (l *RouteLogin) Describe() string {
	text := "teammates"
	if len(l.Roles) > 0 {
		text = strings.Join(l.Roles, " or ")
	}
	if len(l.Open) > 0 {
		text += ", except at " + strings.Join(l.Open, " and ")
	}
	return text
}

// RouteRateLimit limits the requests of each client address, on each node.
type RouteRateLimit struct {
	Requests int
	// Per is a second if it is zero. Burst is Requests if it is zero.
	Per   time.Duration `msg:",omitempty" json:",omitempty"`
	Burst int           `msg:",omitempty" json:",omitempty"`
}

// RouteCanary says which requests go to the canaries of a deployment. Without it, canaries count as instances like
// the others.
type RouteCanary struct {
	Percent int `msg:",omitempty" json:",omitempty"`
	// Requests with Header always go to a canary. If Value is set, the header must have that value.
	Header string `msg:",omitempty" json:",omitempty"`
	Value  string `msg:",omitempty" json:",omitempty"`
}

// Guarded reports whether the route restricts which clients may use it.
func (r *Route) Guarded() bool { return r.Closed != "" || r.Authenticates() || len(r.Allow) > 0 }

// Authenticates reports whether the route asks who its clients are.
func (r *Route) Authenticates() bool {
	return r.BasicAuth != nil || r.ForwardAuth != nil || r.Login != nil
}

// Canonicalize fills in the default path, and normalizes the host names.
func (r *Route) Canonicalize() {
	setDefault(&r.Path, "/")
	for i, host := range r.Hosts {
		r.Hosts[i] = CanonicalHost(host)
	}
}

// CanonicalHost returns a host name in lower case and without a final dot.
func CanonicalHost(host string) string { return strings.TrimSuffix(strings.ToLower(host), ".") }

// Service returns the name and port in the URL if they refer to a service, else "". The port is "" if the URL has
// none.
func (a *RouteForwardAuth) Service() (name, port string) {
	_, authority, _ := splitURL(a.URL)
	if strings.ContainsAny(authority, ".[") {
		return "", ""
	}
	name, port, _ = strings.Cut(authority, ":")
	return name, port
}

// splitURL takes an absolute URL apart. scheme is "" if text is not one.
func splitURL(text string) (scheme, authority, rest string) {
	scheme, after, found := strings.Cut(text, "://")
	if !found {
		return "", "", text
	}
	if end := strings.IndexAny(after, "/?#"); end >= 0 {
		return scheme, after[:end], after[end:]
	}
	return scheme, after, ""
}

// HasRoutes reports whether a service of the job has a route block.
func (j *Job) HasRoutes() bool { return slices.ContainsFunc(j.TaskGroups, (*TaskGroup).HasRoutes) }

// HasRoutes reports whether a service of the group has a route block.
func (g *TaskGroup) HasRoutes() bool {
	return g.AnyService(func(s *Service) bool { return len(s.Routes) > 0 })
}
