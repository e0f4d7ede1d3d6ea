package httpapi

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) nodeRoutes() []Route {
	return []Route{
		get("/v1/nodes", "List nodes.", s.listNodes).paged(),
		get("/v1/node/{id}", "Read a node.", s.getNode),
		get("/v1/node/{id}/allocations", "List a node's allocations, whole.", s.nodeAllocs),
		put("/v1/node/{id}/eligibility", "Open or close a node for new work.", s.nodeEligibility),
		put("/v1/node/{id}/drain", "Drain a node, or cancel a drain. If a database would lose unlogged tables or logical slots in the switch "+
			"to its replica, a drain that is not forced needs `AcceptLoss`.", s.nodeDrain),
		put("/v1/node/{id}/purge", "Forget a node.", s.purgeNode),
		put("/v1/node/{id}/lost", "Start the operation that removes a dead machine and brings its data back, or only plan it. Its name will do.", s.loseNode),
		put("/v1/node/{id}/evaluate", "Create evaluations for the jobs on a node.", s.evaluateNode),
		get("/v1/node/pool/{name}/nodes", "List the nodes of a pool.", s.poolNodes).paged(),
		get("/v1/node/pool/{name}/jobs", "List the jobs of a pool.", s.poolJobs).paged(),
		get("/v1/client/metadata", "Read a node's metadata, or change it.", s.readMeta).with(http.MethodPut, s.writeMeta),
	}
}

func (s *Server) nodeList(q *request, pool string) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	resources, err := q.flag("resources")
	if err != nil {
		return nil, err
	}
	attributes, err := q.flag("os")
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.NodeList, &msg.NodeListRequest{
		QueryOptions: q.query, Pool: pool, Resources: resources, Attributes: attributes,
	})
	return orEmpty(out.Nodes), err
}

func (s *Server) listNodes(q *request) (any, error) { return s.nodeList(q, "") }

func (s *Server) poolNodes(q *request) (any, error) { return s.nodeList(q, q.r.PathValue("name")) }

func (s *Server) poolJobs(q *request) (any, error) {
	filter := "NodePool == " + strconv.Quote(q.r.PathValue("name"))
	if q.query.Filter != "" {
		filter += " and (" + q.query.Filter + ")"
	}
	q.query.Filter = filter
	return s.listJobs(q)
}

// readMeta returns a node's metadata. Without ?node_id, it uses the local node.
func (s *Server) readMeta(q *request) (any, error) { return s.nodeMeta(q, q.param("node_id"), nil) }

// writeMeta sets metadata; a key whose value is null is taken away.
func (s *Server) writeMeta(q *request) (any, error) {
	var body struct {
		NodeID string
		Meta   map[string]*string
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if len(body.Meta) == 0 {
		return nil, bad("missing required Meta object")
	}
	return s.nodeMeta(q, cmp.Or(body.NodeID, q.param("node_id")), body.Meta)
}

func (s *Server) nodeMeta(q *request, node string, change map[string]*string) (any, error) {
	caller, id, err := s.callerForNode(q, node)
	if err != nil {
		return nil, err
	}
	out, err := msg.ClientMeta.Call(q.r.Context(), caller, &msg.NodeMetaRequest{WriteOptions: q.writeOptions(), NodeID: id, Meta: change})
	if err != nil {
		return nil, err
	}
	if out.Dynamic == nil {
		out.Dynamic = map[string]*string{}
	}
	return out, nil
}

// nodeID returns the node id from the path. A malformed id is rejected with the message that existing clients expect.
func (q *request) nodeID() (string, error) {
	id := q.r.PathValue("id")
	if len(id) != 36 {
		return "", nomadFault{bad("node lookup failed: index error: UUID must be 36 characters")}
	}
	return id, nil
}

func (s *Server) getNode(q *request) (any, error) {
	id, err := q.nodeID()
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.NodeGet, &msg.IDQuery{QueryOptions: q.query, ID: id})
	if err != nil {
		return nil, err
	}
	if out.Node == nil {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	// The state stores this time rounded down to seconds; round it up instead. Clients expect a time after the
	// agent's start, and a node is often ready within the same second.
	node := *out.Node
	if node.StatusUpdatedAt != 0 {
		node.StatusUpdatedAt++
	}
	return node.Public(), nil
}

func (s *Server) nodeAllocs(q *request) (any, error) {
	id := q.r.PathValue("id")
	out, err := callRead(q, &msg.NodeAllocs, &msg.IDQuery{QueryOptions: q.query, ID: id})
	if err != nil {
		return nil, err
	}
	list := make([]any, len(out.Allocs))
	for i, a := range out.Allocs {
		list[i] = out.Jobs.Attach(a).Public()
	}
	return list, nil
}

func (s *Server) nodeDrain(q *request) (any, error) {
	id, err := q.nodeID()
	if err != nil {
		return nil, err
	}
	var body struct {
		NodeID       string
		DrainSpec    *model.DrainSpec
		MarkEligible bool
		Meta         map[string]string
		AcceptLoss   bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.NodeID != "" && body.NodeID != id {
		return nil, bad("Node ID does not match")
	}
	out, err := call(q, &msg.NodeDrain, &msg.NodeDrainRequest{
		WriteOptions: q.writeOptions(), NodeID: id, Spec: body.DrainSpec, MarkEligible: body.MarkEligible, Meta: body.Meta, AcceptLoss: body.AcceptLoss,
	})
	return q.nodeWritten(out, err)
}

func (s *Server) nodeEligibility(q *request) (any, error) {
	id, err := q.nodeID()
	if err != nil {
		return nil, err
	}
	var body struct{ NodeID, Eligibility string }
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.NodeID != "" && body.NodeID != id {
		return nil, bad("Node ID does not match")
	}
	out, err := call(q, &msg.NodeEligibility, &msg.NodeEligibilityRequest{
		WriteOptions: q.writeOptions(), NodeID: id, Eligibility: body.Eligibility,
	})
	return q.nodeWritten(out, err)
}

func (q *request) nodeWritten(out *msg.NodeWriteResponse, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return struct {
		EvalIDs         []string
		EvalCreateIndex uint64
		NodeModifyIndex uint64
		Index           uint64
	}{out.EvalIDs, out.EvalCreateIndex, out.NodeModifyIndex, out.Index}, nil
}

func (s *Server) purgeNode(q *request) (any, error) {
	id, err := q.nodeID()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.NodePurge, &msg.NodeWriteRequest{WriteOptions: q.writeOptions(), NodeID: id})
	return q.nodeWritten(out, err)
}

func (s *Server) loseNode(q *request) (any, error) {
	r := &msg.NodeLostRequest{WriteOptions: q.writeOptions(), Machine: q.r.PathValue("id")}
	if err := q.body(&r.Request, true); err != nil {
		return nil, err
	}
	return call(q, &msg.NodeLost, r)
}

func (s *Server) evaluateNode(q *request) (any, error) {
	id, err := q.nodeID()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.NodeEvaluate, &msg.NodeWriteRequest{WriteOptions: q.writeOptions(), NodeID: id})
	return q.nodeWritten(out, err)
}
