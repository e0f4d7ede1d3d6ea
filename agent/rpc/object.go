package rpc

// Object identifies what a request is about, so that the guard can find the namespace or node pool
// in which the caller needs a capability. The zero value identifies nothing, and is refused.
type Object struct {
	Kind ObjectKind
	Key  string
}

// ObjectKind says what the Key of an Object is.
type ObjectKind uint8

const (
	// ObjectName is the name of the namespace or node pool itself.
	ObjectName ObjectKind = iota + 1
	// ObjectAlloc is the id of an allocation.
	ObjectAlloc
	// ObjectEval is the id of an evaluation.
	ObjectEval
	// ObjectDeployment is the id of a deployment.
	ObjectDeployment
)

// ObjectRequest is implemented by the requests of methods with ScopeObject.
// Without it, only a management token may make the call.
type ObjectRequest interface {
	Object() Object
}

// NodeRequest is implemented by the requests of NodeOnly methods.
// Without it, a caller with a node's certificate is refused.
type NodeRequest interface {
	// Claims returns the nodes and allocations on whose behalf the request is made. All must belong to the calling node.
	Claims() (nodeIDs, allocIDs []string)
}

// Claims implements NodeRequest.
func (h NodeHello) Claims() (nodeIDs, allocIDs []string) { return []string{h.NodeID}, nil }
