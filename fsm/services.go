package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica"
)

// reportedServices returns the services to store on an allocation from its node's report.
func reportedServices(a *model.Allocation, reported []*model.AllocService) []*model.AllocService {
	if a.ClientTerminal() {
		return nil
	}
	var out []*model.AllocService
	for _, s := range reported {
		if s == nil || s.Name == "" {
			continue
		}
		if !strings.Contains(s.ID, a.ID) {
			s.ID = a.ID + "-" + s.ID // two allocations must not share a row
		}
		if findService(out, s.Name, s.ID) >= 0 {
			continue
		}
		i := findService(a.Services, s.Name, s.ID)
		s.Deleted = i >= 0 && a.Services[i].Deleted
		out = append(out, s)
	}
	return out
}

func findService(list []*model.AllocService, name, id string) int {
	return slices.IndexFunc(list, func(s *model.AllocService) bool { return s.ID == id && s.Name == name })
}

// deriveRegistrations updates the service registrations for a command's changes to allocations and nodes. It runs
// after every command, so none can leave a stale row.
func (x *tx) deriveRegistrations(changes []state.Change) {
	for i := range changes {
		switch c := &changes[i]; c.Table {
		case state.TableAllocs:
			before, after := state.Rows[model.Allocation](c)
			if before != nil && len(before.Services) > 0 || after != nil && len(after.Services) > 0 {
				x.register(before, x.Alloc(c.Key))
			}
		case state.TableNodes:
			before, after := state.Rows[model.Node](c)
			if serves(before) != serves(after) || serves(after) && before.Datacenter != after.Datacenter {
				x.registerNode(c.Key)
			}
		case state.TablePairs:
			before, after := state.Rows[replica.Pair](c)
			p := cmp.Or(after, before)
			for _, a := range slices.Collect(x.AllocsByJob(p.Namespace, p.Name)) {
				x.register(a, a)
			}
		}
	}
}

// serves reports whether a node's instances belong in the catalogue. A node whose agent announced a planned stop
// still does, because its tasks keep running.
func serves(n *model.Node) bool {
	return n != nil && n.Status != model.NodeStatusDown && n.Status != model.NodeStatusDisconnected
}

func (x *tx) registerNode(id string) {
	for _, a := range slices.Collect(x.AllocsByNode(id)) {
		if len(a.Services) > 0 {
			x.register(a, a)
		}
	}
}

// register replaces the service registrations of an allocation's previous state, before, with those of its new
// state, a. Either may be nil.
func (x *tx) register(before, a *model.Allocation) {
	var listed []*model.AllocService
	if a != nil && !a.Terminal() && a.ClientStatus != model.ClientUnknown && x.MayServe(a) {
		node := x.Node(a.NodeID)
		for _, s := range a.Services {
			if serves(node) && !s.Deleted && a.Pod.Lists(s) {
				listed = append(listed, s)
				x.putRegistration(a, node, s)
			}
		}
	}
	if before == nil {
		return
	}
	for _, s := range before.Services {
		if findService(listed, s.Name, s.ID) < 0 {
			x.Delete(&model.ServiceRegistration{Namespace: before.Namespace, ServiceName: s.Name, ID: s.ID})
		}
	}
}

// putRegistration writes a row only when it differs, because every change goes to every node.
func (x *tx) putRegistration(a *model.Allocation, node *model.Node, s *model.AllocService) {
	next := &model.ServiceRegistration{
		ID: s.ID, ServiceName: s.Name, Namespace: a.Namespace, NodeID: a.NodeID, Datacenter: node.Datacenter, JobID: a.JobID, AllocID: a.ID,
		Tags: s.Tags, Address: s.Address, Port: s.Port, Route: s.Route, Status: s.Status,
		Meta: s.Meta, TaggedAddresses: s.TaggedAddresses, Note: s.Note, CreateIndex: x.index, ModifyIndex: x.index,
	}
	next.Canary = a.IsCanary() && x.follows(registrationsMarkCanaries)
	next.Route.Sole = x.Pair(a.Namespace, a.JobID) != nil
	if now := x.Registration(a.Namespace, s.Name, s.ID); now != nil {
		if sameRegistration(now, next) {
			return
		}
		next.CreateIndex = now.CreateIndex
	}
	x.assignAddresses(addressesOf(&x.Snapshot, next))
	x.Put(next)
}

func sameRegistration(a, b *model.ServiceRegistration) bool {
	return a.Status == b.Status && a.Route == b.Route && a.Address == b.Address && a.Port == b.Port && a.Datacenter == b.Datacenter &&
		a.Note == b.Note && a.Canary == b.Canary && slices.Equal(a.Tags, b.Tags) &&
		maps.Equal(a.Meta, b.Meta) && maps.Equal(a.TaggedAddresses, b.TaggedAddresses)
}

// DeleteRegistration removes an instance from the catalogue. It stays removed even though its node keeps reporting
// it. It fails with not_found. No value.
type DeleteRegistration struct{ Namespace, Name, ID string }

func (c *DeleteRegistration) apply(x *tx) (result, error) {
	r := x.Registration(c.Namespace, c.Name, c.ID)
	if r == nil {
		return nil, model.Errorf(model.CodeNotFound, "service registration not found")
	}
	if r.AllocID == "" {
		return nil, model.Errorf(model.CodeInvalid, "this instance is written in the Kubernetes Service %q or its endpoints: change those", c.Name)
	}
	next := *x.Alloc(r.AllocID)
	i := findService(next.Services, c.Name, c.ID)
	deleted := *next.Services[i]
	deleted.Deleted = true
	next.Services = slices.Clone(next.Services)
	next.Services[i] = &deleted
	next.ModifyIndex, next.ModifyTime = x.index, x.time
	x.Put(&next)
	return nil, nil
}
