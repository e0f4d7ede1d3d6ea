package httpapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const (
	// MaxImageBytes limits the size of an uploaded image archive. It can be this large because the archive is streamed, and
	// never held in memory.
	MaxImageBytes = 256 << 30
	// archivePartBytes is the most archive data in one message.
	archivePartBytes = 256 << 10
)

func (s *Server) imageList(q *request) (any, error) {
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	out, err := msg.ClientImages.Call(q.r.Context(), caller, &msg.ImagesRequest{QueryOptions: q.query, NodeID: id})
	if err != nil {
		return nil, err
	}
	return orEmpty(out.Images), nil
}

func (s *Server) imageInspect(q *request) (any, error) {
	var body struct {
		Ref  string
		Pull bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.Ref == "" {
		return nil, bad("no image is named (Ref)")
	}
	out, err := call(q, &msg.ImageInspect, &msg.ImageInspectRequest{WriteOptions: q.writeOptions(), Ref: body.Ref, Pull: body.Pull})
	if err != nil {
		return nil, err
	}
	var found *msg.Image
	if len(out.Images) > 0 {
		found = out.Images[0]
	}
	return found, nil
}

// imagePull answers with one line of JSON for each report on the pull; the last one has
// the image, or an error.
func (s *Server) imagePull(q *request) (any, error) {
	var body struct{ Ref string }
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.Ref == "" {
		return nil, bad("no image is named (Ref)")
	}
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	// Go through a server, which adds the registry login. This agent's own node is asked directly only if no server
	// can reach it.
	out, err := q.pullVia(q.servers(), id, body.Ref)
	if code := model.CodeOf(err); (code == model.CodeUnavailable || code == model.CodeNotFound) && q.mayUseNode() && id == s.cfg.Local.NodeID() {
		return q.pullVia(caller, id, body.Ref)
	}
	return out, err
}

func (q *request) pullVia(caller rpc.Caller, nodeID, ref string) (any, error) {
	st, err := msg.ClientImagePull.Open(q.r.Context(), caller)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := ended(st.Send(&msg.ImagePullRequest{WriteOptions: q.writeOptions(), NodeID: nodeID, Ref: ref})); err != nil {
		return nil, err
	}
	_ = st.CloseSend() // Recv reports a broken stream
	for started := false; ; started = true {
		report, err := st.Recv()
		if errors.Is(err, io.EOF) {
			return nil, errDone
		}
		if err != nil && !started {
			return nil, err
		}
		if !started {
			q.startStream(false)
		}
		var line any = report
		if err != nil {
			line = map[string]string{"Error": err.Error()}
		}
		data, jsonErr := json.Marshal(line)
		if jsonErr != nil {
			return nil, errBroken
		}
		if q.flushed(append(data, '\n')) != nil || err != nil {
			return nil, errDone // the error was sent, or the client is gone
		}
	}
}

func (s *Server) imagePrune(q *request) (any, error) {
	var body struct {
		Names     []string
		UnusedFor time.Duration
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	if body.UnusedFor < 0 {
		return nil, bad("UnusedFor must not be negative")
	}
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	out, err := msg.ClientImagePrune.Call(q.r.Context(), caller, &msg.ImagePruneRequest{
		WriteOptions: q.writeOptions(), NodeID: id, Names: body.Names, UnusedFor: body.UnusedFor,
	})
	if err != nil {
		return nil, err
	}
	out.Images = orEmpty(out.Images)
	return out, nil
}

// imageLoad loads the image archive in the request's body into the cluster. Without a leader, it loads it
// onto the one node only.
func (s *Server) imageLoad(q *request) (any, error) {
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	st, err := q.loadIntoCluster(id)
	if err != nil && model.CodeOf(err) != model.CodeDenied {
		st, err = q.beginLoad(msg.ClientImageLoad, caller, id)
	}
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := q.sendArchive(st); err != nil {
		return nil, err
	}
	out, err := st.Recv()
	if errors.Is(err, io.EOF) {
		return nil, model.Errorf(model.CodeInternal, "the node did not tell what it has loaded")
	}
	if err != nil {
		return nil, err
	}
	return orEmpty(out.Images), nil
}

type loadStream = rpc.Stream[msg.ImageLoadPart, msg.ImagesResponse]

func (q *request) beginLoad(m rpc.StreamMethod[msg.ImageLoadPart, msg.ImagesResponse], caller rpc.Caller, nodeID string) (*loadStream, error) {
	st, err := m.Open(q.r.Context(), caller)
	if err == nil {
		_ = st.Send(&msg.ImageLoadPart{Start: &msg.ImageLoadStart{WriteOptions: q.writeOptions(), NodeID: nodeID}}) // if this fails, Recv returns the error
	}
	return st, err
}

// loadIntoCluster starts an image upload to the leader, and returns once the leader is ready to receive the archive.
func (q *request) loadIntoCluster(nodeID string) (*loadStream, error) {
	st, err := q.beginLoad(msg.ImageLoad, q.servers(), nodeID)
	if err != nil {
		return nil, err
	}
	if _, err := st.Recv(); err != nil {
		st.Close()
		return nil, err
	}
	return st, nil
}

func (s *Server) loadedImages(q *request) (any, error) {
	brief, err := q.flag("brief")
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.ImageList, &msg.ImageListRequest{QueryOptions: q.query, Brief: brief})
	return orEmpty(out.Images), err
}

func (s *Server) imageRemove(q *request) (any, error) {
	var body struct {
		Name  string
		Force bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.Name == "" {
		return nil, bad("no image is named (Name)")
	}
	out, err := call(q, &msg.ImageRemove, &msg.ImageRemoveRequest{WriteOptions: q.writeOptions(), Name: body.Name, Force: body.Force})
	return &out.Removal, err
}

// sendArchive streams the request body to the node. If the node ends the stream early, the caller's Recv returns
// the reason.
func (q *request) sendArchive(st *loadStream) error {
	body := http.MaxBytesReader(q.w, q.r.Body, MaxImageBytes)
	for {
		buf := make([]byte, archivePartBytes) // a new buffer each time, because in-process messages are not copied
		n, err := fill(buf, body)
		if n > 0 {
			if err := st.Send(&msg.ImageLoadPart{Data: buf[:n]}); err != nil {
				return ended(err)
			}
		}
		if errors.Is(err, io.EOF) {
			return st.CloseSend()
		}
		if err != nil {
			return bad("the archive ended early: %v", err)
		}
	}
}
