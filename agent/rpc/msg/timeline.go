package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/timeline"
)

// Methods for the timeline and the audit log. Every server keeps a history, so none of them needs a leader.
var (
	// TimelineRead leaves out the events that the caller may not read.
	TimelineRead = rpc.Method[TimelineQuery, timeline.Timeline]{Name: "Timeline.Read", Idempotent: true, Needs: rpc.HandlerDecides}
	// TimelineNote tells a server of an event that the leader has observed, and that is no change of the state.
	TimelineNote = rpc.Method[timeline.Event, Empty]{Name: "Timeline.Note", Inside: true, Needs: rpc.ServerOnly}

	// AuditList merges what AuditRead returns on each server.
	AuditList = rpc.Method[AuditQuery, timeline.Audit]{Name: "Audit.List", Idempotent: true, Needs: rpc.Management}
	AuditRead = rpc.Method[timeline.AuditQuery, timeline.Audit]{Name: "Audit.Read", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// The audit log's words for requests that look like others.
const (
	JobStart     = "job start"
	JobStopAgain = "job stop (it had ended)"
)

// TimelineQuery asks for the events of a namespace, or of all, and for those of nodes and the cluster.
type TimelineQuery struct {
	QueryOptions
	Query timeline.Query
}

// AuditQuery asks for the audit records of all servers.
type AuditQuery struct {
	QueryOptions
	Query timeline.AuditQuery
}
