package api

import (
	"cmp"
	"maps"
	"net/http"
	"time"
)

// Query are the options of a read. The zero value is fine.
type Query struct {
	Namespace string // "" means the client's namespace
	Stale     bool
	// Index and Wait make a blocking query: it returns when the answer's index
	// is above Index, or after Wait (at most 5 minutes).
	Index     uint64
	Wait      time.Duration
	Prefix    string
	Filter    string
	PerPage   int
	NextToken string
	Reverse   bool
	Params    map[string]string
	Header    http.Header // overrides the headers that the client sets
	// At, if set, asks for the state at that time. A read that cannot answer for the past fails.
	At time.Time
}

func params(kv ...string) *Query {
	q := &Query{Params: map[string]string{}}
	for i := 0; i+1 < len(kv); i += 2 {
		if kv[i+1] != "" {
			q.Params[kv[i]] = kv[i+1]
		}
	}
	return q
}

// with returns a copy of q (or a new one) with more parameters.
func with(q *Query, kv ...string) *Query {
	out := *cmp.Or(q, &Query{})
	given := out.Params
	out.Params = params(kv...).Params
	maps.Copy(out.Params, given)
	return &out
}

func boolText(b bool) string {
	if b {
		return "true"
	}
	return ""
}
