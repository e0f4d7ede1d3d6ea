package repos

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// MetaLogin is set in the namespace of a preview whose routes serve only teammates.
	MetaLogin = "steppe.preview.login"
	// MetaClosed is set in that of a preview which has production's data, and so is closed like a fork's.
	MetaClosed = "steppe.preview.closed"
	// metaRules has the ModifyIndex of the namespace whose rules a preview has.
	metaRules = "steppe.preview.rules"
)

// NamespaceBelow returns the namespace of a preview or fork. It has the quota and the rules of the app's, and takes nothing from a node.
func NamespaceBelow(parent *tenancy.Namespace, name, description string, meta map[string]string) *tenancy.Namespace {
	const none = "none"
	rules := *cmp.Or(parent.Capabilities, &tenancy.Capabilities{})
	rules.RouteHosts = nil // admission replaces the hosts
	rules.StaticPorts, rules.NodePorts = none, none
	rules.OutsideBackends, rules.NFSExports = []string{none}, []string{none}
	rules.EnabledNetworkModes = []string{model.NetworkBridge, model.NetworkNone}
	scheduling := *cmp.Or(parent.SchedulerConfiguration, &tenancy.SchedulingRules{})
	scheduling.MaxPriority = min(cmp.Or(scheduling.MaxPriority, model.DefaultPriority), model.DefaultPriority)
	meta = maps.Clone(meta)
	meta[metaRules], meta[tenancy.PodSecurityEnforce] = fmt.Sprint(parent.ModifyIndex), "baseline"
	if parent.Meta[tenancy.PodSecurityEnforce] == "restricted" {
		meta[tenancy.PodSecurityEnforce] = "restricted"
	}
	return &tenancy.Namespace{
		Name: name, Description: description, Closed: true, Meta: meta,
		Quota: parent.Quota, Capabilities: &rules, NodePoolConfiguration: parent.NodePoolConfiguration, SchedulerConfiguration: &scheduling,
	}
}

// IsSealed reports whether a namespace is that of a fork or preview with a login. Nothing can open it to addresses outside the cluster,
// so its published ports do not lead past the login. The namespace may be nil.
func IsSealed(ns *tenancy.Namespace) bool {
	return OwnerOf(ns) != "" && ns.Closed && ns.Meta[MetaLogin] != ""
}

// HasRulesOf reports whether the namespace of a preview has the present rules of its parent.
func HasRulesOf(ns, parent *tenancy.Namespace) bool {
	return ns.Meta[metaRules] == fmt.Sprint(parent.ModifyIndex)
}

// InternetRules allow connections to everything but the cluster's network, whose range is inner, and the clouds' metadata services.
func InternetRules(inner string) []*model.NetworkRule {
	return []*model.NetworkRule{
		{CIDR: "0.0.0.0/0", Except: []string{inner, "169.254.0.0/16", "100.100.100.200/32", "168.63.129.16/32"}},
		{CIDR: "2000::/3"}, // the metadata services of IPv6 have private addresses
		// A machine with only IPv6 reaches IPv4 through its provider (RFC 6052).
		{CIDR: "64:ff9b::/96", Except: []string{"64:ff9b::a9fe:0/112"}},
	}
}
