package admit

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// CheckService holds the new node ports of a Kubernetes Service to the checks that those of a job get. after is the state in
// which the object has been written.
func CheckService(before, after *state.Snapshot, o *kube.Object) (warnings []string, err error) {
	s := after.KubeService(o.Key.Namespace, o.ServiceName())
	if s == nil {
		return nil, nil
	}
	had, group := before.KubeService(s.Namespace, s.Name).NodePorts(), &model.TaskGroup{}
	for _, p := range s.Ports {
		for _, n := range p.NodePorts {
			if slices.Contains(had, n) {
				continue
			}
			group.Services = append(group.Services, &model.Service{Name: s.Name, NodePort: n})
			if s.Balanced() && !slices.Contains(p.NodePorts, p.Port) {
				warnings = append(warnings, fmt.Sprintf("service %q: port %d of the nodes is taken, so port %d leads to it", s.Name, p.Port, n))
			}
		}
	}
	job := &model.Job{Namespace: s.Namespace, TaskGroups: []*model.TaskGroup{group}}
	if err := checkIngressPorts(after, job); err != nil {
		return nil, err
	}
	return append(warnings, idleBackends(after, s)...), checkNodePorts(after, job)
}

// idleBackends warns of a written address that is in the cluster, but not that of one of the namespace's pods.
func idleBackends(snap *state.Snapshot, s *kube.Service) []string {
	if len(s.Backends) == 0 {
		return nil
	}
	own := map[string]bool{}
	for a := range snap.Allocs(state.Range{Namespace: s.Namespace}) {
		for _, address := range a.NetworkStatus.OwnAddresses() {
			own[address] = own[address] || a.Pod != nil
		}
	}
	for _, b := range s.Backends {
		if !b.Outside && !own[b.Address] {
			return []string{fmt.Sprintf("service %q: %s leads nowhere, because no pod of this namespace has it: "+
				"for another namespace's Service, write type: ExternalName", s.Name, b.Address)}
		}
	}
	return nil
}

// followPause pauses or resumes the rollout of a Deployment whose spec.paused changes.
func (h *Handlers) followPause(ctx context.Context, next *kube.Object) (err error) {
	snap, paused := h.cfg.Store.Snapshot(), next.Memo[kube.MemoPaused] != ""
	old := snap.Object(next.Key)
	if old == nil || next.Key.Kind != "Deployment" || paused == (old.Memo[kube.MemoPaused] != "") {
		return nil
	}
	status := model.DeploymentRunning
	if paused {
		status = model.DeploymentPaused
	}
	for d := range snap.DeploymentsByJob(old.Key.Namespace, old.Job) {
		if d.Active() && d.Status != status {
			_, err = h.deploymentStatus(ctx, &msg.DeploymentStatusRequest{DeploymentID: d.ID, Status: status})
		}
	}
	return err
}
