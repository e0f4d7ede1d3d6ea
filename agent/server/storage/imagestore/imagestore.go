// Package imagestore keeps the images that belong to the cluster: it records what users load or push, has two nodes hold each
// image, and brings images to the nodes that need them. It also passes the layers that nodes have just pulled to other nodes.
//
//	holder, or else the backups ──blobs──► any server ──► node
//
// Contract and invariants:
//
//   - Only an operator's load, or a build, push or promotion within its namespace, makes a record or moves a name. Images that a job
//     loaded from its own archive never leave their node.
//   - The registry shows a namespace only the blobs that it has uploaded itself, or that are in its own images.
//   - A node gets a pulled layer only for a job that names the repository which it came from. If a job's credentials pulled it, the
//     job must be of the same namespace.
//   - A node gets an image for a task only if it runs that task, and the task names the image.
//   - Server and node each check every blob against its digest.
//   - A node deletes blobs only when it is told to: after the other copies have been read and checked, or after the
//     image has lost its last name and its last job version.
//
// Example:
//
//	store := imagestore.New(cfg)
//	store.Register(srv)
//	loop.RunTasks(term, state, log, store.LeaderTasks()...)
package imagestore

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

const (
	// callTimeout bounds a call to a node that moves no blobs.
	callTimeout = 10 * time.Second
	// nodesAtOnce bounds the nodes that get such a call at a time.
	nodesAtOnce = 16
	// leastPause is the minimum time between the leader's checks of all images, however often the state changes.
	leastPause = time.Second
)

// Config is what a Store needs. All fields are required.
type Config struct {
	State *state.Store
	Host  loop.Host
	// Node and ReadyNode return a caller for a node. If the node is not connected, Node's caller fails at once, while
	// ReadyNode's waits a moment.
	Node, ReadyNode func(id string) rpc.Caller
	// Region is this region, and In returns a caller for the servers of any.
	Region string
	In     func(region string) rpc.Caller
	// Saved reads a blob from the backups, until ctx ends.
	Saved func(ctx context.Context, blob images.Blob) (io.Reader, error)
	// Pull has a node get the image of a task, with the given digest unless that is empty. It returns the digest.
	Pull   func(ctx context.Context, nodeID string, a *model.Allocation, t *model.Task, digest string) (string, error)
	Logger *slog.Logger
}

// Store answers the calls about loaded images, and does the leader's work.
type Store struct {
	cfg    Config
	writer proposal.Writer
	wake   chan struct{}

	// loading is read-locked by image loads, and write-locked while a node deletes blobs. Otherwise a node could be recorded as
	// holding blobs that it has just deleted.
	loading sync.RWMutex
	// admitting is locked, by quota or else by namespace, from the check of an image's size until it is recorded.
	admitting keylock.Set[string]
	// promised holds, by key, when the registry last told a client that it need not upload a blob of an image without a name.
	promised sync.Map
	// copying is locked, by key, while the set of nodes that store an image is being changed.
	copying keylock.Set[string]
	// surveys holds, by node ID, the node's last report of the images that it stores.
	surveys sync.Map
	// unprepared says, by images.JobKey, why a node that has a standby copy of a job's volume lacks one of the job's images.
	unprepared atomic.Pointer[map[string]string]
	layers     *tracker
}

// New makes a Store.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, writer: proposal.Writer{Store: cfg.State, Proposer: cfg.Host}, wake: make(chan struct{}, 1), layers: newTracker()}
}

// Register adds the handlers to srv.
func (s *Store) Register(srv *rpc.Server) {
	rpc.HandleStream(srv, msg.ImageLoad, s.load)
	rpc.HandleStream(srv, msg.ImageFetch, s.fetch)
	rpc.HandleStream(srv, msg.LayerTurn, s.layerTurn)
	rpc.HandleStream(srv, msg.LayerRead, s.layerRead)
	rpc.HandleStream(srv, msg.ImageExport, s.export)
	rpc.Handle(srv, msg.ImageOffered, s.offered)
	rpc.Handle(srv, msg.ImageCopy, s.copyImage)
	rpc.Handle(srv, msg.ImageList, s.list)
	rpc.Handle(srv, msg.ImageRemove, s.remove)
	rpc.Handle(srv, msg.ImageRecorded, s.recorded)
	rpc.HandleStream(srv, msg.RegistryUpload, s.upload)
	rpc.HandleStream(srv, msg.RegistryRead, s.readBlob)
	rpc.Handle(srv, msg.RegistryBlob, s.findBlob)
	rpc.Handle(srv, msg.RegistryManifest, s.findManifest)
	rpc.Handle(srv, msg.RegistryList, s.listRepository)
	rpc.Handle(srv, msg.RegistryPush, s.push)
	rpc.Handle(srv, msg.RegistryDelete, s.deleteManifest)
}

// LeaderTasks returns the tasks for one term of leadership. They replace lost copies of images, garbage collect images, and
// pull images onto the nodes that have standby copies of volumes.
func (s *Store) LeaderTasks() []loop.Task {
	standbys := &standbys{Store: s, nodes: map[string]*standbyNode{}}
	return []loop.Task{
		{
			Run: paced(s.keep), Tables: []state.Table{state.TableImages, state.TableNodes, state.TableBackupConfig},
			Interval: time.Minute, Wake: s.wake, Close: s.surveys.Clear, Failure: "cannot keep the copies of loaded images: see steppe image list",
		},
		{
			Run: paced(standbys.prepare), Tables: []state.Table{state.TableVolumeCopies, state.TableDeployments},
			Interval: time.Minute, Close: func() { s.unprepared.Store(nil) }, Failure: "the node of a standby lacks an image",
		},
	}
}

func paced(run func(context.Context) error) func(context.Context) error {
	var last time.Time
	return func(ctx context.Context) error {
		if !wake.Sleep(ctx, time.Until(last.Add(leastPause))) {
			return nil
		}
		defer func() { last = time.Now() }()
		return run(ctx)
	}
}

func (s *Store) propose(ctx context.Context, body fsm.Body) error {
	_, err := s.writer.Propose(ctx, "", body)
	return err
}

func (s *Store) askHeld(ctx context.Context, r *msg.ImagesHeldRequest) (*msg.ImagesHeldResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return msg.ClientImagesHeld.Call(ctx, s.cfg.Node(r.NodeID), r)
}
