package imagestore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/client/layers"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/test/imagetest"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
)

// swarm has nodes with real stores and sharers, and a registry with the image "web".
type swarm struct {
	*world
	registry imagetest.Registry
	host     string
	layer    []byte
	server   rpc.Caller
	peers    map[string]*peer
}

type peer struct {
	dir   string
	store *image.Store
	// fault, if set, answers in place of the sharer.
	fault func(context.Context, msg.ImagePartWriter) error
}

func newSwarm(t *testing.T, nodes ...string) *swarm {
	if os.Geteuid() != 0 {
		t.Skip("the layers belong to root")
	}
	s := &swarm{world: newWorld(t), peers: map[string]*peer{}, layer: imagetest.Layer("data", bytes.Repeat([]byte("x"), 1<<20))}
	server := httptest.NewServer(&s.registry)
	t.Cleanup(server.Close)
	s.host = server.Listener.Addr().String()
	s.registry.Push("web", "1", s.layer)
	srv := rpc.NewServer(rpc.Config{Logger: s.cfg.Logger})
	s.Register(srv)
	s.server = srv.Caller()
	for _, id := range nodes {
		s.addPeer(id)
	}
	return s
}

func (s *swarm) addPeer(id string) {
	p := &peer{dir: s.t.TempDir()}
	sharer := &layers.Sharer{
		Files: image.Shared(p.dir), Server: func() rpc.Caller { return s.server }, Log: s.cfg.Logger,
		Proof: func() msg.NodeProof { return msg.NodeProof{NodeID: id, SecretID: "secret"} },
	}
	srv := rpc.NewServer(rpc.Config{Logger: s.cfg.Logger})
	rpc.HandleStream(srv, msg.ClientImageBlob, func(ctx context.Context, st *rpc.Stream[msg.ImagePart, msg.ImageBlobRequest]) error {
		r, err := st.Recv()
		if err != nil {
			return err
		}
		if p.fault != nil {
			return p.fault(ctx, st.Send)
		}
		out := bufio.NewWriter(msg.ImagePartWriter(st.Send))
		return errors.Join(sharer.Send(out, r.Shared, r.Blob), out.Flush())
	})
	s.join(id, "amd64").caller = srv.Caller()
	var err error
	if p.store, err = image.Open(image.Options{Dir: p.dir, Share: true}); err != nil {
		s.t.Fatal(err)
	}
	sharer.Open()
	var running sync.WaitGroup
	running.Go(func() { _ = sharer.Run(s.t.Context()) })
	s.t.Cleanup(func() {
		running.Wait()
		_ = p.store.Close()
	})
	s.peers[id] = p
}

// place gives a node a job of a namespace, and returns the pull for it.
func (s *swarm) place(node, namespace, repository string, auth *image.Auth) func() error {
	ref := s.host + "/" + repository + ":1"
	task := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"image": ref}}
	job := &model.Job{ID: repository, Namespace: namespace, TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{task}}}}
	job.Canonicalize()
	a := successor(copies.User{Job: job, Group: job.TaskGroups[0]}, node)
	a.ID = node + namespace + repository
	txn := s.log.Store.Begin(s.log.Store.Snapshot().Index() + 1)
	txn.Put(a)
	txn.Publish()
	return func() error {
		_, err := s.peers[node].store.Pull(s.t.Context(), image.Request{Ref: ref, Job: job.ID, Auth: auth, Tenant: &image.Tenant{Namespace: namespace}}, nil)
		return err
	}
}

// pull runs pulls at the same time, and expects the registry to have sent the layer so many times in all.
func (s *swarm) pull(times int, pulls ...func() error) {
	s.t.Helper()
	var all sync.WaitGroup
	for _, pull := range pulls {
		all.Go(func() {
			if err := pull(); err != nil {
				s.t.Error(err)
			}
		})
	}
	all.Wait()
	if got := int(s.registry.Sent.Load()) / len(s.layer); got != times {
		s.t.Fatalf("the registry has sent the layer %d times, want %d", got, times)
	}
}

func TestNodesPullALayerOnce(t *testing.T) {
	s := newSwarm(t, strings.Fields("a b c d e f g h i j k l")...)
	var pulls []func() error
	for id := range s.peers {
		pulls = append(pulls, s.place(id, "default", "web", nil))
	}
	s.pull(1, pulls...)
}

func TestSingleNodeKeepsNothing(t *testing.T) {
	s := newSwarm(t, "a")
	s.pull(1, s.place("a", "default", "web", nil))
	if files, _ := filepath.Glob(s.peers["a"].dir + "/shared/*"); len(files) != 1 {
		t.Errorf("files = %v, want only the socket", files)
	}
}

func TestFailingPeerCostsOnlyTime(t *testing.T) {
	tier.CI(t)
	for name, fault := range map[string]func(ctx context.Context, w msg.ImagePartWriter, size int) error{
		"dies": func(_ context.Context, w msg.ImagePartWriter, _ int) error {
			return errors.Join(zeros(w, 9), errors.New("gone"))
		},
		"ends early":  func(_ context.Context, w msg.ImagePartWriter, _ int) error { return zeros(w, 9) },
		"wrong bytes": func(_ context.Context, w msg.ImagePartWriter, size int) error { return zeros(w, size) },
		"too much":    func(_ context.Context, w msg.ImagePartWriter, size int) error { return zeros(w, size+1) },
		"hangs":       func(ctx context.Context, _ msg.ImagePartWriter, _ int) error { <-ctx.Done(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwarm(t, "bad", "a", "b", "c")
			s.peers["bad"].fault = func(ctx context.Context, w msg.ImagePartWriter) error { return fault(ctx, w, len(s.layer)) }
			s.pull(1, s.place("bad", "default", "web", nil))
			s.pull(2, s.place("a", "default", "web", nil), s.place("b", "default", "web", nil))
			s.pull(2, s.place("c", "default", "web", nil))
		})
	}
}

func zeros(w msg.ImagePartWriter, n int) error {
	_, err := w.Write(make([]byte, n))
	return err
}

func TestPullWithoutServers(t *testing.T) {
	s := newSwarm(t, "a", "b")
	s.server = rpc.NewServer(rpc.Config{Logger: s.cfg.Logger}).Caller() // it refuses every call
	s.pull(1, s.place("a", "default", "web", nil))
	s = newSwarm(t, "a", "b")
	s.server = nil
	s.pull(1, s.place("a", "default", "web", nil))
}

func TestLayerGoesOnlyToThoseWhoMayUseIt(t *testing.T) {
	s := newSwarm(t, "a", "b", "c", "d")
	login := &image.Auth{Username: "owner", Password: "secret"}
	s.pull(1, s.place("a", "owner", "web", login))
	s.pull(1, s.place("b", "owner", "web", login))

	t.Log("another team's manifest names the layer, which its own repository lacks")
	s.registry.Push("forged", "1", s.layer)
	s.registry.Files.Delete("forged/blobs/" + imagetest.Digest(s.layer))
	for _, node := range []string{"a", "c"} {
		if err := s.place(node, "other", "forged", nil)(); err == nil {
			t.Errorf("the forged image was pulled on node %s", node)
		}
	}
	s.pull(2, s.place("d", "other", "web", &image.Auth{Username: "other", Password: "own"}))

	t.Log("a node asks for it without a job that may use it")
	for i, c := range []struct {
		node, namespace, job, owner string
		want                        model.Code
	}{
		{"c", "other", "forged", "owner", model.CodeDenied}, {"c", "other", "forged", "", model.CodeDenied}, {"c", "owner", "web", "owner", model.CodeDenied},
		{"d", "other", "web", "owner", model.CodeDenied}, {"d", "other", "web", "", model.CodeNotFound},
	} {
		st, err := msg.LayerRead.Open(t.Context(), s.server)
		if err != nil {
			t.Fatal(err)
		}
		_ = st.Send(&msg.LayerRequest{
			NodeProof: msg.NodeProof{NodeID: c.node, SecretID: "secret"}, Namespace: c.namespace, JobID: c.job, Peer: "a",
			Origin: msg.LayerOrigin{Repository: s.host + "/web", Owner: c.owner}, Blob: imagetest.Digest(s.layer),
		})
		if _, err := st.Recv(); model.CodeOf(err) != c.want {
			t.Errorf("case %d: error %v, want code %v", i, err, c.want)
		}
	}
}

func TestMayName(t *testing.T) {
	for written, want := range map[string]bool{
		"r.example:5000/a/web": true, "https://r.example:5000/a/web:1@" + digestOf(""): true, "r.example:5000/a/web:${meta.tag}": true,
		"r.example:5000/a/${meta.name}": true, "${meta.image}": true,
		"": false, "r.example:5000/a/we": false, "r.example:5000/a/we:${meta.tag}": false, "r.example:5000/b/${meta.name}": false, "a/web": false,
	} {
		if got := mayName(written, "r.example:5000/a/web"); got != want {
			t.Errorf("%q: %t, want %t", written, got, want)
		}
	}
	if !mayName("redis:${meta.tag}", "docker.io/library/redis") || !mayName("red${meta.rest}", "docker.io/library/redis") {
		t.Error("Docker Hub's short names do not match")
	}
}

func TestThousandNodesOverloadNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, key, began := newTracker(), layerKey{blob: "b"}, time.Now()
		var mu sync.Mutex
		var firsts, fromPeers, busy int
		sending := map[string]int{}
		count := func(source msg.LayerSource, by int) {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case source.First:
				firsts += max(by, 0)
			case source.Peer != "":
				fromPeers += max(by, 0)
				busy += by
				sending[source.Peer] += by
			}
			if busy > maxTransfers || sending[source.Peer] > maxPerPeer {
				t.Errorf("%d transfers, %d of them from one node", busy, sending[source.Peer])
			}
		}
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() {
				source := tr.await(t.Context(), key, fmt.Sprint(i), func(string) bool { return true }, func() {})
				count(source, 1)
				time.Sleep(3 * time.Second) // the download
				count(source, -1)
				if source != (msg.LayerSource{}) {
					tr.add(key, fmt.Sprint(i))
				}
				tr.release(key, source)
			})
		}
		all.Wait()
		if took := time.Since(began); firsts != 1 || fromPeers < 100 || took > slotPatience+10*time.Second {
			t.Errorf("%d pulled first and %d from peers, in %v", firsts, fromPeers, took)
		}
		time.Sleep(msg.LayerKept)
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if left := len(tr.holders) + len(tr.first) + len(tr.sending) + tr.waiting + tr.transfers; left != 0 {
			t.Errorf("%d entries are left", left)
		}
	})
}

func TestSilentFirstNodeIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &swarm{world: newWorld(t), host: "r.example"}
		srv := rpc.NewServer(rpc.Config{Logger: s.cfg.Logger})
		s.Register(srv)
		s.join("a", "amd64")
		s.join("b", "amd64")
		began := time.Now()
		for _, id := range []string{"a", "b"} {
			s.place(id, "default", "web", nil)
			st, err := msg.LayerTurn.Open(t.Context(), srv.Caller())
			if err != nil {
				t.Fatal(err)
			}
			_ = st.Send(&msg.LayerRequest{
				NodeProof: msg.NodeProof{NodeID: id, SecretID: "secret"}, Namespace: "default", JobID: "web",
				Origin: msg.LayerOrigin{Repository: "r.example/web"}, Blob: digestOf(""),
			})
			source, err := st.Recv()
			for err == nil && source.Wait {
				source, err = st.Recv()
			}
			if err != nil || !source.First {
				t.Fatalf("node %s: %+v, %v; want it to pull", id, source, err)
			}
		}
		if waited := time.Since(began); waited < msg.LayerSilence || waited > 2*msg.LayerSilence {
			t.Errorf("the second node has waited %v", waited)
		}
	})
}

func TestOnlyTheNamespacesOwnBuildsAreTrusted(t *testing.T) {
	w := newWorld(t, "a")
	w.log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	w.loadOn("a", "loaded")
	txn := w.log.Store.Begin(w.log.Store.Snapshot().Index() + 1)
	for _, namespace := range []string{"default", "other"} {
		txn.Put(&images.Image{Digest: digestOf(namespace), Namespace: namespace, Names: []images.Name{{Ref: web}}})
	}
	txn.Publish()
	for _, c := range []struct {
		image  string
		builds bool
		want   []string
	}{{web, false, nil}, {web, true, []string{digestOf("default")}}, {"localhost/web:${meta.tag}", true, []string{digestOf("default")}}, {"redis", true, nil}} {
		task := &model.Task{Driver: "docker", Config: map[string]any{"image": c.image}}
		job := &model.Job{Namespace: "default", TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{task}}}}
		txn := w.log.Store.Begin(w.log.Store.Snapshot().Index() + 1)
		txn.Put(&tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{TrustBuilds: c.builds}}})
		txn.Publish()
		if got := Trust(w.log.Store.Snapshot(), &model.Allocation{Namespace: "default", Job: job}).Digests; !slices.Equal(got, c.want) {
			t.Errorf("%+v: trusted digests = %v", c, got)
		}
	}
}
