package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
)

// Network policies.
var (
	NetworkPolicyList = rpc.Method[StatusRequest, NetworkPoliciesResponse]{Name: "NetworkPolicy.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	NetworkPolicyGet  = rpc.Method[NetworkPolicyQuery, NetworkPolicyResponse]{Name: "NetworkPolicy.Get",
		Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	NetworkPolicyPut = rpc.Method[NetworkPolicyPutRequest, NetworkPolicyPutResponse]{Name: "NetworkPolicy.Put",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	NetworkPolicyDelete = rpc.Method[NameRequest, WriteMeta]{Name: "NetworkPolicy.Delete", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}

	NetworkPolicyStatus = rpc.Method[NetworkPolicyQuery, NetworkPolicyStatusResponse]{Name: "NetworkPolicy.Status",
		Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	NetworkGraph = rpc.Method[StatusRequest, NetworkGraphResponse]{Name: "NetworkPolicy.Graph", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	// NetworkExplain requires its capability in the namespaces of both the source and the destination.
	NetworkExplain = rpc.Method[NetworkExplainRequest, NetworkExplainResponse]{Name: "NetworkPolicy.Explain",
		Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadJob)}
)

// NetworkPoliciesResponse lists policies by namespace and name.
type NetworkPoliciesResponse struct {
	QueryMeta
	Policies []*policy.Policy
}

// NetworkPolicyQuery names a policy in the request's namespace.
type NetworkPolicyQuery struct {
	QueryOptions
	Name string
}

// NetworkPolicyResponse has a policy.
type NetworkPolicyResponse struct {
	QueryMeta
	Policy *policy.Policy
}

// NetworkPolicyPutRequest stores a policy in the request's namespace.
type NetworkPolicyPutRequest struct {
	WriteOptions
	Policy policy.Policy
}

// NetworkPolicyPutResponse has the warnings about a stored policy.
type NetworkPolicyPutResponse struct {
	WriteMeta
	Warnings []string
}

// NetworkPolicyStatusResponse has a network policy and the workloads that it applies to.
type NetworkPolicyStatusResponse struct {
	QueryMeta
	Status *policy.Status
}

// NetworkGraphResponse says which groups of the request's namespace may connect to which.
type NetworkGraphResponse struct {
	QueryMeta
	Graph *policy.Graph
}

// NetworkExplainRequest asks whether a connection is allowed. Its source and destination are written as in `steppe explain`,
// and To includes the port.
type NetworkExplainRequest struct {
	QueryOptions
	From, To string
}

// NetworkExplainResponse says whether a connection is allowed.
type NetworkExplainResponse struct {
	QueryMeta
	Explanation *policy.Explanation
}
