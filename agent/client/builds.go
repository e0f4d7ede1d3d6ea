package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/engine/build/builder"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// builderPoll paces the wait for a build's process to listen.
	builderPoll = 5 * time.Millisecond
	// leaderPatience is how long a build waits for the cluster to have a leader.
	leaderPatience = 2 * time.Minute
	// cacheInterval is how often the cache of builds is trimmed while nothing is built.
	cacheInterval = time.Hour
)

// buildSessions serves the builds of this node.
type buildSessions struct {
	cache cache.Cache
	// opening is locked by allocation, and open has the allocations that have a session.
	opening keylock.Set[string]
	open    sync.Map
	opened  chan *buildSession
}

// buildSession answers the calls of one build's process. It outlasts the uploads, so the build needs no client and no single server.
type buildSession struct {
	client *Client
	runner *alloc.Runner
	conn   *net.UnixConn
	call   msg.BuildCall
	tenant image.Tenant
	bases  []builds.Base
}

// runBuilds runs the sessions and keeps the cache within its bound, until ctx ends.
func (c *Client) runBuilds(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	ended := make(chan struct{}, 1)
	work.Go(func() {
		for ctx.Err() == nil {
			if err := c.builds.cache.Settle(ctx); err != nil {
				c.log.Warn("cannot trim the cache of builds", "error", err)
			}
			select {
			case <-ended:
			case <-time.After(cacheInterval):
			case <-ctx.Done():
			}
		}
	})
	for {
		select {
		case s := <-c.builds.opened:
			work.Go(func() {
				defer wake.Signal(ended)
				s.serve(ctx)
			})
		case <-ctx.Done():
			return nil
		}
	}
}

// emptyBuildCache removes all that no build is using, and returns the bytes.
func (c *Client) emptyBuildCache() int64 {
	freed, err := c.builds.cache.Trim(0)
	if err != nil {
		c.log.Warn("cannot empty the cache of builds", "error", err)
	}
	return freed
}

// uploadToBuild passes a user's bytes to a build's process, which alone reads them.
func (c *Client) uploadToBuild(ctx context.Context, st *rpc.Stream[builds.Receipt, msg.BuildPart]) error {
	part, err := st.Recv()
	if err != nil {
		return err
	}
	r, err := c.allocs.Get(part.AllocID)
	if err != nil {
		return err
	}
	if err := c.openBuild(ctx, r, part.AllocID); err != nil {
		return err
	}
	conn, err := builder.Dial(r.Dir().PrivatePath(builds.Task), builder.UploadSocket)
	if err != nil {
		return model.Errorf(model.CodeConflict, "the build takes no upload any more")
	}
	defer closeWith(ctx, r, conn)()
	for err == nil {
		if _, stopped := conn.Write(part.Data); stopped != nil {
			break // the answer says why
		}
		part, err = st.Recv()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_ = conn.CloseWrite() // the process may have hung up after its answer
	var answer builder.Answer
	if json.NewDecoder(conn).Decode(&answer) != nil {
		return model.Errorf(model.CodeConflict, "the build has ended during the upload")
	}
	if answer.Error != "" {
		return model.Errorf(model.CodeInvalid, "%s", answer.Error)
	}
	return st.Send(&answer.Receipt)
}

// openBuild begins the session of an allocation, if the leader confirms that it is a build's.
func (c *Client) openBuild(ctx context.Context, r *alloc.Runner, allocID string) error {
	unlock, err := c.builds.opening.Lock(ctx, allocID)
	if err != nil {
		return err
	}
	defer unlock()
	if _, open := c.builds.open.Load(allocID); open {
		return nil
	}
	s := &buildSession{client: c, runner: r, call: msg.BuildCall{NodeProof: c.proof(), AllocID: allocID}}
	setup, err := atLeader(ctx, c, msg.BuildBegin, &s.call)
	if err != nil {
		return err
	}
	s.tenant = image.Tenant{Namespace: setup.Build.Namespace, Index: setup.NamespaceIndex}
	ranges := append(setup.Ranges, cmp.Or(c.Node().Attributes["network.bridge.subnet"], c.cfg.Bridge.Subnet, c.place.Subnet))
	for s.conn == nil {
		s.conn, err = builder.Dial(r.Dir().PrivatePath(builds.Task), builder.AgentSocket)
		if err != nil && (r.Dead(builds.Task) || !wake.Sleep(ctx, builderPoll)) {
			return model.Errorf(model.CodeConflict, "the build's process does not answer")
		}
	}
	if err := json.NewEncoder(s.conn).Encode(builder.Setup{Build: setup.Build, Tenant: setup.Tenant, Ranges: ranges, Machines: setup.Machines}); err != nil {
		return errors.Join(err, s.conn.Close())
	}
	c.builds.open.Store(allocID, true)
	select {
	case c.builds.opened <- s:
		return nil
	case <-ctx.Done():
		c.builds.open.Delete(allocID)
		return errors.Join(ctx.Err(), s.conn.Close())
	}
}

// atLeader repeats a call through a change of leader.
func atLeader[Req, Resp any](ctx context.Context, c *Client, m rpc.Method[Req, Resp], r *Req) (*Resp, error) {
	var out *Resp
	err := retry.Policy{First: time.Second / 4, Max: time.Second, Patience: leaderPatience}.Do(ctx, func() (err error) {
		out, err = atServer(c, m)(ctx, r)
		return err
	})
	return out, err
}

// serve returns when the allocation has ended. If the process dies without a result, the leader takes the reason from the task's events.
func (s *buildSession) serve(ctx context.Context) {
	defer s.client.builds.open.Delete(s.call.AllocID)
	running, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer s.conn.Close()
	watcher.Go(func() {
		defer cancel()
		defer s.conn.Close()
		select {
		case <-s.runner.Ended():
		case <-ctx.Done():
		}
	})
	for from := json.NewDecoder(s.conn); ; {
		var call builder.Call
		if from.Decode(&call) != nil || call == (builder.Call{}) {
			return
		}
		if call.Result != nil {
			s.finish(ctx, call.Result)
			return
		}
		var answer builder.Answer
		if err := s.fetchBase(running, call.Base); err != nil {
			answer.Error = err.Error()
		}
		_ = json.NewEncoder(s.conn).Encode(answer) // if the process is gone, so is the next call
	}
}

// fetchBase gets an image as a task of the build's namespace would.
func (s *buildSession) fetchBase(ctx context.Context, base *builder.BaseCall) error {
	if err := withoutSecret(base.Name); err != nil {
		return err
	}
	found, err := atLeader(ctx, s.client, msg.BuildBase, &msg.BuildBaseRequest{BuildCall: s.call, Name: base.Name})
	if err != nil {
		return err
	}
	s.bases = append(s.bases, builds.Base{Name: base.Name, Digest: found.Digest})
	if err := s.pullBase(ctx, base, found); err == nil || found.Digest == "" {
		return err
	}
	if found, err = atLeader(ctx, s.client, msg.BuildBase, &msg.BuildBaseRequest{BuildCall: s.call, Name: base.Name, Deliver: true}); err != nil {
		return err
	}
	return s.pullBase(ctx, base, found)
}

func (s *buildSession) pullBase(ctx context.Context, base *builder.BaseCall, found *msg.BuildBaseResponse) error {
	task, err := runningTask(ctx, s.runner, builds.Task)
	if err != nil {
		return err
	}
	k, release, err := s.client.imageDriver(ctx)
	if err != nil {
		return err
	}
	defer release()
	// A bare digest names no registry, so an image of the cluster is never asked of one.
	config, err := settings.Encode(map[string]any{"image": cmp.Or(found.Digest, base.Name), "blob_dir": base.Dir, "force_pull": base.Fresh})
	if err != nil {
		return err
	}
	_, err = k.PullImage(ctx, &plugins.ImagePull{
		Task:     &plugins.TaskConfig{ID: task.ID, AllocID: s.call.AllocID, Name: builds.Task, Namespace: s.tenant.Namespace, Msgpack: config, Confined: true},
		Username: found.Login.Username, Password: found.Login.Password, NamespaceIndex: s.tenant.Index,
	}, func(plugins.ImageProgress) {})
	return err
}

// finish holds the image, and reports the build's end.
func (s *buildSession) finish(ctx context.Context, result *builder.Result) {
	r := &msg.BuildFinishRequest{BuildCall: s.call, Failure: result.Failure, Bases: s.bases, Downloaded: result.Downloaded}
	if r.Failure == "" {
		var err error
		if r.Image, err = s.hold(ctx, result); err != nil {
			r.Failure = "the image cannot be stored: " + err.Error()
		}
	}
	out, err := atLeader(ctx, s.client, msg.BuildFinish, r)
	if err != nil {
		s.client.log.Info("the servers have not taken the result of a build", "alloc_id", s.call.AllocID, "reason", err)
	}
	if result.Digest != "" && (err != nil || out.Build.Status != builds.Complete) {
		s.client.dropOrphans(ctx, []*plugins.Image{{Digest: result.Digest}})
	}
}

func (s *buildSession) hold(ctx context.Context, result *builder.Result) (*msg.ImportedImage, error) {
	staged, err := s.client.held.Stage(result.Digest, nil)
	if err != nil {
		return nil, err
	}
	defer staged.Close()
	staged.Namespace = s.tenant.Key()
	if err := staged.Adopt(result.Dir); err != nil {
		return nil, err
	}
	unpacked, err := s.client.unpack(ctx, staged)
	if err != nil {
		return nil, err
	}
	return new(imported(*imageOf(unpacked), staged)), staged.Hold()
}
