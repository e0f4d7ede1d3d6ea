package client

import (
	"context"
	"path/filepath"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/pastlogs"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
)

// maxSearches limits the searches of logs that run at the same time. One namespace gets half of them.
const maxSearches = 32

func (c *Client) assemblePastLogs() {
	c.searches = keylock.NewPool(maxSearches)
	c.pastLogs = pastlogs.New(pastlogs.Config{
		Dir: filepath.Join(c.cfg.StateDir, "logs"), MaxAge: c.cfg.GC.LogsMaxAge, MaxBytes: c.cfg.GC.LogsMaxBytes, Logger: c.log,
		Short: func() bool { // before the disk counts as full
			s, err := c.spaceOf(c.cfg.StateDir)
			return err == nil && (s.bytes.low() || s.inodes.low())
		},
	})
}

func instanceOf(r *alloc.Runner) pastlogs.Instance {
	a := r.Assigned()
	in := pastlogs.Describe(a.Alloc, a.Job)
	in.NamespaceID = a.NamespaceID
	return in
}

func (c *Client) keepLogs(ctx context.Context, r *alloc.Runner) error {
	root, err := r.Dir().Open()
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	in := instanceOf(r)
	in.Ended = r.EndedAt().UnixNano()
	return c.pastLogs.Keep(ctx, pastlogs.Live{Instance: in, Root: root})
}

func (c *Client) logFilter() logsearch.Filter {
	return c.pastLogs.Filter(seq.Map(c.allocs.All(), instanceOf))
}

func (c *Client) searchLogs(ctx context.Context, st *rpc.Stream[logsearch.Frame, msg.NodeLogSearchRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	done, ok := c.searches.TryAcquire(req.Namespace)
	if !ok {
		return model.Errorf(model.CodeUnavailable, "the namespace %q has used up its share of this node's searches: try again", req.Namespace)
	}
	defer done()
	var live []pastlogs.Live
	for _, r := range c.allocs.All() {
		in := instanceOf(r)
		if !pastlogs.Selects(req, &in) {
			continue
		}
		root, err := r.Dir().Open()
		if model.CodeOf(err) == model.CodeNotFound { // not started yet, or archived
			continue
		}
		if err != nil {
			return err
		}
		defer root.Close()
		live = append(live, pastlogs.Live{Instance: in, Root: root})
	}
	return ignoreDisconnect(c.pastLogs.Search(ctx, req, live, func(f *logsearch.Frame) error {
		if err := st.Send(f); err != nil || f.End || len(f.Lines) == 0 {
			return err
		}
		_, err := st.Recv()
		return err
	}))
}
