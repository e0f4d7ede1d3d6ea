package join

//go:generate go tool msgp -file return.go -o return_gen.go -tests=false -io=false

// Return describes the state that a rejoining machine has kept from its earlier membership in the cluster.
type Return struct {
	// NodeID and Secret are the credentials of the node that this machine was before, if it still has them. A machine that
	// joins with this NodeID asks to remain the same node.
	NodeID, Secret string
	// Running is true if the machine's previous agent is still running.
	Running bool
	// Volumes are the ids of the volumes whose data is in VolumesDir.
	Volumes    []string
	VolumesDir string
	// Stopped marks the second request of a rejoin, sent after the machine's previous agent has exited. If the machine becomes
	// a new node, the previous node's tasks have ended too. Until this request, the only thing that the cluster changes is a
	// key.
	Stopped bool
}

//msgp:ignore Returned

// Returned is the cluster's response to a Return, the request of a machine that joins again.
type Returned struct {
	// Replaced lists the IDs of the machine's previous nodes, which have been removed from the cluster.
	Replaced []string
	// Adopted, Missing and Foreign list volumes by name. Adopted ones now belong to the new node. Missing ones
	// belonged to a replaced node, but the machine lacks their data. Foreign ones belong to other nodes, although
	// the machine has their data.
	Adopted, Missing, Foreign []string
}
