package hook

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// denied lists the agent's environment variables that hold credentials, and that no task inherits. Variables that begin with
// STEPPE_ or NOMAD_ are withheld too.
var denied = []string{
	"CONSUL_TOKEN", "CONSUL_HTTP_TOKEN", "VAULT_TOKEN", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
	"AWS_SESSION_TOKEN", "GOOGLE_APPLICATION_CREDENTIALS", "INVOCATION_ID", "JOURNAL_STREAM", "NOTIFY_SOCKET",
}

// HostEnv returns the variables of environ ("NAME=value") that tasks inherit. Names in deny are left out, in
// addition to the built-in list.
func HostEnv(environ []string, deny []string) map[string]string {
	out := make(map[string]string, len(environ))
	for _, kv := range environ {
		name, value, ok := strings.Cut(kv, "=")
		if !ok || name == "" || strings.HasPrefix(name, "STEPPE_") || strings.HasPrefix(name, "NOMAD_") ||
			slices.Contains(denied, name) || slices.Contains(deny, name) {
			continue
		}
		out[name] = value
	}
	return out
}

// harmless lists the agent's environment variables that isolated tasks inherit, besides those that begin with LC_. All others
// are withheld, because they may hold secrets of the user who started the agent.
var harmless = []string{"PATH", "LANG", "LANGUAGE", "TZ", "SSL_CERT_FILE", "SSL_CERT_DIR"}

// inherited returns the part of HostEnv that the task sees, and that its job can interpolate.
func (b *Build) inherited() map[string]string {
	onMachine := b.Task.Driver == footprint.RawExec || b.Caps != nil && b.Caps.FSIsolation == plugins.FSNone
	if onMachine {
		return b.HostEnv
	}
	out := map[string]string{}
	for name, value := range b.HostEnv {
		if slices.Contains(harmless, name) || strings.HasPrefix(name, "LC_") {
			out[name] = value
		}
	}
	return out
}
