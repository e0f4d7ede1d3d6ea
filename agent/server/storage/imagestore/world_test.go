package imagestore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
)

const web = "localhost/web:1"

// fakeNode holds images that consist of one blob, which has the image's digest.
type fakeNode struct {
	mu      sync.Mutex // the leader surveys a node while it copies from it
	held    map[string]string
	standby []string
	full    bool
	caller  rpc.Caller
}

func digestOf(content string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))) }

func (n *fakeNode) blob(digest string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held[digest]
}

func (n *fakeNode) list(_ context.Context, r *msg.ImagesHeldRequest) (*msg.ImagesHeldResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.held, r.Drop)
	if r.SetStandby {
		n.standby = r.Standby
	}
	out := &msg.ImagesHeldResponse{Blobs: map[string]int{}}
	for digest := range n.held {
		out.Blobs[digest] = 1
	}
	return out, nil
}

func (n *fakeNode) send(_ context.Context, st *rpc.Stream[msg.ImagePart, msg.ImageBlobRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	return st.Send(&msg.ImagePart{Data: []byte(n.blob(r.Digest))})
}

func (n *fakeNode) receive(_ context.Context, st *rpc.Stream[msg.ImageWants, msg.ImagePart]) error {
	first, err := st.Recv()
	if err != nil || n.full {
		return errors.New("the disk is full")
	}
	if digestOf(n.blob(first.Offer.Digest)) == first.Offer.Digest {
		return st.Send(&msg.ImageWants{})
	}
	if err := st.Send(&msg.ImageWants{Blobs: first.Offer.Blobs}); err != nil {
		return err
	}
	for content := ""; ; {
		switch part, err := st.Recv(); {
		case err != nil:
			return err
		case part.Again:
			content = ""
		case part.End:
			n.mu.Lock()
			n.held[first.Offer.Digest] = content
			n.mu.Unlock()
			return nil
		default:
			content += string(part.Data)
		}
	}
}

type world struct {
	*Store
	t     *testing.T
	log   *memlog.Log
	nodes map[string]*fakeNode
}

func newWorld(t *testing.T, nodes ...string) *world {
	w := &world{t: t, log: memlog.New(), nodes: map[string]*fakeNode{}}
	reach := func(id string) rpc.Caller { return w.nodes[id].caller }
	w.Store = New(Config{State: w.log.Store, Host: w.log, Node: reach, ReadyNode: reach, Logger: slog.New(slog.DiscardHandler)})
	for _, id := range nodes {
		w.join(id, "amd64")
	}
	return w
}

func (w *world) join(id string, arch string) *fakeNode {
	srv := rpc.NewServer(rpc.Config{Logger: w.cfg.Logger})
	n := &fakeNode{held: map[string]string{}, caller: srv.Caller()}
	rpc.Handle(srv, msg.ClientImagesHeld, n.list)
	rpc.HandleStream(srv, msg.ClientImageBlob, n.send)
	rpc.HandleStream(srv, msg.ClientImageReceive, n.receive)
	w.nodes[id] = n
	w.log.Must(&fsm.RegisterNode{Node: &model.Node{
		ID: id, Name: id, SecretID: "secret", Status: model.NodeStatusReady, SchedulingEligibility: "eligible",
		Attributes: map[string]string{"cpu.arch": arch},
		Drivers:    map[string]*model.DriverInfo{"container": {Healthy: true}},
	}})
	return n
}

func (w *world) setStatus(id, status string) {
	w.log.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: id, Status: status}}})
}

// loadOn loads an image with some content under the name web.
func (w *world) loadOn(nodeID, content string) {
	w.t.Helper()
	digest := digestOf(content)
	w.nodes[nodeID].held[digest] = content
	loaded := msg.ImportedImage{Image: msg.Image{Digest: digest}, Names: []string{web}, Blobs: []images.Blob{{Digest: digest, Size: int64(len(content))}}}
	if err := w.record(w.t.Context(), w.log.Store.Snapshot().Node(nodeID), loaded, &builds.Build{}); err != nil {
		w.t.Fatal(err)
	}
}

// run registers a new version of the job "shop".
func (w *world) run(image string) *model.Job {
	task := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"image": image, "volumes": []any{"data:/data"}}}
	job := &model.Job{ID: "shop", Meta: map[string]string{"at": fmt.Sprint(w.log.Store.Snapshot().Index())},
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{task}}}}
	job.Canonicalize()
	w.log.Must(&fsm.RegisterJob{Job: job})
	return w.job()
}

func (w *world) job() *model.Job { return w.log.Store.Snapshot().Job("default", "shop") }

// heldBy makes a pass, and checks which nodes have an image, by the record and on their disks.
func (w *world) heldBy(content string, want ...string) {
	w.t.Helper()
	err := w.keep(w.t.Context())
	var recorded, stored []string
	if img := w.log.Store.Snapshot().Image(digestOf(content)); img != nil {
		recorded = img.Holders
	}
	for id, n := range w.nodes {
		if n.held[digestOf(content)] == content {
			stored = append(stored, id)
		}
	}
	slices.Sort(stored)
	if !slices.Equal(recorded, want) || !slices.Equal(stored, want) {
		w.t.Fatalf("image %q is recorded on %v and stored on %v, want %v (error of the pass: %v)", content, recorded, stored, want, err)
	}
}

func says(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q in it", got, want)
	}
}
