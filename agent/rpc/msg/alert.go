package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/alert"
)

// The methods for alerts, receivers and silences. An alert or a silence may concern a namespace, a node or the cluster, so the
// handlers check permissions for each one.
var (
	AlertList = rpc.Method[AlertQuery, AlertListResponse]{Name: "Alert.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}

	ReceiverList   = rpc.Method[StatusRequest, ReceiverListResponse]{Name: "Alert.Receivers", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	ReceiverPut    = rpc.Method[ReceiverRequest, ReceiverResponse]{Name: "Alert.PutReceiver", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	ReceiverDelete = rpc.Method[NameRequest, WriteMeta]{Name: "Alert.DeleteReceiver", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	ReceiverTest   = rpc.Method[NameRequest, ReceiverTestResponse]{Name: "Alert.Test", Forward: rpc.Leader, Needs: operatorWrite}

	SilenceList   = rpc.Method[StatusRequest, SilenceListResponse]{Name: "Alert.Silences", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	SilencePut    = rpc.Method[SilenceRequest, SilenceResponse]{Name: "Alert.PutSilence", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	SilenceDelete = rpc.Method[NameRequest, WriteMeta]{Name: "Alert.DeleteSilence", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
)

// AlertQuery asks for the alerts of a namespace and those of the cluster. All adds the ones that have ended.
type AlertQuery struct {
	QueryOptions
	All bool
}

// AlertListResponse lists alerts, the newest first.
type AlertListResponse struct {
	QueryMeta
	Alerts []*alert.Alert
}

// ReceiverListResponse lists the destinations of alert notifications, without their secrets.
type ReceiverListResponse struct {
	QueryMeta
	Receivers []*alert.Receiver
}

// ReceiverRequest adds a destination for alert notifications. With Replace, it may overwrite one of the same name.
type ReceiverRequest struct {
	WriteOptions
	Receiver alert.Receiver
	Replace  bool
}

// ReceiverResponse has the stored notification destination, without its secrets.
type ReceiverResponse struct {
	WriteMeta
	Receiver *alert.Receiver
}

// ReceiverTestResponse has a result for each receiver that was tested.
type ReceiverTestResponse struct {
	Results []alert.TestResult
}

// SilenceListResponse lists silences.
type SilenceListResponse struct {
	QueryMeta
	Silences []*alert.Silence
}

// SilenceRequest adds a silence. AlertID may be a prefix.
type SilenceRequest struct {
	WriteOptions
	AlertID, JobID, NodeID, Kind, Comment string
	For                                   time.Duration
}

// SilenceResponse has the stored silence.
type SilenceResponse struct {
	WriteMeta
	Silence *alert.Silence
}
