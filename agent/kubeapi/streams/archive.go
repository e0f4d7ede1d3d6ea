package streams

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
)

// archivedOutput is output for a pod that has ended, and whose files its node has cleaned up. The node keeps its logs in an archive.
func (q *request) archivedOutput(ctx context.Context, sel *selection, take func(*msg.OutputFrame) error) error {
	query := logsearch.Query{Name: sel.AllocID, NodeID: q.pod.Alloc.NodeID, Task: sel.Task, Type: sel.Type, Since: sel.Since, Last: sel.Lines}
	if sel.tail == 0 { // it asks only for new lines, and none will come
		query.Since, query.Until = 1, 1
	}
	st, err := msg.LogSearch.Open(ctx, q.servers)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := ended(st.Send(&msg.LogSearchRequest{QueryOptions: sel.QueryOptions, Query: query})); err != nil {
		return err
	}
	for found := false; ; {
		f, err := st.Recv()
		if err != nil {
			return err
		}
		found = found || f.Tasks > 0
		out := &msg.OutputFrame{End: f.End}
		for _, line := range f.Lines {
			out.Chunks = append(out.Chunks, msg.OutputChunk{Stderr: line.Stderr, Time: line.Time, Data: append(line.Data, '\n')})
		}
		dropped := query.Since == 0 // otherwise the pod may just have ended before that time
		for _, note := range f.Notes {
			dropped = dropped || note.Kind == logsearch.Dropped
			if note.Kind != logsearch.Dropped && note.Kind != logsearch.Rotated {
				return model.Errorf(model.CodeUnavailable, "%s", note.Text)
			}
		}
		switch {
		case f.End && !found && dropped:
			return bad("the node no longer has the logs of pod %q: its agent's logs_max_age and logs_max_mb say how long it keeps them", q.pod.Object.Name)
		case !f.End && len(f.Lines) == 0:
			continue
		}
		out = before(out, sel.until)
		if err := take(out); errors.Is(err, errEnough) {
			return nil
		} else if err != nil || out.End {
			return err
		}
	}
}
