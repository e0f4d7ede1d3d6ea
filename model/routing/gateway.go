package routing

import (
	"encoding/hex"
	"strings"
)

// The routes of Gateway API match on more than headers. They do so through keys of Route.MatchHeaders that no header can have.
const (
	MatchMethod = ":method"
	MatchScheme = ":scheme"
	matchQuery  = "?"
)

// MatchQuery returns the key of Route.MatchHeaders for a query parameter. Keys ignore case, and parameters do not.
func MatchQuery(name string) string {
	if name == strings.ToLower(name) {
		return matchQuery + name
	}
	return matchQuery + matchQuery + hex.EncodeToString([]byte(name))
}

// RequestValue returns the value of a key of Route.MatchHeaders that is not a header. ok is false for a header.
func RequestValue(key, method, scheme string, query func(name string) string) (value string, ok bool) {
	name, isQuery := strings.CutPrefix(key, matchQuery)
	switch {
	case key == MatchMethod:
		return method, true
	case key == MatchScheme:
		return scheme, true
	case !isQuery:
		return "", false
	}
	if encoded, found := strings.CutPrefix(name, matchQuery); found {
		decoded, _ := hex.DecodeString(encoded) // MatchQuery has encoded it
		name = string(decoded)
	}
	return query(name), true
}

// specificity ranks the keys that a route matches on as Gateway API does: by the method, then the number of headers, then the
// number of query parameters.
func specificity(keys []string) (rank int) {
	for _, key := range keys {
		switch {
		case key == MatchScheme:
		case key == MatchMethod:
			rank += 1 << 24
		case strings.HasPrefix(key, matchQuery):
			rank++
		default:
			rank += 1 << 8
		}
	}
	return rank
}

// ObjectID returns the JobID of the entries of an HTTPRoute or GRPCRoute. No job's ID has a space.
func ObjectID(kind, name string) string { return kind + " " + name }

// ServiceNamespace returns the namespace of the service that the entry leads to.
func (e *Entry) ServiceNamespace() string {
	if e.Gateway != nil && e.Gateway.ServiceNamespace != "" {
		return e.Gateway.ServiceNamespace
	}
	return e.Namespace
}

// CertificateNamespace returns the namespace of the variable that Route.Certificate names.
func (e *Entry) CertificateNamespace() string {
	if e.Gateway != nil && e.Gateway.CertificateNamespace != "" {
		return e.Gateway.CertificateNamespace
	}
	return e.Namespace
}

// LeadsTo is like Selects, but also knows the entries of Gateway API, which name the port at which a service is addressed.
func (e *Entry) LeadsTo(registrationID, jobID string, virtualPort int) bool {
	if e.Gateway != nil {
		return virtualPort != 0 && virtualPort == e.Gateway.ServicePort
	}
	return e.Selects(registrationID, jobID)
}

// Fails returns the status with which the ingress answers all requests of the entry, or 0.
func (e *Entry) Fails() int {
	if e.Gateway == nil {
		return 0
	}
	return e.Gateway.Status
}

// precedes decides between two entries that match a request equally well: those of jobs first, then the older object, then its
// earlier rule.
func (e *Entry) precedes(other *Entry) bool {
	switch {
	case other.Gateway == nil:
		return false
	case e.Gateway == nil:
		return true
	case e.Gateway.Age != other.Gateway.Age:
		return e.Gateway.Age < other.Gateway.Age
	case e.JobID != other.JobID:
		return e.JobID < other.JobID
	}
	return e.Number < other.Number
}
