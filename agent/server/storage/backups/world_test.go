package backups

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// world is a cluster whose leader does one step at a time. Its nodes use the real engine on one file for each volume.
type world struct {
	*Handlers
	*memlog.Log
	t        *testing.T
	dir      string
	clock    atomic.Int64
	members  []gossip.Member
	restorer *restorer
	caller   rpc.Caller
	// A restoring node calls fetched before it asks for consent, and swapping once it has that.
	fetched, swapping func() error
	// before is called when a node begins an operation, unless it is nil.
	before    func(context.Context, *msg.CopyStart) error
	instants  sync.Map // by set
	operating sync.RWMutex
}

func (w *world) SaveSnapshot(_ context.Context, to io.Writer) (consensus.ArchiveMeta, error) {
	_, err := w.Store.Snapshot().WriteTo(to)
	return consensus.ArchiveMeta{}, err
}

func (w *world) RestoreSnapshotWith(ctx context.Context, r io.Reader, adopt consensus.StateAdopter) (consensus.ArchiveMeta, error) {
	var saved bytes.Buffer
	next, err := adopt(ctx, r)
	if err == nil {
		must(next.WriteTo(&saved))
		err = w.Restore(&saved)
	}
	return consensus.ArchiveMeta{}, err
}

func (*world) AdoptSnapshot(context.Context, *state.Snapshot) (bool, error) { return true, nil }

func (*world) SealBackup(_ context.Context, plain string) (string, error) {
	return hex.EncodeToString([]byte(plain)), nil
}

func (*world) OpenBackup(_ context.Context, sealed string) (string, error) {
	plain, err := hex.DecodeString(sealed)
	return string(plain), err
}

func (*world) HasKey(context.Context, string) bool { return true }

func newWorld(t *testing.T, clusterID string) *world {
	w := &world{Log: memlog.New(), t: t, dir: t.TempDir()}
	w.fetched = func() error { return nil }
	w.swapping = w.fetched
	w.clock.Store(time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC).UnixNano())
	logger := slog.New(slog.DiscardHandler)
	srv := rpc.NewServer(rpc.Config{Logger: logger})
	w.caller = srv.Caller()
	must(0, os.Mkdir(filepath.Join(w.dir, "keys"), 0o700))
	w.Handlers = New(Config{
		KeyDir: filepath.Join(w.dir, "keys"), Store: w.Store, Host: w, Secrets: w, Logger: logger,
		Restores: restores.New(operations.New(operations.Config{Store: w.Store, Host: w, Logger: logger}), proposal.Writer{Store: w.Store, Proposer: w}),
		Node:     func(string) rpc.Caller { return w.caller }, Reach: func(gossip.Member) rpc.Caller { return w.caller },
		Members: func() []gossip.Member { return w.members }, Now: func() time.Time { return time.Unix(0, w.clock.Add(int64(time.Millisecond))) },
	})
	w.restorer = newRestorer(w.Handlers)
	w.Register(srv)
	rpc.HandleStream(srv, msg.ClientCopy, w.copy)
	rpc.Handle(srv, msg.ClientVolume, func(_ context.Context, r *msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
		if _, err := os.Stat(w.file(&r.Volume)); err != nil {
			return nil, invalid("%v", err)
		}
		if r.Delete {
			return &msg.VolumeResponse{}, os.Remove(w.file(&r.Volume))
		}
		return &msg.VolumeResponse{Volume: &r.Volume, Copy: &msg.VolumeCopy{Files: 1}}, nil
	})
	w.members = []gossip.Member{{ID: "server", Status: gossip.StatusAlive, Meta: gossip.Meta{Name: "server", Server: true}}}
	w.Must(&fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: clusterID}})
	return w
}

func (w *world) file(v *model.HostVolume) string { return filepath.Join(w.dir, v.NodeID, v.ID, "data") }

func (w *world) copy(ctx context.Context, stream *rpc.Stream[msg.CopyMessage, msg.CopyMessage]) error {
	w.operating.RLock()
	defer w.operating.RUnlock()
	first, err := stream.Recv()
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	start := first.Start
	if start.Op == msg.CopyDiscard {
		return nil
	}
	if w.before != nil {
		if err := w.before(ctx, start); err != nil {
			return err
		}
	}
	conn, dir := msg.NewCopyConn(stream), filepath.Dir(w.file(&start.Volume))
	local, result := engine.Local{Dir: filepath.Join(w.dir, start.NodeID, "local"), Limit: 1 << 20}, &msg.CopyResult{}
	var repository *engine.Repository
	switch start.Op {
	case msg.CopyLocalPrune:
		result.Kept = must(local.Prune(ctx, start.Volume.ID, start.Keep, start.Resume))
		return conn.Send(&msg.CopyMessage{Result: result})
	case msg.CopyLocalBackup:
		repository = must(local.Open(ctx, start.Volume.ID))
	default:
		repository = engine.NewRepository(engine.Remote(conn), must(engine.KeyFrom(start.Key)))
	}
	if start.Op == msg.CopyRestore {
		draft := filepath.Join(w.t.TempDir(), "draft")
		if err := repository.Restore(ctx, start.BackupID, draft, nil); err != nil {
			return err
		}
		_ = w.fetched()
		if err := conn.AwaitConsent(); err != nil {
			return err
		}
		if err := w.swapping(); err != nil {
			return err
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
			return err
		}
		if err := os.Rename(draft, dir); err != nil {
			return err
		}
	} else if info, err := repository.SaveDir(ctx, dir); err != nil {
		return err
	} else {
		at, _ := w.instants.LoadOrStore(cmp.Or(start.Set, info.ID), w.clock.Load())
		result = &msg.CopyResult{BackupID: info.ID, At: at.(int64), Size: info.Size, Paused: int64(time.Millisecond)}
	}
	return conn.Send(&msg.CopyMessage{Result: result})
}

func (w *world) node(id, name, pool string) {
	attributes := map[string]string{model.AttrVolumesDir: "/volumes"}
	w.Must(&fsm.RegisterNode{Node: &model.Node{ID: id, Name: name, NodePool: pool, Status: model.NodeStatusReady, Attributes: attributes}})
	w.members = append(w.members, gossip.Member{ID: id, Status: gossip.StatusAlive, Meta: gossip.Meta{Name: name}})
}

func (w *world) setStatus(nodeID, status string) {
	w.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: nodeID, Status: status}}})
}

// volume makes a volume whose ID is its name, and whose data is that too.
func (w *world) volume(name, nodeID string, change ...func(*model.HostVolume)) {
	v := model.HostVolume{ID: name, Name: name, Namespace: "default", PluginID: model.VolumePlugin, State: model.VolumeReady}
	for _, c := range change {
		c(&v)
	}
	w.Must(&fsm.PutVolume{Volume: v.MovedTo(w.Store.Snapshot().Node(nodeID))})
	w.write(v.ID, name)
}

func (w *world) write(id, data string) {
	file := w.file(w.Store.Snapshot().Volume(id))
	must(0, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(data), 0o600)))
}

// holds checks that a volume is open on a node, with some data.
func (w *world) holds(id, nodeID, data string) {
	w.t.Helper()
	v := w.Store.Snapshot().Volume(id)
	if got, err := os.ReadFile(w.file(v)); v.NodeID != nodeID || v.Closed != "" || string(got) != data {
		w.t.Fatalf("volume %s is on %s (closed: %q) with %q (%v), want it on %s with %q; %+v",
			id, v.NodeID, v.Closed, got, err, nodeID, data, w.Store.Snapshot().BackupVolume(id).Restore)
	}
}

func (w *world) ctx() context.Context {
	return rpc.WithPrincipal(w.t.Context(), &acl.Principal{Management: true})
}

func (w *world) begin(in backup.Setup) (key string, err error) {
	in.Machine = "server"
	out, err := w.setUp(w.ctx(), &msg.BackupSetupRequest{Setup: in})
	if err != nil {
		return "", err
	}
	return out.Result.Key, nil
}

func (w *world) do(s step) *backup.Config {
	snap := w.Store.Snapshot()
	must(s(w.t.Context(), snap, snap.BackupConfig()))
	return w.Store.Snapshot().BackupConfig()
}

// awaitNodes waits for the operations that the leader has abandoned.
func (w *world) awaitNodes() {
	w.operating.Lock()
	defer w.operating.Unlock()
}

// after lets time pass, and has the leader save what is due then.
func (w *world) after(d time.Duration) *backup.Config {
	defer w.awaitNodes()
	w.clock.Add(int64(d))
	return w.do(w.saveIfDue)
}

// settle has the leader restore what it can.
func (w *world) settle() {
	defer w.awaitNodes()
	for range 4 {
		w.do(w.restorer.step)
		w.restorer.running.Wait()
	}
}

func (w *world) restore(r backup.RestoreRequest) (*backup.RestorePlan, error) {
	out, err := w.requestRestore(w.ctx(), &msg.BackupRestoreRequest{Restore: r})
	if err != nil {
		return nil, err
	}
	w.settle()
	return &out.Plan, nil
}

// stored describes the files at an address.
func stored(address string) (out string) {
	must(0, filepath.Walk(address, func(path string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			out += path + " " + info.ModTime().String() + "\n"
		}
		return err
	}))
	return out
}

func failsWith(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v, want an error with %q", err, words)
	}
}
