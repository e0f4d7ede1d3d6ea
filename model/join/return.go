package join

//go:generate go tool msgp -file return.go -o return_gen.go -tests=false -io=false

// Return describes the state that a rejoining machine has kept from its earlier membership in the cluster.
type Return struct {
	// NodeID and Secret belong to its earlier node, if it still knows them. A machine that joins with this NodeID
	// asks to remain the same node.
	NodeID, Secret string
	// Running says that the earlier node's agent still runs on the machine.
	Running bool
	// Volumes are the ids of the volumes whose data is in VolumesDir.
	Volumes    []string
	VolumesDir string
	// Stopped is set in a second request, which is sent after the earlier agent has exited. If the machine becomes
	// a new node, the earlier node's tasks have ended too. Before that request, the cluster changes nothing but a
	// key.
	Stopped bool
}

//msgp:ignore Returned

// Returned is the cluster's answer to a Return.
type Returned struct {
	// Replaced are the ids of the machine's earlier nodes, which the cluster has forgotten.
	Replaced []string
	// Adopted, Missing and Foreign list volumes by name. Adopted ones now belong to the new node. Missing ones
	// belonged to a replaced node, but the machine lacks their data. Foreign ones belong to other nodes, although
	// the machine has their data.
	Adopted, Missing, Foreign []string
}
