package fsm

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// StaticPorts returns the static ports that a job requests.
func StaticPorts(j *model.Job) (ports []int) {
	for _, g := range j.TaskGroups {
		for _, p := range g.Ports() {
			if p.Static {
				ports = append(ports, p.Value)
			}
		}
	}
	return ports
}

const portTaken = " is taken in another namespace: choose another port"

func sameJob(a, b *model.Job) bool { return a.Namespace == b.Namespace && a.ID == b.ID }

// requireNodePorts checks that each node port belongs to one service and is not also a static port. A node port is
// reserved on every node, so no placement could avoid the conflict.
func (x *tx) requireNodePorts(j *model.Job) error {
	if j.Stop {
		return nil
	}
	wanted := map[int]string{}
	static := StaticPorts(j)
	for name, port := range state.NodePortsOf(j) {
		if other := wanted[port]; other != "" && other != name {
			return model.Errorf(model.CodeConflict, "the services %q and %q both have node port %d: give each its own", other, name, port)
		}
		wanted[port] = name
		if slices.Contains(static, port) {
			return model.Errorf(model.CodeConflict, "service %q: node port %d is also a static port of the job: change one", name, port)
		}
	}
	if len(wanted)+len(static) == 0 {
		return nil
	}
	for o := range x.JobsWithNodePorts() {
		for other, port := range state.NodePortsOf(o) {
			switch name := wanted[port]; {
			case sameJob(o, j):
			case name != "" && (o.Namespace != j.Namespace || other != name):
				return foreignConflict(o.Namespace, fmt.Sprintf("service %q: node port %d", name, port)+portTaken,
					"service %q: node port %d belongs to service %q of job %q in namespace %q: choose another port, or stop that job",
					name, port, other, o.ID, o.Namespace)
			case slices.Contains(static, port):
				return foreignConflict(o.Namespace, fmt.Sprint("static port ", port, portTaken),
					"static port %d is the node port of service %q of job %q in namespace %q: choose another port, or stop that job",
					port, other, o.ID, o.Namespace)
			}
		}
	}
	if err := x.requireServicePorts(j, wanted, static); err != nil || len(wanted) == 0 {
		return err
	}
	for o := range x.Jobs(state.Range{}) {
		if o.Stop || o.Status == model.JobStatusDead || sameJob(o, j) {
			continue
		}
		for _, port := range StaticPorts(o) {
			if name := wanted[port]; name != "" {
				return foreignConflict(o.Namespace, fmt.Sprintf("service %q: node port %d", name, port)+portTaken,
					"service %q: node port %d is a static port of job %q in namespace %q: choose another port, or stop that job",
					name, port, o.ID, o.Namespace)
			}
		}
	}
	return nil
}
