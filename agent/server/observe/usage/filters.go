package usage

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
)

const (
	// maxFilter bounds the size of a filter.
	maxFilter = 4 << 10
	// A node that has left the cluster is remembered for goneKept, unless there are more than maxFilters nodes.
	goneKept   = 7 * 24 * time.Hour
	maxFilters = 20_000
)

// nodeFilter is the filter of its logs that came with a node's last report.
type nodeFilter struct {
	filter logsearch.Filter
	name   string
	at     time.Time
}

// LogFilter returns the last filter of its logs that a node has sent, or nil.
func (k *Keeper) LogFilter(nodeID string) logsearch.Filter {
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	return k.filters[nodeID].filter
}

// GoneWithLogs returns the names of the nodes that have left the cluster with logs that a query may ask for.
func (k *Keeper) GoneWithLogs(namespace string, q *logsearch.Query) (names []string) {
	snap := k.cfg.Store.Snapshot()
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	for id, f := range k.filters {
		if snap.Node(id) == nil && f.at.UnixNano() >= q.Since && f.filter.MayHold(namespace, q) {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return names
}

// forgetFilters drops the filters of nodes that are long gone, and of those that are up but have stopped reporting.
func (k *Keeper) forgetFilters(snap *state.Snapshot, now time.Time) {
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	for id, f := range k.filters {
		node := snap.Node(id)
		longGone := node == nil && (now.Sub(f.at) > goneKept || len(k.filters) > maxFilters)
		if longGone || node != nil && node.Status == model.NodeStatusReady && k.reports[id] == nil {
			delete(k.filters, id)
		}
	}
}
