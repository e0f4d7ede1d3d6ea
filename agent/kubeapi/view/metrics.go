package view

import (
	"cmp"
	"fmt"
	"math"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/podname"
	"github.com/steppe-project/steppe/model/usage"
)

// usageQuery builds a query for the latest resource usage of a job, or of all nodes. It asks for as little history as possible.
func usageQuery(id Name) *msg.UsageQuery {
	return &msg.UsageQuery{QueryOptions: msg.QueryOptions{Namespace: id.Namespace}, ID: id.Name, Window: usage.Window{Since: usage.Step, Points: 1}}
}

// measurement returns a NodeMetrics or PodMetrics object without its usage values.
func measurement(res *kinds.Resource, name Name, labels map[string]string, taken time.Time) *unstructured.Unstructured {
	o := made(res, name, "", nanos(taken), 0).(*unstructured.Unstructured)
	o.SetResourceVersion("")
	o.SetLabels(labels)
	o.Object["timestamp"] = taken.UTC().Format(time.RFC3339)
	o.Object["window"] = usage.Step.String()
	return o
}

// usageOf converts usage to Kubernetes quantities. One MHz counts as one millicore, as in the converter.
func usageOf(f usage.Figures) map[string]any {
	return map[string]any{
		"cpu":    fmt.Sprintf("%.0fm", math.Ceil(f[usage.CPU.String()])),
		"memory": fmt.Sprintf("%.0fKi", f[usage.Memory.String()]/1024),
	}
}

func (r *Reader) nodeMetrics(res *kinds.Resource, name Name) (kinds.Object, error) {
	n := r.Node(name.Name)
	if n == nil || r.cfg.Servers == nil {
		return nil, nil
	}
	if r.nodeUsage == nil {
		out, err := msg.UsageNodes.Call(r.cfg.Context, r.cfg.Servers, usageQuery(Name{}))
		if err != nil {
			return nil, err
		}
		r.nodeUsage = map[string]*usage.Node{}
		for _, used := range out.Nodes {
			r.nodeUsage[used.ID] = used
		}
	}
	used := r.nodeUsage[n.ID]
	if used == nil || len(used.Now) == 0 {
		return nil, nil
	}
	o := measurement(res, name, nodeLabels(n), used.History.Start)
	o.Object["usage"] = usageOf(used.Now)
	return o, nil
}

func (r *Reader) podMetrics(res *kinds.Resource, name Name) (kinds.Object, error) {
	a := r.Alloc(name)
	if a == nil || a.ClientStatus != model.ClientRunning || r.cfg.Servers == nil {
		return nil, nil
	}
	job := r.origin(a).present
	if job == nil {
		return nil, nil
	}
	instances, err := r.instances(Name{job.Namespace, cmp.Or(job.ParentID, job.ID)})
	in := instances[a.ID]
	if in == nil || len(in.Tasks) == 0 {
		return nil, err
	}
	o := measurement(res, name, r.podNamed(name).Labels, in.Time)
	var containers []any
	for _, task := range seq.SortedKeys(in.Tasks) {
		containers = append(containers, map[string]any{"name": podname.Container(task), "usage": usageOf(in.Tasks[task])})
	}
	o.Object["containers"] = containers
	return o, nil
}

// instances returns the latest usage samples of a job and its child jobs, by allocation.
func (r *Reader) instances(job Name) (map[string]*usage.Instance, error) {
	if known, ok := r.podUsage[job]; ok {
		return known, nil
	}
	out, err := msg.UsageGroups.Call(r.cfg.Context, r.cfg.Servers, usageQuery(job))
	if model.CodeOf(err) == model.CodeNotFound { // the job has just been purged
		out, err = &msg.UsageResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	byAlloc := map[string]*usage.Instance{}
	for _, g := range out.Groups {
		for _, in := range g.Instances {
			byAlloc[in.AllocID] = in
		}
	}
	seq.Put(&r.podUsage, job, byAlloc)
	return byAlloc, nil
}

// Sample returns a pod's use of processor or memory, for an autoscaler. The metric's Task is the name of a container, or "" for all.
func (r *Reader) Sample(pod *corev1.Pod, m *model.ScalingMetric, now time.Time) autoscale.Sample {
	a := r.Alloc(Name{pod.Namespace, pod.Name})
	if a == nil {
		return autoscale.Sample{State: autoscale.Unready}
	}
	o := r.origin(a)
	switch ready, since := o.ready(a); {
	case !ready:
		return autoscale.Sample{State: autoscale.Unready}
	case now.Sub(time.Unix(0, since)) < autoscale.Lag:
		return autoscale.Sample{State: autoscale.Starting}
	}
	instances, _ := r.instances(Name{a.Namespace, cmp.Or(o.job.ParentID, a.JobID)}) // without an answer, the sample is missing
	figure, unit := usage.CPU, 1.0
	if m.Name == model.MetricMemory {
		figure, unit = usage.Memory, mebibyte
	}
	sample := autoscale.Sample{State: autoscale.Missing}
	for task, figures := range cmp.Or(instances[a.ID], &usage.Instance{}).Tasks {
		used, measured := figures[figure.String()]
		if measured && (m.Name == model.MetricCPU || m.Name == model.MetricMemory) && cmp.Or(m.Task, podname.Container(task)) == podname.Container(task) {
			sample.State, sample.Value = autoscale.Measured, sample.Value+used/unit
			sample.Requested += float64(requested(o.group, corev1.ResourceName(m.Name), task))
		}
	}
	return sample
}
