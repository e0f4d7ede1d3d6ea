package events

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Event types, as clients of the API know them.
const (
	typeJobRegistered    = "JobRegistered"
	typeJobDeregistered  = "JobDeregistered"
	typeAllocCreated     = "AllocationCreated"
	typeAllocUpdated     = "AllocationUpdated"
	typeAllocDesired     = "AllocationUpdateDesiredStatus"
	typePlanResult       = "PlanResult"
	typeEvalUpdated      = "EvaluationUpdated"
	typeNodeRegistered   = "NodeRegistration"
	typeNodeDeregistered = "NodeDeregistration"
	typeNodeEligibility  = "NodeEligibility"
	typeNodeDrain        = "NodeDrain"
	typeNodeEvent        = "NodeEvent"
	typeDeployment       = "DeploymentStatusUpdate"
	typePoolUpserted     = "NodePoolUpserted"
	typePoolDeleted      = "NodePoolDeleted"

	typeServiceRegistered   = "ServiceRegistration"
	typeServiceDeregistered = "ServiceDeregistration"
)

// of converts a state change to an event. It returns false if the change has no event.
func of(c *state.Change) (model.Event, bool) {
	switch c.Table {
	case state.TableJobs:
		return ofJob(c)
	case state.TableAllocs:
		return ofAlloc(c)
	case state.TableEvals:
		return ofEval(c)
	case state.TableNodes:
		return ofNode(c)
	case state.TableDeployments:
		if d, ok := c.After.(*model.Deployment); ok {
			return model.Event{
				Topic: model.TopicDeployment, Type: typeDeployment, Key: d.ID, Namespace: d.Namespace,
				FilterKeys: []string{d.JobID}, Index: c.Index, Payload: map[string]any{"Deployment": d},
			}, true
		}
	case state.TableVariables:
		return ofVariable(c), true
	case state.TableCSIVolumes:
		return ofVolume(c), true
	case state.TableNodePools:
		return ofPool(c)
	case state.TableRegistrations:
		return ofService(c)
	}
	return ofACL(c)
}

var aclTopics = map[state.Table]string{
	state.TableACLPolicies: "ACLPolicy", state.TableACLRoles: "ACLRole", state.TableACLTokens: "ACLToken",
	state.TableACLMethods: "ACLAuthMethod", state.TableACLBindings: "ACLBindingRule",
}

// ofACL returns the event for a change of an ACL object, without its secrets.
func ofACL(c *state.Change) (model.Event, bool) {
	topic := aclTopics[c.Table]
	verb := "Upserted"
	row := acl.RowOf(c.After)
	if c.After == nil {
		verb = "Deleted"
		row = acl.RowOf(c.Before)
	}
	e := model.Event{Topic: topic, Type: topic + verb, Key: c.Key, Index: c.Index, Payload: map[string]any{topic: row.Public().Head().Value}}
	if row.Role != nil {
		e.FilterKeys = []string{row.Role.Name}
	} else if row.Binding != nil {
		e.FilterKeys = []string{row.Binding.AuthMethod}
	}
	return e, topic != ""
}

const (
	topicVariable = "Variable"
	topicVolume   = "CSIVolume"
)

// ofVolume returns the event for a change of a CSI volume.
func ofVolume(c *state.Change) model.Event {
	kind := "CSIVolumeRegistered"
	before, v := state.Rows[model.CSIVolume](c)
	if v == nil {
		kind = "CSIVolumeDeregistered"
		v = before
	}
	return model.Event{
		Topic: topicVolume, Type: kind, Key: v.ID, Namespace: v.Namespace, FilterKeys: []string{v.PluginID},
		Index: c.Index, Payload: map[string]any{"Volume": v.Public()},
	}
}

// ofVariable returns the event for a change of a variable. It contains neither the items nor their ciphertext.
func ofVariable(c *state.Change) model.Event {
	kind := "VariableUpserted"
	row := c.After
	if row == nil {
		kind = "VariableDeleted"
		row = c.Before
	}
	v := &row.(*model.SealedVariable).Variable
	return model.Event{Topic: topicVariable, Type: kind, Key: v.Path, Namespace: v.Namespace, Index: c.Index, Payload: map[string]any{"Variable": v}}
}

func ofJob(c *state.Change) (model.Event, bool) {
	before, job := state.Rows[model.Job](c)
	kind := typeJobRegistered
	switch {
	case job == nil:
		kind, job = typeJobDeregistered, before
	case job.Stop && (before == nil || !before.Stop):
		kind = typeJobDeregistered
	case before != nil && before.JobModifyIndex == job.JobModifyIndex && slices.Equal(before.TaskGroups, job.TaskGroups):
		kind = typeAllocUpdated // only the job's status changed, because its allocations did
	}
	return model.Event{
		Topic: model.TopicJob, Type: kind, Key: job.ID, Namespace: job.Namespace, Index: c.Index,
		Payload: map[string]any{"Job": job},
	}, true
}

func ofAlloc(c *state.Change) (model.Event, bool) {
	before, alloc := state.Rows[model.Allocation](c)
	if alloc == nil {
		return model.Event{}, false // garbage collected, long after it ended
	}
	kind := typeAllocUpdated
	switch {
	case before == nil:
		kind = typeAllocCreated
	case before.AllocModifyIndex != alloc.AllocModifyIndex && before.DesiredTransition != alloc.DesiredTransition:
		kind = typeAllocDesired
	case before.AllocModifyIndex != alloc.AllocModifyIndex:
		kind = typePlanResult
	}
	shown := *alloc
	shown.Job = nil
	keys := []string{alloc.JobID}
	if alloc.DeploymentID != "" {
		keys = append(keys, alloc.DeploymentID)
	}
	return model.Event{
		Topic: model.TopicAllocation, Type: kind, Key: alloc.ID, Namespace: alloc.Namespace, FilterKeys: keys,
		Index: c.Index, Payload: map[string]any{"Allocation": shown.Public()},
	}, true
}

func ofEval(c *state.Change) (model.Event, bool) {
	e, _ := c.After.(*model.Evaluation)
	if e == nil {
		return model.Event{}, false // garbage collected
	}
	keys := []string{e.JobID}
	if e.DeploymentID != "" {
		keys = append(keys, e.DeploymentID)
	}
	return model.Event{
		Topic: model.TopicEvaluation, Type: typeEvalUpdated, Key: e.ID, Namespace: e.Namespace, FilterKeys: keys,
		Index: c.Index, Payload: map[string]any{"Evaluation": e},
	}, true
}

func ofNode(c *state.Change) (model.Event, bool) {
	before, node := state.Rows[model.Node](c)
	kind := typeNodeRegistered
	switch {
	case node == nil:
		kind, node = typeNodeDeregistered, before
	case before == nil:
	case before.Drain != node.Drain:
		kind = typeNodeDrain
	case before.SchedulingEligibility != node.SchedulingEligibility:
		kind = typeNodeEligibility
	case before.Status != node.Status || len(node.Events) > 0 && node.Events[len(node.Events)-1].CreateIndex == c.Index:
		kind = typeNodeEvent
	}
	return model.Event{
		Topic: model.TopicNode, Type: kind, Key: node.ID, Index: c.Index, Payload: map[string]any{"Node": node.Public()},
	}, true
}

func ofPool(c *state.Change) (model.Event, bool) {
	kind := typePoolUpserted
	pool, _ := c.After.(*model.NodePool)
	if pool == nil {
		kind = typePoolDeleted
		pool, _ = c.Before.(*model.NodePool)
	}
	return model.Event{
		Topic: model.TopicNodePool, Type: kind, Key: pool.Name, Index: c.Index, Payload: map[string]any{"NodePool": pool},
	}, true
}

// ofService reports an instance as registered when it is ready, and as deregistered when it stops being ready,
// because the API lists only ready instances.
func ofService(c *state.Change) (model.Event, bool) {
	before, r := state.Rows[model.ServiceRegistration](c)
	kind := typeServiceRegistered
	if r == nil || !r.Ready() {
		if before == nil || !before.Ready() {
			return model.Event{}, false
		}
		kind = typeServiceDeregistered
		r = cmp.Or(r, before)
	}
	return model.Event{
		Topic: model.TopicService, Type: kind, Key: r.ID, Namespace: r.Namespace, FilterKeys: []string{r.JobID, r.ServiceName},
		Index: c.Index, Payload: map[string]any{"Service": r},
	}, true
}
