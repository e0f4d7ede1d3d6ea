package view

import (
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// Launch returns the Steppe job behind a Kubernetes Job that a CronJob has started. It returns nil for any other object.
func (r *Reader) Launch(res *kinds.Resource, name Name) *model.Job {
	if res.Group != kube.Batch || res.Kind != "Job" {
		return nil
	}
	if w := r.workload(res.Kind, name); w != nil && w.isLaunch() {
		return w.job
	}
	return nil
}
