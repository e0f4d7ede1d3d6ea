package gateway

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/kube"
)

const (
	classKind     = "GatewayClass"
	gatewayKind   = "Gateway"
	httpKind      = "HTTPRoute"
	grpcKind      = "GRPCRoute"
	grantKind     = "ReferenceGrant"
	tlsPolicyKind = "BackendTLSPolicy"
)

// object is a decoded row. The definition has checked its form, but its defaults may be missing.
type object[Spec any] struct {
	row        *kube.Object
	unreadable error
	Metadata   struct{ Annotations, Labels map[string]string }
	Spec       Spec
}

// number may be a string in an object that steppe apply has stored.
type number int

// UnmarshalJSON implements json.Unmarshaler.
func (n *number) UnmarshalJSON(data []byte) error {
	value, err := strconv.Atoi(strings.Trim(string(data), `"`))
	*n = number(value)
	return err
}

type classSpec struct {
	ControllerName string
	ParametersRef  *reference
}

type gatewaySpec struct {
	GatewayClassName string
	Listeners        []listenerSpec
	Addresses        []struct{ Type, Value string }
	Infrastructure   struct {
		Annotations   map[string]string
		ParametersRef *reference
	}
	TLS              struct{ Frontend, Backend json.RawMessage }
	AllowedListeners struct{ Namespaces struct{ From string } }
	DefaultScope     string
}

type listenerSpec struct {
	Name, Hostname, Protocol string
	Port                     number
	TLS                      struct {
		CertificateRefs    []reference
		Options            map[string]string
		FrontendValidation json.RawMessage
	}
	AllowedRoutes struct {
		Kinds      []reference
		Namespaces struct {
			From     string
			Selector *selector
		}
	}
}

// reference names an object or a kind. A nil Group has a default that depends on the field.
type reference struct {
	Group       *string `json:"group,omitempty"`
	Kind        string  `json:"kind,omitempty"`
	Namespace   string  `json:"namespace,omitempty"`
	Name        string  `json:"name,omitempty"`
	SectionName string  `json:"sectionName,omitempty"`
	Port        number  `json:"port,omitempty"`
}

// key returns what a reference names. usual has the defaults.
func (r reference) key(usual kube.Key) kube.Key {
	if r.Group != nil {
		usual.Group = *r.Group
	}
	if r.Kind != "" {
		usual.Kind = r.Kind
	}
	if r.Namespace != "" {
		usual.Namespace = r.Namespace
	}
	usual.Name = r.Name
	return usual
}

type selector struct {
	MatchLabels      map[string]string
	MatchExpressions []struct {
		Key, Operator string
		Values        []string
	}
}

// matches reports whether a selector selects labels. A nil one selects nothing.
func (s *selector) matches(labels map[string]string) bool {
	if s == nil {
		return false
	}
	for key, want := range s.MatchLabels {
		if value, has := labels[key]; !has || value != want {
			return false
		}
	}
	for _, e := range s.MatchExpressions {
		value, has := labels[e.Key]
		listed := has && slices.Contains(e.Values, value)
		if !map[string]bool{"In": listed, "NotIn": !listed, "Exists": has, "DoesNotExist": !has}[e.Operator] {
			return false
		}
	}
	return true
}

type grantSpec struct{ From, To []reference }

type policySpec struct{ TargetRefs []reference }

// routeSpec is that of an HTTPRoute or a GRPCRoute.
type routeSpec struct {
	ParentRefs []reference
	Hostnames  []string
	Rules      []ruleSpec
}

type ruleSpec struct {
	Matches                   []match
	Filters                   []filter
	BackendRefs               []backendRef
	Timeouts                  struct{ Request, BackendRequest string }
	Retry, SessionPersistence json.RawMessage
}

type match struct {
	Path                 struct{ Type, Value string }
	Headers, QueryParams []struct{ Type, Name, Value string }
	// Method is a string in an HTTPRoute, and an object in a GRPCRoute.
	Method json.RawMessage
}

type backendRef struct {
	reference
	Weight  *int
	Filters []filter
}

type filter struct {
	Type                                          string
	RequestHeaderModifier, ResponseHeaderModifier headerModifier
	RequestRedirect, URLRewrite                   struct {
		Scheme, Hostname string
		Port, StatusCode int
		Path             *pathModifier
	}
	CORS struct {
		AllowOrigins, AllowMethods, AllowHeaders, ExposeHeaders []string
		AllowCredentials                                        bool
		MaxAge                                                  int
	}
}

type headerModifier struct {
	Set, Add []struct{ Name, Value string }
	Remove   []string
}

type pathModifier struct{ Type, ReplaceFullPath, ReplacePrefixMatch string }
