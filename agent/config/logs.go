package config

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Logs says where an agent ships the output of its tasks, or its audit log. The fields Ship and Headers may hold secrets, so they
// must never appear in logs or errors.
type Logs struct {
	// Ship is the receiver's URL. Without it, nothing is shipped.
	Ship      string            `hcl:"ship,optional"`
	CAFile    string            `hcl:"ca_file,optional"`
	CertFile  string            `hcl:"cert_file,optional"`
	KeyFile   string            `hcl:"key_file,optional"`
	TokenFile string            `hcl:"token_file,optional"`
	Headers   map[string]string `hcl:"headers,optional"`
	Labels    map[string]string `hcl:"labels,optional"`
	// AllocLabel makes the allocation an index label in Loki, instead of structured metadata.
	AllocLabel bool `hcl:"alloc_label,optional"`
}

// receivers maps each URL scheme of Logs.Ship to its default: a port for syslog, and a path for the others.
var receivers = map[string]struct {
	port, path string
	tls        bool
}{
	"syslog+tcp": {port: "514"},
	"syslog+tls": {port: "6514", tls: true},
	"syslog+udp": {port: "514"},
	"loki+http":  {path: "/loki/api/v1/push"},
	"loki+https": {path: "/loki/api/v1/push", tls: true},
	"otlp+http":  {path: "/v1/logs"},
	"otlp+https": {path: "/v1/logs", tls: true},
}

// ownLabels are the labels that every shipped line has.
var ownLabels = []string{"namespace", "job", "group", "task", "alloc", "node", "stream"}

// maxLabelName is the longest label name that syslog allows.
const maxLabelName = 32

// Receiver returns Ship with its default port or path filled in, or nil if it is not set.
func (l *Logs) Receiver() (*url.URL, error) {
	if l.Ship == "" {
		return nil, nil
	}
	u, err := url.Parse(l.Ship)
	if err != nil || u.Hostname() == "" || u.Fragment != "" {
		return nil, errors.New(`is not a URL such as "syslog+tcp://logs.example.com:514"; special characters in a password must be percent-encoded`)
	}
	kind, known := receivers[u.Scheme]
	if !known {
		return nil, errors.New("must begin with one of " + strings.Join(seq.SortedKeys(receivers), "://, ") + "://")
	}
	if port, err := strconv.ParseUint(cmp.Or(u.Port(), "1"), 10, 16); err != nil || port == 0 {
		return nil, errors.New("has a port that is not from 1 to 65535")
	}
	hasPath := u.Path != "" && u.Path != "/"
	switch {
	case kind.port != "" && (hasPath || u.User != nil || u.RawQuery != ""):
		return nil, errors.New("syslog takes only a host and a port: remove the user, path or query")
	case kind.port != "":
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), kind.port))
	case !hasPath:
		u.Path = kind.path
	}
	return u, nil
}

func (k *checker) shipping(block string, l *Logs) {
	u, err := l.Receiver()
	if err != nil {
		k.bad(block+".ship", "%v", err)
		return
	}
	if u == nil {
		if l.CAFile+l.CertFile+l.KeyFile+l.TokenFile != "" || len(l.Headers)+len(l.Labels) > 0 || l.AllocLabel {
			k.warn(block, "has no effect without ship")
		}
		return
	}
	kind := receivers[u.Scheme]
	for name, path := range map[string]string{"ca_file": l.CAFile, "cert_file": l.CertFile, "key_file": l.KeyFile, "token_file": l.TokenFile} {
		switch {
		case path == "":
		case !filepath.IsAbs(path):
			k.bad(block+"."+name, "is not an absolute path")
		case name != "token_file" && !kind.tls:
			k.bad(block+"."+name, "%s does not use TLS: ship to syslog+tls, loki+https or otlp+https", u.Scheme)
		}
	}
	if (l.CertFile == "") != (l.KeyFile == "") {
		k.bad(block, "give both cert_file and key_file, or neither")
	}
	if kind.path == "" && (l.TokenFile != "" || len(l.Headers) > 0) {
		k.bad(block, "syslog has no headers or tokens: remove headers and token_file")
	}
	if l.AllocLabel && !strings.HasPrefix(u.Scheme, "loki+") {
		k.bad(block+".alloc_label", "applies only to Loki: remove it")
	}
	_, hasPassword := u.User.Password()
	if hasPassword && l.TokenFile != "" {
		k.bad(block+".token_file", "ship has a password too: remove one of them")
	}
	k.headers(block+".headers", l.Headers, u.User != nil || l.TokenFile != "", "ship")
	k.logLabels(block, l.Labels)
}

// logLabels accepts only label names that are valid in syslog, Loki and OTLP.
func (k *checker) logLabels(block string, labels map[string]string) {
	for name := range labels {
		switch {
		case slices.Contains(ownLabels, name):
			k.bad(block+".labels", "every line has the label %q already: choose another name", name)
		case !isName(name, "_") || len(name) > maxLabelName || name[0] == '_' || name[0] <= '9':
			k.bad(block+".labels", "%q is not a label's name: use a letter, then up to %d letters, digits and underscores", name, maxLabelName-1)
		}
	}
}
