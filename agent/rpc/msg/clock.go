package msg

import "github.com/steppe-project/steppe/agent/rpc"

// ClockResetRequest sets the cluster's time to that of the servers' machines.
type ClockResetRequest struct{ WriteOptions }

// ClockResponse has the cluster's time and the servers' clocks, in Unix nanoseconds.
type ClockResponse struct {
	Time    int64
	Servers []ServerClock
}

// ServerClock is the clock of a server's machine, or the reason why it was not read.
type ServerClock struct {
	Name string
	Time int64
	// Differs is set if this machine's clock is so far from the cluster's time that the cluster would not adopt it.
	Differs bool
	Error   string
}

// The methods behind steppe operator clock.
var (
	ClockStatus = rpc.Method[StatusRequest, ClockResponse]{Name: "Operator.ClockStatus", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	ClockReset  = rpc.Method[ClockResetRequest, ClockResponse]{Name: "Operator.ClockReset", Forward: rpc.Leader, Needs: operatorWrite}
)
