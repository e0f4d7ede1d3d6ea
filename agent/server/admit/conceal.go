package admit

import (
	"context"
	"regexp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// foreignConflicts are the state machine's refusals that name a job of any namespace. The first
// group of each pattern is what the caller asked for, and the second is that job's namespace.
var foreignConflicts = []struct {
	pattern *regexp.Regexp
	instead string
}{
	{
		regexp.MustCompile(`^(.*? port \d+) (?:belongs to|is the node port of|is a static port of) .* in namespace "([^"]*)": ` +
			`choose another port, or stop that job$`),
		"%s is taken in another namespace: choose another port",
	},
	{
		regexp.MustCompile(`^(node pool ".*" has non-terminal jobs), such as .* in namespace "([^"]*)"$`),
		"%s in a namespace that this token cannot read",
	},
}

// conceal removes the names of jobs that the caller may not read from an error. The state machine cannot do that,
// because it does not know the caller, and its messages are replicated state that all versions must agree on.
func conceal(ctx context.Context, err error) error {
	for _, c := range foreignConflicts {
		match := c.pattern.FindStringSubmatch(err.Error())
		if match != nil && !rpc.PrincipalOf(ctx).May(acl.Namespace, match[2], acl.ReadJob) {
			return model.Errorf(model.CodeOf(err), c.instead, match[1])
		}
	}
	return err
}
