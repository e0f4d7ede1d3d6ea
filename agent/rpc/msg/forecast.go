package msg

import "github.com/steppe-project/steppe/model/insight"

// The values of ExplainRequest.Kind.
const (
	ExplainJob   = "job"
	ExplainAlloc = "allocation"
	ExplainEval  = "evaluation"
)

// ExplainRequest asks why a job's instances are placed as they are. The job is named directly, or by one of its
// allocations or evaluations.
type ExplainRequest struct {
	QueryOptions
	Kind string
	ID   string
}

// ExplainResponse answers an ExplainRequest.
type ExplainResponse struct {
	QueryMeta
	Explanation *insight.Explanation
}

// WhatIfRequest asks for the effect of a hypothetical change to the cluster.
type WhatIfRequest struct {
	QueryOptions
	Question *insight.Question
}

// WhatIfResponse answers a WhatIfRequest. Nothing was changed.
type WhatIfResponse struct {
	QueryMeta
	Answer *insight.Answer
}

// RebalanceRequest asks which allocations a rebalance would move to better nodes.
type RebalanceRequest struct{ QueryOptions }

// RebalanceResponse answers a RebalanceRequest. Nothing was changed.
type RebalanceResponse struct {
	QueryMeta
	Rebalancing *insight.Rebalancing
}
