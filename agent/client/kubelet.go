package client

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/kubelet"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
)

// KubeletMetrics returns a page of container metrics, by its path at a kubelet. It shows the pods of all namespaces.
func (c *Client) KubeletMetrics(ctx context.Context, path string) ([]byte, error) {
	n := c.Node()
	have := n.NodeResources
	node := kubelet.Node{Name: n.Name, Cores: int(have.Cpu.TotalCpuCores), MemoryBytes: have.Memory.MemoryMB << 20, Cgroups: cgroup.Detect()}
	for _, r := range c.allocs.All() {
		if pod := measuredPod(ctx, r); len(pod.Containers) > 0 {
			node.Pods = append(node.Pods, pod)
		}
	}
	return node.Metrics(path)
}

func (c *Client) kubeletMetrics(ctx context.Context, req *msg.KubeletMetricsRequest) (*msg.KubeletMetricsResponse, error) {
	text, err := c.KubeletMetrics(ctx, req.Path)
	return &msg.KubeletMetricsResponse{Text: text}, err
}

func measuredPod(ctx context.Context, r *alloc.Runner) kubelet.Pod {
	assigned, status := r.Assigned(), r.Status()
	a := assigned.Alloc
	group := assigned.Job.Group(a.TaskGroup)
	if status == nil || group == nil || !r.EndedAt().IsZero() {
		return kubelet.Pod{}
	}
	pod := kubelet.Pod{Namespace: a.Namespace, AllocID: a.ID, Claims: map[string]string{}}
	pod.Name, _ = podname.Of(assigned.Job, group, a)
	ctx, cancel := context.WithTimeout(ctx, networkPatience)
	defer cancel()
	_, attached, _ := r.Attachments(ctx) // on an error, only the network statistics are missing
	for _, t := range group.Tasks {
		state := status.TaskStates[t.Name]
		if state == nil || state.State != model.TaskRunning {
			continue
		}
		image, _ := t.Config["image"].(string)
		container := kubelet.Container{Name: podname.Container(t.Name), Task: t.Name, Image: cmp.Or(image, t.Driver), Started: state.StartedAt, MemoryLimit: -1}
		if a.AllocatedResources != nil && a.AllocatedResources.Tasks[t.Name] != nil {
			memory := a.AllocatedResources.Tasks[t.Name].Memory
			container.MemoryLimit = cmp.Or(memory.MemoryMaxMB, memory.MemoryMB) << 20
		}
		pod.Containers = append(pod.Containers, container)
		if network := attached.Task(t.Name).Network; network != nil {
			pod.Network = cmp.Or(pod.Network, network.Path)
		}
	}
	for _, claim := range a.Volumes {
		if claim.ID != "" && claim.HostPath != "" { // the others may lie on a network file system, where measuring can hang
			key, _ := kube.InstanceClaim(a.Namespace, claim.Name)
			pod.Claims[cmp.Or(key.Name, claim.Name)] = claim.HostPath
		}
	}
	return pod
}
