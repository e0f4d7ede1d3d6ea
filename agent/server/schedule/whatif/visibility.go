package whatif

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/insight"
)

func reads(ctx context.Context, namespace string) bool {
	return rpc.PrincipalOf(ctx).May(acl.Namespace, namespace, acl.ReadJob)
}

// readsAll refuses a caller that may not read every namespace, because a forecast reveals all jobs.
func readsAll(ctx context.Context, snap *state.Snapshot) error {
	for ns := range snap.Namespaces(state.Range{}) {
		if !reads(ctx, ns.Name) {
			return rpc.Denied(rpc.PrincipalOf(ctx), "namespace:read-job in all namespaces")
		}
	}
	return nil
}

// readable leaves out the suggested fixes that mention a job which the caller may not read.
func readable(ctx context.Context, remedies []*insight.Remedy) []*insight.Remedy {
	return slices.DeleteFunc(remedies, func(r *insight.Remedy) bool {
		return slices.ContainsFunc(r.Steps, func(s *insight.Step) bool { return s.JobID != "" && !reads(ctx, s.Namespace) })
	})
}
