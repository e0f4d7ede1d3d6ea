package namespace

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// withPreviews returns a namespace, followed by a copy under the name of each of its previews, which inherit its rules.
func withPreviews(ctx context.Context, o *base.IO, n *tenancy.Namespace) []*tenancy.Namespace {
	all, _, err := o.Client.Namespaces().List(ctx, nil)
	if err != nil {
		o.Say("Could not check whether its previews follow the rules: %s", base.Clean(err.Error()))
	}
	list := []*tenancy.Namespace{n}
	for _, other := range all {
		if !strings.HasPrefix(repos.OwnerOf(other), n.Name+"/") {
			continue
		}
		preview := *n
		preview.Name = other.Name
		if n.Capabilities != nil {
			preview.Capabilities = new(*n.Capabilities)
			preview.Capabilities.RouteHosts = nil // a preview has hosts of its own
		}
		list = append(list, &preview)
	}
	return list
}

// sayWhatIsDetached names the ACL policies that a deletion has taken from a namespace's tasks. before are the policies from before it.
func sayWhatIsDetached(ctx context.Context, o *base.IO, name string, before []*acl.Policy) {
	attached := func(p *acl.Policy) bool { return p.JobACL != nil && p.JobACL.Namespace == name }
	for _, was := range seq.Select(before, attached) {
		if p, _, err := o.Client.ACL().Policies().Get(ctx, was.Name, nil); err == nil && !attached(p) {
			o.Say("The ACL policy %q is no longer attached to its tasks", base.Clean(p.Name))
		}
	}
}

// warnOfFormer names the ACL policies and receivers that are for an earlier namespace of a name, and so not for this one.
func warnOfFormer(ctx context.Context, o *base.IO, name string) {
	policies, _, _ := o.Client.ACL().Policies().List(ctx, nil) // there are none without access control
	for _, p := range policies {
		if slices.Contains(p.Former, name) {
			o.Say("The ACL policy %q is for an earlier namespace of this name. It grants nothing here unless you apply it again", base.Clean(p.Name))
		}
	}
	receivers, _, _ := o.Client.Alerts().Receivers(ctx, nil) // the caller may lack the right to read them
	for _, r := range seq.Select(receivers, func(r *alert.Receiver) bool { return r.NamespaceIDs[name] != "" }) {
		if ns, _, err := o.Client.Namespaces().Get(ctx, name, nil); err == nil && ns.ID != r.NamespaceIDs[name] {
			o.Say("Warning: the receiver %q is for an earlier namespace of this name. It gets no alerts of this one unless you add it again, with -replace",
				base.Clean(r.Name))
		}
	}
}
