package view

import (
	"bytes"
	"cmp"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

func serviceSource() source {
	return source{
		tables:  []state.Table{state.TableServiceAddresses, state.TableKubeServices, state.TableJobs, state.TableNodes},
		get:     completed((*Reader).service),
		touched: touchedServices,
	}
}

func touchedServices(e *entry, names *nameSet) {
	for a := range changed[model.ServiceAddress](e, state.TableServiceAddresses) {
		names.add(a.Namespace, a.Name)
	}
	for s := range changed[kube.Service](e, state.TableKubeServices) {
		names.add(s.Namespace, s.Name)
	}
	for job := range changed[model.Job](e, state.TableJobs) {
		for name := range state.NodePortsOf(job) {
			names.add(job.Namespace, name)
		}
	}
	if !e.addressesChanged() {
		return
	}
	for row := range e.after.snap.ObjectsOfKind("", "Service", "") {
		if bytes.Contains(row.Manifest, []byte(corev1.ServiceTypeLoadBalancer)) {
			names.add(row.Key.Namespace, row.Key.Name)
		}
	}
}

// service completes a Service.
func (r *Reader) service(s *corev1.Service) {
	s.Status = corev1.ServiceStatus{}
	a := r.snap.ServiceAddress(s.Namespace, s.Name, "")
	if a != nil && s.Spec.ClusterIP != corev1.ClusterIPNone && s.Spec.Type != corev1.ServiceTypeExternalName {
		s.Spec.ClusterIP, s.Spec.ClusterIPs = a.Address, []string{a.Address}
		dependsOn(s, a.CreateIndex)
	}
	if s.Spec.Type != corev1.ServiceTypeNodePort && s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return
	}
	if bound := r.snap.KubeService(s.Namespace, s.Name); bound != nil {
		if !bound.Published() {
			return
		}
		for i, p := range bound.Ports[:min(len(bound.Ports), len(s.Spec.Ports))] {
			s.Spec.Ports[i].NodePort = cmp.Or(s.Spec.Ports[i].NodePort, int32(cmp.Or(p.NodePorts...)))
		}
	}
	for job := range r.snap.JobsWithNodePorts() {
		if job.Namespace == s.Namespace {
			setNodePorts(s, job)
		}
	}
	if s.Spec.Type == corev1.ServiceTypeLoadBalancer {
		for _, address := range r.nodeAddresses() {
			s.Status.LoadBalancer.Ingress = append(s.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{IP: address})
		}
	}
}

// setNodePorts fills in the node ports that a Service leaves unset, from the ones that its job was assigned.
func setNodePorts(s *corev1.Service, job *model.Job) {
	for _, g := range job.TaskGroups {
		for t, block := range g.EachService {
			if name, _ := job.ServiceName(g, t, block); name != s.Name || block.NodePort == 0 {
				continue
			}
			dependsOn(s, job.JobModifyIndex)
			target, _ := strconv.Atoi(block.PortLabel)
			for i := range s.Spec.Ports {
				if p := &s.Spec.Ports[i]; int(p.Port) == cmp.Or(block.VirtualPort, target) {
					p.NodePort = cmp.Or(p.NodePort, int32(block.NodePort))
				}
			}
		}
	}
}
