package routing

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Entry is a route for one host, as the state stores it. It is immutable.
type Entry struct {
	Namespace string
	JobID     string
	// Number is the entry's position among those of its job.
	Number  int
	Service string
	// Port is the label or number of the service's port.
	Port string
	// Earlier lists the route's targets in earlier job versions that the job no longer has. Old instances keep serving the
	// route through them until an update replaces those instances.
	Earlier []Target `msg:",omitempty" json:",omitempty"`
	// Host is a name, a wildcard or model.AnyHost. It may be empty if there is a Problem.
	Host string
	// Generated is set if the job names no host, so that Host follows the cluster's domain. Outside of the state, it is
	// also set for the other names that Steppe has chosen: see apps.MarkGenerated.
	Generated bool `msg:",omitempty" json:",omitempty"`
	// Route is never nil. Its Hosts are empty.
	Route *model.Route
	// Origin names the tag that the route was read from, such as `Traefik router "web"`. It is empty for a route
	// block.
	Origin string `msg:",omitempty" json:",omitempty"`
	// Problem says why the route is not served. Conflict is set if that is because of another route.
	Problem  string `msg:",omitempty" json:",omitempty"`
	Conflict bool   `msg:",omitempty" json:",omitempty"`
	// UsersIndex is the ModifyIndex of the variable that basic authentication names, or 0 if it does not exist.
	UsersIndex uint64 `msg:",omitempty" json:",omitempty"`
	// IdleGroup is set if the service's group stops after IdleTime without a request. The entry does not say whether the group
	// is running, so the proxy makes a request wait whenever there is no instance.
	IdleGroup string        `msg:",omitempty" json:",omitempty"`
	IdleTime  time.Duration `msg:",omitempty" json:",omitempty"`
	// PartOf is set if TakeGuards has split the entry off another, and is that one's path. Its requests are counted there. It is not stored.
	PartOf string `msg:"-" json:",omitempty"`
	// Gateway is set if the entry comes from an HTTPRoute or GRPCRoute. There is no job then, and JobID is an ObjectID.
	Gateway *GatewayRule `msg:",omitempty" json:",omitempty"`
}

// GatewayRule has what a rule of Gateway API can say and a route block cannot.
type GatewayRule struct {
	// Age is the CreateIndex of the object.
	Age uint64
	// ServicePort is the service's virtual port. ServiceNamespace is empty for the entry's own.
	ServicePort      int    `msg:",omitempty" json:",omitempty"`
	ServiceNamespace string `msg:",omitempty" json:",omitempty"`
	// CertificateNamespace has the variable of Route.Certificate. It is empty for the entry's own.
	CertificateNamespace string `msg:",omitempty" json:",omitempty"`
	// Status, unless 0, is the answer to every request, as for a backend that does not exist.
	Status int `msg:",omitempty" json:",omitempty"`
	// AddToRequest and AddToResponse are values to append to headers.
	AddToRequest  map[string]string `msg:",omitempty" json:",omitempty"`
	AddToResponse map[string]string `msg:",omitempty" json:",omitempty"`
	// WholePath makes Route.Rewrite replace the whole path, and not only the prefix.
	WholePath bool `msg:",omitempty" json:",omitempty"`
	// These replace parts of the request's URL in a redirect, whose Route.Redirect has only the path.
	RedirectScheme string `msg:",omitempty" json:",omitempty"`
	RedirectHost   string `msg:",omitempty" json:",omitempty"`
	RedirectPort   int    `msg:",omitempty" json:",omitempty"`
}

// Target is a port of a service.
type Target struct{ Service, Port string }

// targets returns the service and port that the route leads to now, followed by those that it led to before (Earlier).
func (e *Entry) targets() []Target { return append([]Target{{e.Service, e.Port}}, e.Earlier...) }

// ACLScope is the namespace by which policies grant access to the entry.
func (e *Entry) ACLScope() string { return e.Namespace }

// Key identifies the entry in the whole cluster.
func (e *Entry) Key() string { return e.Namespace + "/" + e.JobID + "/" + strconv.Itoa(e.Number) }

// Served reports whether nodes answer requests for the entry.
func (e *Entry) Served() bool { return e.Problem == "" }

// Closes reports whether the entry blocks its requests: it is closed, or guarded and not served, and they do not fall through to a
// broader route. One that is not served claims no host and gets no certificate.
func (e *Entry) Closes() bool {
	return e.Host != "" && (e.Route.Closed != "" || !e.Served() && e.Route.Guarded())
}

// Selects reports whether a service registration is a backend of this route. The registration must come from the given job, in
// the route's namespace.
func (e *Entry) Selects(registrationID, jobID string) bool {
	matches := func(t Target) bool { return t.registers(registrationID) }
	return matches(Target{e.Service, e.Port}) || jobID == e.JobID && slices.ContainsFunc(e.Earlier, matches)
}

// registers reports whether a service registration is for the target's service and port. It checks the suffix of the
// registration's ID, which agents of all versions build from those two.
func (t Target) registers(registrationID string) bool {
	return strings.HasSuffix(registrationID, "-"+t.Service+"-"+t.Port)
}

// Services returns the names of the services that the entry leads to, each once.
func (e *Entry) Services() []string {
	return slices.Compact(slices.Sorted(slices.Values(seq.Map(e.targets(), func(t Target) string { return t.Service }))))
}

// UsersVariable returns the path of the variable that basic authentication reads, or "".
func (e *Entry) UsersVariable() string {
	if e.Route.BasicAuth == nil {
		return ""
	}
	return e.Route.BasicAuth.Variable
}

// AsksOutside reports whether the entry's forward authentication URL names an external host instead of a service.
func (e *Entry) AsksOutside() bool {
	if e.Route.ForwardAuth == nil {
		return false
	}
	name, _ := e.Route.ForwardAuth.Service()
	return name == ""
}

// Wildcard returns the wildcard that covers a host name, or "" if the name has only one label.
func Wildcard(host string) string {
	if _, parent, found := strings.Cut(host, "."); found {
		return "*." + parent
	}
	return ""
}

// IsWildcard reports whether a host stands for several names.
func IsWildcard(host string) bool { return strings.HasPrefix(host, "*") }

// privateDomains are domains that are reserved or commonly used for private names, for which no public CA issues certificates.
const privateDomains = "localhost local internal test example invalid lan home corp arpa"

// PublicHost reports whether a host looks like a name for which a public authority issues a certificate over HTTP.
func PublicHost(host string) bool {
	dot := strings.LastIndexByte(host, '.')
	top := host[dot+1:]
	isAddress := strings.Trim(top, "0123456789") == ""
	return dot > 0 && !IsWildcard(host) && !isAddress && !slices.Contains(strings.Fields(privateDomains), top)
}
