package config

import (
	"net/url"
	"path/filepath"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Autoscaling says where the leader sends the metric queries of scaling blocks. The fields Prometheus and Headers may hold
// secrets, so they must never appear in logs or errors.
type Autoscaling struct {
	// Prometheus is the base URL of the Prometheus HTTP API. If it is not set, jobs with scaling queries are refused.
	Prometheus string            `hcl:"prometheus,optional"`
	CAFile     string            `hcl:"ca_file,optional"`
	TokenFile  string            `hcl:"token_file,optional"`
	Headers    map[string]string `hcl:"headers,optional"`
}

func (k *checker) autoscaling(a *Autoscaling) {
	const block = "server.autoscaling"
	if a.Prometheus == "" {
		if a.CAFile+a.TokenFile != "" || len(a.Headers) > 0 {
			k.warn(block, "has no effect without prometheus")
		}
		return
	}
	u, err := url.Parse(a.Prometheus)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.ContainsAny(a.Prometheus, "?#") {
		k.bad(block+".prometheus", `is not a URL without a query, such as "http://10.0.0.5:9090"; special characters in a password must be percent-encoded`)
		return
	}
	switch {
	case a.CAFile != "" && !filepath.IsAbs(a.CAFile):
		k.bad(block+".ca_file", "is not an absolute path")
	case a.CAFile != "" && u.Scheme != "https":
		k.bad(block+".ca_file", "has no use without TLS: begin prometheus with https://")
	}
	switch {
	case a.TokenFile != "" && !filepath.IsAbs(a.TokenFile):
		k.bad(block+".token_file", "is not an absolute path")
	case a.TokenFile != "" && u.User != nil:
		k.bad(block+".token_file", "prometheus has a user too: remove one of them")
	}
	k.headers(block+".headers", a.Headers, u.User != nil || a.TokenFile != "", "prometheus")
}

// headers validates the HTTP headers for the URL in the attribute named by address. authorized is true if the requests already
// have credentials.
func (k *checker) headers(path string, headers map[string]string, authorized bool, address string) {
	for name, value := range headers {
		switch {
		case !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value):
			k.bad(path, `a name or value has a character that HTTP does not allow: write { "X-Scope-OrgID" = "team" }`)
		case strings.EqualFold(name, "Authorization") && authorized:
			k.bad(path, "Authorization is also set by token_file or by the user in %s: remove one of them", address)
		}
	}
}
