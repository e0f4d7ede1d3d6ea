package config

import (
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/steppe-project/steppe/internal/seq"
)

// Foreign is a Nomad configuration block, such as vault or consul, that Steppe does not use. It gives a warning if
// it is empty or disabled, and an error if it enables something.
type Foreign struct {
	Body hcl.Body `hcl:",remain"`
}

// instead maps each unsupported Nomad block to advice on what to use in its place.
var instead = map[string]string{
	"vault":     "Steppe keeps secrets itself; remove the block",
	"consul":    "Steppe has its own service catalogue and gossip; use retry_join, and remove the block",
	"sentinel":  "there is no replacement; remove the block",
	"audit":     "use the block audit_log instead",
	"reporting": "Steppe reports nothing to anybody; remove the block",
	"users":     "dynamic users are not supported by this version; remove the block",
	"rpc":       "RPC needs no tuning; remove the block",
	"eventlog":  "use log_file; remove the block",
}

func (c *Config) foreign() map[string][]*Foreign {
	return map[string][]*Foreign{
		"vault": c.Vault, "consul": c.Consul, "sentinel": c.Sentinel, "audit": c.Audit,
		"reporting": c.Reporting, "users": c.Users, "rpc": c.RPC, "eventlog": c.Eventlog,
	}
}

// checkForeign checks the Nomad blocks that Steppe does not use, such as vault and consul. A block that enables a feature is an
// error, and any other is a warning.
func (c *Config) checkForeign() (warnings []string, problems []Problem) {
	blocks := c.foreign()
	for _, name := range seq.SortedKeys(blocks) {
		for _, b := range blocks[name] {
			place := b.Body.MissingItemRange()
			if why := wants(name, b.Body); why != "" {
				problems = append(problems, Problem{
					Path: name, Range: &place, Message: fmt.Sprintf("block %q sets %s: Steppe does without this: %s", name, why, instead[name]),
				})
				continue
			}
			warnings = append(warnings, fmt.Sprintf("%s:%d: block %q is ignored: it switches nothing on", place.Filename, place.Start.Line, name))
		}
	}
	return warnings, problems
}

// switches lists, for each unsupported Nomad block, the attributes that turn its feature on.
var switches = map[string][]string{
	"vault": {"enabled"}, "audit": {"enabled"}, "eventlog": {"enabled"}, "rpc": {}, "reporting": {}, "users": {},
	"consul": {"auto_advertise", "client_auto_join", "server_auto_join"},
}

// wants returns the attribute by which an unsupported Nomad block enables something, or "" if there is none.
func wants(block string, body hcl.Body) string {
	attrs, _ := body.JustAttributes()
	set := func(name string) bool { return attrs[name] != nil }
	names, known := switches[block]
	if set("enabled") {
		names = []string{"enabled"}
	} else if !known || block == "consul" && !slices.ContainsFunc(names, set) { // Consul is on by default, so any setting counts as using it
		names = seq.SortedKeys(attrs)
	}
	for _, name := range names {
		if set(name) {
			if v, _ := attrs[name].Expr.Value(nil); isOn(v) {
				return name
			}
		}
	}
	return ""
}

// isOn reports whether a value is anything other than false, zero or empty.
func isOn(v cty.Value) bool {
	if v.IsNull() || !v.IsKnown() {
		return false
	}
	if v.CanIterateElements() {
		return slices.ContainsFunc(v.AsValueSlice(), isOn)
	}
	return !slices.Contains([]string{"", "0", "false"}, textOf(v))
}

// textOf is a string, number or bool as text; "" for other values.
func textOf(v cty.Value) string {
	if s, err := convert.Convert(v, cty.String); err == nil && s.IsKnown() && !s.IsNull() {
		return s.AsString()
	}
	return ""
}
