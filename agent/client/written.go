package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"path/filepath"
	"time"

	"github.com/steppe-project/steppe/agent/client/written"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func (c *Client) assembleWritten() {
	c.written = written.Open(written.Config{Dir: filepath.Join(c.cfg.AllocDir, ".written"), Logger: c.log, Disk: func() (int64, bool, bool) {
		s, err := c.spaceOf(c.cfg.AllocDir)
		if err != nil {
			return math.MaxInt64, false, false // a doubt is no reason to erase anything
		}
		return int64(s.bytes.total), s.bytes.low() || s.inodes.low(), s.bytes.short() || s.inodes.short()
	}})
}

// orphanInterval is how often a node that keeps layers asks whether their jobs have been erased.
const orphanInterval = time.Minute

func (c *Client) watchOrphanedLayers(ctx context.Context) error {
	for wake.Sleep(ctx, orphanInterval) {
		kept, server := c.written.Kept(), c.server()
		if len(kept) == 0 || server == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, orphanInterval)
		orphans, err := msg.WrittenOrphans.Call(limited, server, &msg.KeptLayers{NodeProof: c.proof(), Layers: kept})
		cancel()
		if err != nil {
			c.log.Debug("cannot ask for the files of erased jobs", "error", err)
			continue
		}
		c.written.Orphan(orphans)
	}
	return nil
}

// listWritten looks at the running containers first, so that one that ends meanwhile is not missed.
func (c *Client) listWritten(_ context.Context, q *msg.LayersRequest) (*apps.Written, error) {
	out := &apps.Written{}
	if !q.Ended {
		for _, r := range c.allocs.All() {
			out.Layers = append(out.Layers, r.Layers(q)...)
		}
	}
	out.Layers = append(out.Layers, c.written.List(q)...)
	return out, nil
}

func (c *Client) sendWritten(_ context.Context, st *rpc.Stream[msg.DiskPart, msg.LayersRequest]) error {
	q, err := st.Recv()
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(partWriter(st.Send), diskPartBytes)
	return c.written.Read(q, w, func() *msg.LayersRequest {
		if w.Flush() != nil || st.Send(&msg.DiskPart{}) != nil {
			return nil // the receiver misses the end of the archive
		}
		receipt, _ := st.Recv() // an export sends none
		return receipt
	})
}

// writtenSource implements written.Source.
type writtenSource struct{ c *Client }

// Find implements written.Source.
func (s writtenSource) Find(ctx context.Context, q msg.WrittenRequest) (*apps.Written, error) {
	return s.ask(ctx, msg.WrittenFind, q)
}

// Inherit implements written.Source.
func (s writtenSource) Inherit(ctx context.Context, q msg.WrittenRequest) (*apps.Written, error) {
	return s.ask(ctx, msg.WrittenInherit, q)
}

func (s writtenSource) ask(ctx context.Context, method rpc.Method[msg.WrittenRequest, apps.Written], q msg.WrittenRequest) (*apps.Written, error) {
	server := s.c.server()
	if server == nil {
		return nil, model.Errorf(model.CodeUnavailable, "no server is known")
	}
	q.NodeProof = s.c.proof()
	return method.Call(ctx, server, &q)
}

// Fetch implements written.Source.
func (s writtenSource) Fetch(ctx context.Context, q msg.WrittenRequest, store func(io.Reader) ([]string, error)) error {
	server := s.c.server()
	if server == nil {
		return model.Errorf(model.CodeUnavailable, "no server is known")
	}
	st, err := msg.WrittenFetch.Open(ctx, server)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	defer st.Close()
	q.NodeProof = s.c.proof()
	_ = st.Send(&q) // if this fails, Recv returns the error
	left, err := store(msg.ArchiveReader(st.Recv))
	if err != nil {
		return err
	}
	_ = st.Send(&msg.WrittenRequest{NodeProof: q.NodeProof, Left: left}) // likewise
	if _, err := st.Recv(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}
