package model

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// APIAudience is the audience of the identities that the HTTP API accepts. The value is the one that existing
// verifiers expect.
const APIAudience = "nomadproject.io"

// minIdentityTTL is the shortest token lifetime, which limits how often a node has to renew a token.
const minIdentityTTL = 2 * time.Second

const maxAccountName = 253

// AccountIdentity returns the first of the task's identities that is a service account's, or nil.
func (t *Task) AccountIdentity() *WorkloadIdentity {
	return seq.Find(slices.Values(t.ExposedIdentities()), func(w *WorkloadIdentity) bool { return w.ServiceAccount != "" })
}

// ExposedIdentities returns the identities that the task receives as a file or in its environment. Name is set in
// all of them, including the default one.
func (t *Task) ExposedIdentities() []*WorkloadIdentity {
	if t == nil {
		return nil
	}
	var out []*WorkloadIdentity
	if w := t.Identity; w != nil && (w.Env || w.File || w.Kubernetes) {
		named := *w
		named.Name = DefaultIdentity
		out = append(out, &named)
	}
	for _, w := range t.Identities {
		if w != nil && (w.Env || w.File) {
			out = append(out, w)
		}
	}
	return out
}

// Variable returns the name of the token in a task's environment.
func (w *WorkloadIdentity) Variable() string {
	if w.Name == DefaultIdentity {
		return "NOMAD_TOKEN"
	}
	return "NOMAD_TOKEN_" + w.Name
}

// Path returns the path of the token's file, relative to the task's directory.
func (w *WorkloadIdentity) Path() string {
	switch {
	case w.Filepath != "":
		return path.Clean(w.Filepath)
	case w.Name == DefaultIdentity:
		return "secrets/nomad_token"
	}
	return "secrets/nomad_" + w.Name + ".jwt"
}

func (v *validator) identities(p Path, t *Task) {
	if w := t.Identity; w != nil {
		v.identity(p.Attr("identity"), w)
		if w.Kubernetes && len(w.Audience) > 0 && !slices.Contains(w.Audience, APIAudience) {
			v.add(p.Attr("identity").Attr("aud"), `add "`+APIAudience+`"`, "the Kubernetes API would refuse a token for this audience")
		}
	}
	seen := map[string]bool{}
	for i, w := range t.Identities {
		wp := p.Index("identity", i)
		if !PlainName(w.Name, maxPlainName, "_-") || seen[w.Name] {
			v.add(wp.Attr("name"), "letters, digits, - and _, once in a task", "%q cannot name an identity", shorten(w.Name))
		}
		seen[w.Name] = true
		if len(w.Audience) == 0 && w.ServiceAccount == "" {
			v.add(wp.Attr("aud"), `name who accepts it: aud = ["example.org"]`, "the identity %q has no audience", shorten(w.Name))
		}
		if w.Kubernetes {
			v.add(wp.Attr("kubernetes"), "move it to an identity block without a name", "only the default identity can be a service account")
		}
		v.identity(wp, w)
	}
}

func (v *validator) identity(p Path, w *WorkloadIdentity) {
	v.oneOf(p.Attr("change_mode"), w.ChangeMode, "", "noop", "restart", "signal")
	if w.ChangeMode == "signal" && !validSignal(w.ChangeSignal) {
		v.add(p.Attr("change_signal"), "such as SIGHUP", "%q is not a signal", shorten(w.ChangeSignal))
	}
	if w.TTL != 0 && w.TTL < minIdentityTTL {
		v.add(p.Attr("ttl"), "", "must be at least %s, but is %s", minIdentityTTL, w.TTL)
	}
	if w.ServiceAccount != "" && !PlainName(w.ServiceAccount, maxAccountName, "_-.") {
		v.add(p.Attr("service_account"), "letters, digits, dashes and dots", "%q cannot name a service account", shorten(w.ServiceAccount))
	}
	if w.Filepath != "" && !w.File {
		v.add(p.Attr("filepath"), "add file = true", "the identity has a path but no file")
	}
	if file := w.Path(); !strings.HasPrefix(file, "secrets/") && !strings.HasPrefix(file, "local/") {
		v.add(p.Attr("filepath"), "a file below secrets/ or local/", "%q is outside of the task's directories", shorten(w.Filepath))
	}
}
