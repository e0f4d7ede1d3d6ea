package main

// This file names schemas and their values for those who do not read Go.

import (
	"go/constant"
	"go/types"
	"slices"
	"strings"
)

// subjects has the word that stands for a package in the names of its types, unless that is the package's own name.
var subjects = map[string]string{
	"model": "", "api": "", "msg": "", "httpapi": "", "tenancy": "", "standing": "",
	"acl": "ACL", "apps": "App", "overview": "App", "builds": "Build", "copies": "VolumeCopy", "images": "Image", "insight": "Forecast",
	"jobdiff": "Diff", "kinds": "Declared", "kube": "Kubernetes", "mesh": "Mesh", "policy": "NetworkPolicy", "regions": "Region", "repos": "Git",
	"rewind": "Snapshot", "routing": "Ingress", "sets": "Set", "transfer": "DatabaseTransfer",
}

// ownNames has the types for which the rule gives a poor name, or that of another type.
var ownNames = map[string]string{
	"httpapi.result": "AgentHealthResult", "httpapi.worker": "SchedulerWorker", "httpapi.Health": "AgentHealth",
	"msg.PlannedPlacement": "JobPlanPlacement", "msg.PlannedStop": "JobPlanStop", "api.Object": "KubernetesObject",
	"httpapi.csiVolumeBody": "CSIVolumeRequest", "httpapi.casReply": "CompareAndSetResponse",
	"msg.JobStatus":     "JobStatusRow",
	"tenancy.Resources": "QuotaResources", "tenancy.Limit": "QuotaLimit", "tenancy.Usage": "QuotaUsage", "tenancy.Capabilities": "NamespaceCapabilities",
	"policy.Policy": "NamedNetworkPolicy", "routing.List": "RouteList", "routing.Status": "RouteStatus", "overview.Status": "AppOverview",
	"insight.Catalog": "ServiceCatalog", "insight.Service": "ServiceStatus", "insight.ServiceInstance": "ServiceInstance",
	"insight.ServiceProblem": "ServiceProblem", "insight.Explanation": "Explanation", "apps.Database": "Database", "apps.NewDatabase": "NewDatabase",
}

// schemaName returns a name such as ACLToken or AppRelease.
func schemaName(t *types.Named) string {
	if name := ownNames[shortName(t)]; name != "" {
		return name
	}
	name, from := capitalized(t.Obj().Name()), t.Obj().Pkg().Name()
	for old, usual := range map[string]string{"Body": "Request", "Reply": "Response"} {
		if base, has := strings.CutSuffix(name, old); has && from == "httpapi" {
			name = base + usual
		}
	}
	subject, isListed := subjects[from]
	if !isListed {
		subject = capitalized(from)
	}
	return subject + strings.TrimPrefix(name, subject)
}

func capitalized(word string) string { return strings.ToUpper(word[:1]) + word[1:] }

// closedTypes are the types of text whose constants are all of their values, but for "".
var closedTypes = strings.Fields("acl.Kind apps.DataKind apps.Source apps.Status kinds.Verb loss.Harm loss.Source operation.Status overview.Kind replica.Mode")

// closedFields has the constants of package model that are the values of a plain field, by the field's types and name.
var closedFields = []struct{ types, field, constants string }{
	{"model.Job model.JobListStub standing.JobRow", "Type", "JobTypeService JobTypeBatch JobTypeSystem JobTypeSysbatch"},
	{"model.Job model.JobListStub", "Status", "JobStatusPending JobStatusRunning JobStatusDead"},
	{"model.Allocation model.AllocListStub", "DesiredStatus", "DesiredRun DesiredStop DesiredEvict"},
	{"model.Allocation model.AllocListStub", "ClientStatus", "ClientPending ClientRunning ClientComplete ClientFailed ClientLost ClientUnknown"},
	{"model.Evaluation model.EvaluationStub", "Status", "EvalBlocked EvalPending EvalComplete EvalFailed EvalCancelled"},
	{"model.Node model.NodeListStub", "Status", "NodeStatusInit NodeStatusReady NodeStatusDown NodeStatusDisconnected NodeStatusAway"},
	{"model.Node model.NodeListStub", "SchedulingEligibility", "NodeEligible NodeIneligible"},
}

// valuesOfType returns the values of a closed type, or nil.
func valuesOfType(t *types.Named) []string {
	if !slices.Contains(closedTypes, shortName(t)) {
		return nil
	}
	values, scope := []string{""}, t.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, isConstant := scope.Lookup(name).(*types.Const); isConstant && types.Identical(c.Type(), t) {
			values = append(values, constant.StringVal(c.Val()))
		}
	}
	if len(values) == 1 {
		panic(shortName(t) + " has no constants: take it out of closedTypes")
	}
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

// valuesOfField returns the values of a closed field, or nil.
func (s *schemas) valuesOfField(owner, field string) (values []string) {
	for _, closed := range closedFields {
		if closed.field != field || !slices.Contains(strings.Fields(closed.types), owner) {
			continue
		}
		if owner == "model.Job" { // a request may leave it out
			values = append(values, "")
		}
		for name := range strings.FieldsSeq(closed.constants) {
			values = append(values, constant.StringVal(s.model.Lookup(name).(*types.Const).Val()))
		}
	}
	return values
}
