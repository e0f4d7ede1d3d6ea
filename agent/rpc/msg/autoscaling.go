package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/autoscale"
)

// JobAutoscaling reads the autoscaler's last decisions on a job. Only the leader has them.
var JobAutoscaling = rpc.Method[JobQuery, AutoscalingResponse]{Name: "Job.Autoscaling", Forward: rpc.Leader,
	Idempotent: true, Needs: named(acl.ReadJob).Unaudited()}

// AutoscalingResponse has an entry for each group with targets or schedules.
type AutoscalingResponse struct {
	Groups []*autoscale.Status
}
