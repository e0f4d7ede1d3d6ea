package alloc

import (
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// owner tracks which cluster this node takes its assignments from. Servers of any other cluster are called foreign. Running
// allocations are kept until foreign servers assign work to the node, because a newly created cluster may be about to be
// restored from a snapshot that contains them. stop_on_client_after still applies, because the original cluster may still exist
// and replace them.
type owner struct {
	cluster        string // the cluster that assigned the running allocations; "" if it had no id
	connected      string // the cluster of the current session
	foreignServers bool   // the connected servers belong to another cluster, and the allocations keep running
}

// foreign records which cluster sent an assignment, and reports whether it differs from the cluster that assigned the
// running allocations.
func (s *Set) foreign(a *msg.NodeAssign) bool {
	if a.Full {
		s.connected = a.Cluster
	}
	return s.cluster != "" && s.connected != s.cluster
}

// busy tells whether an allocation may be running on the node.
func (s *Set) busy() bool {
	for _, r := range s.runners {
		if r.EndedAt().IsZero() {
			return true
		}
	}
	return len(s.strays) > 0
}

// keepUnderForeignServers leaves the allocations running although the connected servers belong to another cluster,
// and logs a warning once.
func (s *Set) keepUnderForeignServers(a *msg.NodeAssign) {
	if s.foreignServers {
		return
	}
	s.foreignServers = true
	s.deps.Foreign(true)
	for _, r := range s.runners {
		r.post(event{task: -1}) // wake the runner: stop_on_client_after may already have expired
	}
	s.deps.Logger.Warn("the servers are of another cluster than the one that this node works for, and know none of its allocations: "+
		"these run on until the new cluster places work here",
		"cluster", s.connected, "before", s.cluster, "index", a.Index,
		"remedy",
		"restore a snapshot of the earlier cluster, with steppe operator snapshot restore; if it is gone for good, run a job on this node and they end")
}

// adoptCluster makes the node take its assignments from the cluster that it is now connected to. It returns full if
// allocations that the assignment does not list must be stopped. That is the case for a full set, and for the first
// work from a new cluster.
func (s *Set) adoptCluster(a *msg.NodeAssign) (full bool, ops []db.Op) {
	full = a.Full || s.foreignServers
	if s.foreignServers {
		s.foreignServers = false
		s.deps.Foreign(false)
	}
	if s.connected == s.cluster {
		return full, nil
	}
	s.cluster = s.connected
	return full, []db.Op{db.PutCluster(s.cluster)}
}
