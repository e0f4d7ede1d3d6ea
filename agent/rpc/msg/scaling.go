package msg

import "github.com/steppe-project/steppe/model"

// ScalingListRequest lists scaling policies: all, or those of a job, or of a type.
type ScalingListRequest struct {
	QueryOptions
	JobID string
	Type  string // a prefix of the policy type
}

// ScalingListResponse lists policies by id.
type ScalingListResponse struct {
	QueryMeta
	Policies []*model.ScalingPolicy
}

// ScalingResponse carries a policy or nil.
type ScalingResponse struct {
	QueryMeta
	Policy *model.ScalingPolicy
}
