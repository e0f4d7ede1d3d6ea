package client

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/agent/client/stats"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
)

// maxStreams limits the files and logs that are being streamed at the same time. Each stream needs a buffer and an
// open file. One namespace gets half of them.
const maxStreams = 512

// handle registers the client's RPC handlers.
func (c *Client) handle(srv *rpc.Server) {
	rpc.Handle(srv, msg.ClientFSList, c.fsList)
	rpc.Handle(srv, msg.ClientFSStat, c.fsStat)
	rpc.HandleStream(srv, msg.ClientFSStream, c.fsStream)
	rpc.HandleStream(srv, msg.ClientLogs, c.logs)
	rpc.HandleStream(srv, msg.ClientOutput, c.output)
	rpc.HandleStream(srv, msg.ClientLogSearch, c.searchLogs)
	rpc.Handle(srv, msg.ClientAllocStats, c.allocStats)
	rpc.Handle(srv, msg.ClientAllocUsage, c.allocUsage)
	rpc.Handle(srv, msg.ClientAllocChecks, c.allocChecks)
	rpc.Handle(srv, msg.ClientAllocRestart, c.allocRestart)
	rpc.Handle(srv, msg.ClientAllocSignal, c.allocSignal)
	rpc.Handle(srv, msg.ClientStats, c.hostStats)
	rpc.Handle(srv, msg.ClientKubeletMetrics, c.kubeletMetrics)
	rpc.Handle(srv, msg.ClientGC, c.collect)
	rpc.Handle(srv, msg.ClientMeta, c.nodeMeta)
	rpc.HandleStream(srv, msg.ClientExec, c.exec)
	rpc.HandleStream(srv, msg.ClientForward, c.forward)
	rpc.HandleStream(srv, msg.ClientConnect, c.forward)
	rpc.Handle(srv, msg.ClientImages, c.images)
	rpc.HandleStream(srv, msg.ClientImagePull, c.pullImage)
	rpc.Handle(srv, msg.ClientImageInspect, c.inspectImage)
	rpc.Handle(srv, msg.ClientPullAhead, c.allocs.PullAhead)
	rpc.Handle(srv, msg.ClientImagePrune, c.pruneImages)
	rpc.HandleStream(srv, msg.ClientImageLoad, c.loadImages)
	rpc.HandleStream(srv, msg.ClientImageImport, c.importImages)
	rpc.HandleStream(srv, msg.ClientImageBlob, c.sendBlob)
	rpc.HandleStream(srv, msg.ClientImageReceive, c.receiveImage)
	rpc.Handle(srv, msg.ClientImagesHeld, c.listHeldImages)
	rpc.HandleStream(srv, msg.ClientUpload, c.takeUpload)
	rpc.Handle(srv, msg.ClientUploaded, c.listUploaded)
	rpc.HandleStream(srv, msg.ClientBuildUpload, c.uploadToBuild)
	rpc.Handle(srv, msg.ClientVolume, c.applyVolume)
	rpc.Handle(srv, msg.ClientSuspension, c.allocs.AwaitSuspension)
	rpc.HandleStream(srv, msg.ClientDatabaseWatch, c.watchDatabase)
	rpc.Handle(srv, msg.ClientDatabaseOrder, c.orderDatabase)
	rpc.HandleStream(srv, msg.ClientCopy, c.copier.Handle)
	rpc.HandleStream(srv, msg.ClientDisk, c.sendDisk)
	rpc.Handle(srv, msg.ClientWritten, c.listWritten)
	rpc.HandleStream(srv, msg.ClientWrittenRead, c.sendWritten)
	rpc.Handle(srv, msg.ClientMeshProbe, c.peering.Probe)
	rpc.Handle(srv, msg.ClientRekey, c.peering.Rekey)
	rpc.Handle(srv, msg.ClientAllocRefused, c.allocRefused)
	rpc.Handle(srv, msg.ClientFloatCheck, c.floating.Check)
	rpc.Handle(srv, msg.ClientKnock, c.floating.Knock)
	c.csi.Handle(srv)
}

// files opens an allocation's directory.
func (c *Client) files(id string) (*alloc.Runner, *os.Root, error) {
	r, err := c.allocs.Get(id)
	if err != nil {
		return nil, nil, err
	}
	root, err := r.Dir().Open()
	return r, root, err
}

func (c *Client) fsList(_ context.Context, req *msg.AllocFileRequest) (*msg.FileInfosResponse, error) {
	_, root, err := c.files(req.AllocID)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	list, err := fs.List(root, req.Path)
	return &msg.FileInfosResponse{Files: list}, err
}

func (c *Client) fsStat(_ context.Context, req *msg.AllocFileRequest) (*msg.FileInfosResponse, error) {
	_, root, err := c.files(req.AllocID)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	info, err := fs.Stat(root, req.Path)
	return &msg.FileInfosResponse{Files: []*msg.FileInfo{info}}, err
}

// acquireSlot takes a slot for an allocation's namespace. It fails instead of waiting if none is free, because slots may be held for days.
func (c *Client) acquireSlot(slots *keylock.Pool, allocID, what string) (done func(), err error) {
	a, err := c.Alloc(allocID)
	if err != nil {
		return nil, err
	}
	done, ok := slots.TryAcquire(a.Namespace)
	if !ok {
		return nil, model.Errorf(model.CodeUnavailable, "the namespace %q has used up its share of this node's %s: close some", a.Namespace, what)
	}
	return done, nil
}

func (c *Client) acquireStreamSlot(allocID string) (done func(), err error) {
	return c.acquireSlot(c.streams, allocID, "streams of logs and files")
}

func (c *Client) fsStream(ctx context.Context, st *rpc.Stream[msg.FileFrame, msg.AllocFileRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	done, err := c.acquireStreamSlot(req.AllocID)
	if err != nil {
		return err
	}
	defer done()
	r, root, err := c.files(req.AllocID)
	if err != nil {
		return err
	}
	defer root.Close()
	return ignoreDisconnect(fs.Stream(ctx, root, fs.FileRequest{
		Path: req.Path, Offset: req.Offset, Limit: req.Limit, Origin: req.Origin, Follow: req.Follow,
		Over: func() bool { return !r.EndedAt().IsZero() },
	}, st.Send))
}

func (c *Client) logs(ctx context.Context, st *rpc.Stream[msg.FileFrame, msg.AllocLogsRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	return c.readLogs(req.AllocID, req.Task, func(root *os.Root, over func() bool) error {
		return fs.Logs(ctx, root, fs.LogRequest{
			Task: req.Task, Type: req.Type, Offset: req.Offset, Origin: req.Origin, Follow: req.Follow, Over: over,
		}, st.Send)
	})
}

func (c *Client) output(ctx context.Context, st *rpc.Stream[msg.OutputFrame, msg.OutputRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	return c.readLogs(req.AllocID, req.Task, func(root *os.Root, over func() bool) error {
		return fs.Output(ctx, root, req, over, st.Send)
	})
}

// readLogs checks a request for a task's logs, and calls read. It passes read a function that reports whether the
// task has ended for good.
func (c *Client) readLogs(allocID, task string, read func(root *os.Root, over func() bool) error) error {
	done, err := c.acquireStreamSlot(allocID)
	if err != nil {
		return err
	}
	defer done()
	r, root, err := c.files(allocID)
	if err != nil {
		return err
	}
	defer root.Close()
	if !r.Has(task) {
		return model.Errorf(model.CodeNotFound, "unknown task name %q", task)
	}
	return ignoreDisconnect(read(root, func() bool { return r.Dead(task) }))
}

// ignoreDisconnect drops the errors that only mean that the reader has disconnected.
func ignoreDisconnect(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (c *Client) allocStats(ctx context.Context, req *msg.AllocFileRequest) (*msg.AllocStatsResponse, error) {
	r, err := c.allocs.Get(req.AllocID)
	if err != nil {
		return nil, err
	}
	live, err := r.Live(ctx, req.Path)
	if err != nil {
		return nil, err
	}
	usages := make(map[string]*msg.TaskResourceUsage, len(live))
	for _, l := range live {
		d, err := r.Driver(ctx, l)
		if err != nil {
			return nil, err
		}
		usage, err := c.tasks.Read(ctx, d, l.ID)
		if err != nil {
			c.log.Debug("cannot read the task's resource usage", "task", l.ID, "error", err)
			continue
		}
		usages[l.Task] = usage
	}
	sum := stats.Sum(usages, time.Now())
	c.addDeviceStats(ctx, r, sum)
	return &msg.AllocStatsResponse{Stats: sum}, nil
}

func (c *Client) allocChecks(ctx context.Context, req *msg.AllocFileRequest) (*msg.AllocChecksResponse, error) {
	r, err := c.allocs.Get(req.AllocID)
	if err != nil {
		return nil, err
	}
	checks, err := r.Checks(ctx)
	return &msg.AllocChecksResponse{Checks: checks}, err
}

func (c *Client) allocRestart(ctx context.Context, req *msg.AllocRestartRequest) (*msg.WriteMeta, error) {
	r, err := c.allocs.Get(req.AllocID)
	if err != nil {
		return nil, err
	}
	if a := r.Assigned(); req.Direct && a.Job.Group(a.Alloc.TaskGroup).ReplicatesItself() {
		return nil, model.Errorf(model.CodeConflict, "%s", errtext.OnlyServersKnow)
	}
	return &msg.WriteMeta{}, r.Restart(ctx, req.TaskName, req.AllTasks)
}

func (c *Client) allocSignal(ctx context.Context, req *msg.AllocSignalRequest) (*msg.WriteMeta, error) {
	r, err := c.allocs.Get(req.AllocID)
	if err != nil {
		return nil, err
	}
	return &msg.WriteMeta{}, r.Signal(ctx, req.Task, req.Signal)
}

func (c *Client) hostStats(ctx context.Context, _ *msg.NodeStatsRequest) (*msg.HostStatsResponse, error) {
	s, err := c.host.Read(ctx)
	if err != nil {
		return nil, err
	}
	s.DeviceStats = c.devices.Stats(ctx).JSON()
	return &msg.HostStatsResponse{Stats: s}, nil
}

func (c *Client) collect(ctx context.Context, req *msg.ClientGCRequest) (*msg.WriteMeta, error) {
	return &msg.WriteMeta{}, c.gc.Collect(ctx, req.AllocID)
}
