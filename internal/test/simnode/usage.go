package simnode

import (
	"context"
	"math/rand/v2"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/usage"
)

// ReportUsage makes some nodes send fake resource usage for themselves and their tasks, as often as real nodes do.
func (f *Fleet) ReportUsage(taskMB float32, nodes ...*Node) {
	for _, n := range nodes {
		f.wg.Go(func() { n.reportUsage(f.ctx, taskMB) })
	}
}

func (n *Node) reportUsage(ctx context.Context, taskMB float32) {
	for pause := rand.N(usage.Step); wake.Sleep(ctx, pause); pause = usage.Step {
		r := &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: n.desc.ID, SecretID: n.desc.SecretID}}
		r.Report.Node = sample(taskMB)
		n.mu.Lock()
		for id := range n.running {
			values := sample(taskMB)
			r.Report.Node.Add(values)
			r.Report.Tasks = append(r.Report.Tasks, usage.TaskSample{AllocID: id, Task: TaskName, Values: values})
		}
		n.mu.Unlock()
		if server := n.session.Server(); server != "" {
			_, _ = msg.UsageReport.Call(ctx, n.pool.At(server), r) // the next report replaces a lost one
		}
	}
}

func sample(taskMB float32) usage.Values {
	values := usage.NewSample()
	for metric := range usage.Instances {
		values[metric] = 100 * rand.Float32()
	}
	values[usage.Memory] = taskMB * (1 << 20) * rand.Float32()
	return values
}
