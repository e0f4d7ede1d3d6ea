package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/timeline"
)

var (
	// HistoryRead answers another read from the state of a time in the past.
	HistoryRead = rpc.Method[HistoryReadRequest, HistoryReadResponse]{Name: "History.Read", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	// HistoryEvents reads the events that one server has recorded.
	HistoryEvents = rpc.StreamMethod[HistoryRange, HistoryRecords]{Name: "History.Events", Inside: true, Needs: rpc.ServerOnly}
)

// HistoryReadRequest is a read that rpc.Packed has encoded.
type HistoryReadRequest struct {
	QueryOptions
	At      int64 // Unix nanoseconds
	Offset  int   // the user's zone in seconds east of UTC, for the times in errors
	Method  string
	Request []byte
	// Applied is set when a server asks another: the log index that it has applied.
	Applied uint64
}

// Time returns At in the user's zone.
func (r *HistoryReadRequest) Time() time.Time {
	return time.Unix(0, r.At).In(time.FixedZone("", r.Offset))
}

// HistoryReadResponse is the encoded response, or for another server the gap in which the time lies.
type HistoryReadResponse struct {
	Response []byte
	Gap      *timeline.Gap
}

// HistoryRange is a time in Unix nanoseconds, both ends included. Applied is the log index that the asking server has applied.
type HistoryRange struct {
	From, To int64
	Applied  uint64
	OnlyGaps bool
}

// HistoryRecords are encoded events, one after the other. The last message has the gaps.
type HistoryRecords struct {
	Events []byte
	Gaps   []timeline.Gap
}
