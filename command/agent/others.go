package agent

import (
	"flag"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// otherFlags are options of Nomad's agent that Steppe accepts but does not act on. They cause a warning or, if
// refuse is set and the value enables something, an error.
var otherFlags = []struct {
	switches, texts string
	why             string
	refuse          bool
}{
	{switches: "rejoin", texts: "retry-max retry-interval", why: "an agent tries to join until it succeeds"},
	{texts: "acl-replication-token authoritative-region", why: "steppe region follow copies from another region, and needs no token for that"},
	{texts: "client-intro-token", why: "a client presents its token with steppe join"},
	{texts: "network-speed", why: "bandwidth is not shared out"},
	{texts: "raft-protocol license-path alloc-mounts-dir host-volume-plugin-dir eventlog-level",
		switches: "eventlog", why: "this version has nothing that uses it"},
	{texts: "preferred-address-family", why: "-network-interface chooses the address", refuse: true},
	{switches: "dev-connect dev-consul dev-vault", why: "Steppe does without Consul and Vault; use -dev", refuse: true},
	{switches: "consul-auto-advertise consul-client-auto-join consul-server-auto-join", texts: "consul-address",
		why: "Steppe does without Consul; use -retry-join", refuse: true},
	{switches: "consul-checks-use-advertise consul-ssl consul-verify-ssl consul-allow-unauthenticated", why: "Steppe does without Consul",
		texts: `consul-auth consul-token consul-ca-file consul-cert-file consul-key-file consul-client-service-name consul-server-service-name
		consul-client-http-check-name consul-server-http-check-name consul-server-serf-check-name consul-server-rpc-check-name
		consul-client-failures-before-critical consul-client-failures-before-warning consul-server-failures-before-critical
		consul-server-failures-before-warning`},
	{switches: "vault-enabled", why: "Steppe does without Vault", refuse: true},
	{switches: "vault-tls-skip-verify vault-allow-unauthenticated", why: "Steppe does without Vault",
		texts: "vault-address vault-token vault-create-from-role vault-ca-file vault-ca-path " +
			"vault-cert-file vault-key-file vault-namespace vault-tls-server-name"},
}

func registerOthers(fs *flag.FlagSet) {
	for _, row := range otherFlags {
		for name := range strings.FieldsSeq(row.switches) {
			fs.Bool(name, false, base.Unlisted)
		}
		for name := range strings.FieldsSeq(row.texts) {
			fs.String(name, "", base.Unlisted)
		}
	}
}

// checkOthers returns the warnings and errors for those of otherFlags that were given. It never includes a value,
// which may be a secret.
func checkOthers(fs *flag.FlagSet) (warnings []string, err error) {
	for _, row := range otherFlags {
		for name := range strings.FieldsSeq(row.switches + " " + row.texts) {
			switch f := fs.Lookup(name); {
			case f.Value.String() == f.DefValue:
			case row.refuse:
				return nil, model.Errorf(model.CodeInvalid, "-%s is not supported: %s", name, row.why)
			default:
				warnings = append(warnings, fmt.Sprintf("-%s has no effect: %s", name, row.why))
			}
		}
	}
	return warnings, nil
}
