package reach

import (
	"cmp"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

// Keys of a job's meta.
const (
	// MetaNetworks lists the Compose networks of a job, separated by commas. Only the jobs on one of them reach it, or know its bare name.
	MetaNetworks = "steppe.networks"
	// MetaInternal is "true" if all those networks are internal, so that the job connects to nothing else.
	MetaInternal = "steppe.networks.internal"
	// MetaJoins lists the Compose networks that another job is on too. It stays a job of its namespace.
	MetaJoins = "steppe.networks.join"
	// MetaPublished lists the labels of the dynamic ports that are open to everybody, as with "-p 80".
	MetaPublished = "steppe.published"
)

// Shared is the network of all jobs of a namespace that have no MetaNetworks.
const Shared = "*"

func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// Networks returns the networks that a job is on. Its search domains count as networks, unless it has MetaNetworks.
func Networks(job *model.Job) []string {
	if own := list(strings.ToLower(job.Meta[MetaNetworks])); len(own) > 0 {
		return own
	}
	return append(Search(job), Shared)
}

// Search returns the domains in which a job's containers look for a name first.
func Search(job *model.Job) []string {
	return append(job.SearchDomains(), list(strings.ToLower(job.Meta[MetaJoins]))...)
}

// NameNetworks returns the networks on which the bare names of a job's services resolve, or nil for all. A database is on all,
// because it admits only the apps that are attached to it.
func NameNetworks(job *model.Job) []string {
	if job.Meta[policy.DatabaseLabel] != "" {
		return nil
	}
	return Networks(job)
}

// The labels by which default rules select instances begin with these.
const networkLabel, upstreamLabel = "steppe.network/", "steppe.upstream/"

// IsNetworkLabel reports whether a label, or a rule's selector, stands for a Compose network.
func IsNetworkLabel(label string) bool { return strings.HasPrefix(label, networkLabel) }

// anyUpstream stands for an upstream whose name only its node can work out.
const anyUpstream = "*"

// Instance describes an allocation for the rules of other instances. It keeps the labels for which keep is true, and those that default rules read.
func Instance(a *model.Allocation, job *model.Job, keep func(key string) bool) *policy.Instance {
	i := policy.InstanceOf(a, job, func(key string) bool { return key == MetaNetworks || keep(key) && !IsUsesLabel(key) })
	for _, network := range Networks(job) {
		if network != Shared {
			seq.Put(&i.Labels, networkLabel+network, "")
		}
	}
	g := job.Group(a.TaskGroup)
	if g == nil {
		return i
	}
	for _, u := range g.Uses {
		seq.Put(&i.Labels, labelOf(cmp.Or(u.Namespace, a.Namespace), u.Name), "")
	}
	for _, s := range g.EachService {
		for _, u := range seq.Flatten[map[string]any](s.ConnectPart("SidecarService", "Proxy", "Upstreams")) {
			name, _ := u["DestinationName"].(string)
			if strings.Contains(name, "${") {
				name = anyUpstream
			}
			seq.Put(&i.Labels, upstreamLabel+strings.ToLower(name), "")
		}
	}
	return i
}
