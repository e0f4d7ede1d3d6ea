package namespace

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/acl"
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

// sayWhatNames names the ACL policies and receivers that still refer to a deleted namespace. They are an operator's own rules, and may
// be meant for the next namespace of that name, so the servers leave them alone. before are the policies from before the deletion.
func sayWhatNames(ctx context.Context, o *base.IO, name string, before []*acl.Policy) {
	var found []string
	attached := func(p *acl.Policy) bool { return p.JobACL != nil && p.JobACL.Namespace == name }
	for _, was := range before {
		p, _, err := o.Client.ACL().Policies().Get(ctx, was.Name, nil)
		if err != nil {
			continue
		}
		if attached(was) && !attached(p) {
			o.Say("The ACL policy %q is no longer attached to its tasks", base.Clean(p.Name))
		}
		if attached(p) || strings.Contains(p.Rules, strconv.Quote(name)) {
			found = append(found, fmt.Sprintf("ACL policy %q", p.Name))
		}
	}
	receivers, _, _ := o.Client.Alerts().Receivers(ctx, nil) // older servers have none
	for _, r := range receivers {
		if slices.Contains(r.Namespaces, name) {
			found = append(found, fmt.Sprintf("alert receiver %q", r.Name))
		}
	}
	for _, what := range found {
		o.Say("Warning: the %s still names it, and would apply to a new namespace of that name", base.Clean(what))
	}
}
