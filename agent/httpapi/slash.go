package httpapi

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// jobPaths lets a job's id and a version's tag contain plain slashes. The children of periodic
// and parameterized jobs have such ids, and scripts paste them into URLs unescaped.
//
// The longest route wins: /v1/job/a/summary is the summary of job "a", and the job "a/summary"
// is /v1/job/a%2Fsummary.
type jobPaths []*regexp.Regexp

func newJobPaths(routes []Route) jobPaths {
	var paths []string
	for _, r := range routes {
		if strings.Contains(r.Path, "/job/{id}") {
			paths = append(paths, r.Path)
		}
	}
	slices.SortStableFunc(paths, func(a, b string) int { return len(b) - len(a) })
	var out jobPaths
	names := strings.NewReplacer("{id}", "(.+)", "{tag}", "(.+)")
	for _, path := range paths {
		out = append(out, regexp.MustCompile("^"+names.Replace(path)+"$"))
	}
	return out
}

// oneSegment escapes a name as a single path segment. It escapes dots too, because the mux would clean a name "." out of the path.
var oneSegment = strings.NewReplacer("/", "%2F", ".", "%2E")

// escape returns the request with each name as one segment of its path.
func (p jobPaths) escape(r *http.Request) *http.Request {
	path := r.URL.EscapedPath()
	if !strings.Contains(path, "/job/") {
		return r
	}
	for _, route := range p {
		at := route.FindStringSubmatchIndex(path)
		if at == nil {
			continue
		}
		for i := len(at) - 2; i > 0; i -= 2 {
			path = path[:at[i]] + oneSegment.Replace(path[at[i]:at[i+1]]) + path[at[i+1]:]
		}
		out, u := *r, *r.URL
		u.RawPath = path
		out.URL = &u
		return &out
	}
	return r
}
