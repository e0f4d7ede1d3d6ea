package admit

import (
	"context"
	"fmt"
	"maps"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// nodeAway records that a node's agent is stopping for a planned restart. The node gets no new allocations until it registers again.
func (h *Handlers) nodeAway(ctx context.Context, r *msg.NodeAwayRequest) (*msg.NodeAwayResponse, error) {
	_, now, err := h.node(r.NodeID)
	if err != nil {
		return nil, err
	}
	sameRun := now.ReportsFrom == 0 || now.ReportsFrom == r.Run
	resp := &msg.NodeAwayResponse{}
	if sameRun {
		resp.Promised = r.Grace
	}
	switch {
	case !now.HasSecret(r.SecretID):
		return nil, deniedNode(now.ID)
	case r.Grace <= 0 || r.Grace > model.MaxRestartGrace:
		return nil, model.Errorf(model.CodeInvalid, "node %s: restart_grace is %v; it must be above 0 and at most %v", now.ID, r.Grace, model.MaxRestartGrace)
	case now.Status == model.NodeStatusAway:
		return resp, nil
	case now.Status == model.NodeStatusDown:
		return nil, model.Errorf(model.CodeConflict, "node %s is down already", now.ID)
	case !sameRun:
		return nil, model.Errorf(model.CodeConflict, "node %s: this run of its agent is not the registered one", now.ID)
	}
	node := *now
	node.Status = model.NodeStatusAway
	node.StatusDescription = fmt.Sprintf("its agent was told to end; its work is left alone for %v", r.Grace)
	node.Attributes = make(map[string]string, len(now.Attributes)+1)
	maps.Copy(node.Attributes, now.Attributes)
	node.Attributes[model.AttrRestartGrace] = r.Grace.String()
	h.cfg.Seen(node.ID) // extend the lease, so that it cannot expire before the write commits
	if _, err := h.propose(ctx, "", &fsm.RegisterNode{Node: &node}); err != nil {
		return nil, err
	}
	return resp, nil
}
