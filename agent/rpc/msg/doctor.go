package msg

import "github.com/steppe-project/steppe/agent/rpc"

// ProbePort is a port that a node keeps open so that another node can test connecting to it.
type ProbePort struct {
	Addr string // host:port
	// Range is the port range that this port is a sample of, such as "20000-32000".
	Range string
	// Published is true if the port is forwarded into a container's network, and false if it is on the host network.
	Published bool
}

// ProbeRequest asks a node to connect to the test ports of the agent From, and to open its own.
type ProbeRequest struct {
	WriteOptions
	NodeID string
	From   string
	Ports  []ProbePort
}

// ProbeFault is a port that did not answer.
type ProbeFault struct {
	Check, Message string
	// Minor is set if only some kinds of task need the port.
	Minor bool
}

// ProbeReport is a node's answer to a ProbeRequest. The first report has only Time, so that it is sent without delay. The
// second has the other fields, and its ports stay open until the stream ends.
type ProbeReport struct {
	Time   int64 // Unix nanoseconds
	Ports  []ProbePort
	Faults []ProbeFault
}

// The methods behind steppe doctor. AgentClock is answered by servers, and is public because it reveals no more
// than an HTTP Date header.
var (
	ClientProbe = rpc.StreamMethod[ProbeRequest, ProbeReport]{Name: "Client.Probe", Needs: nodeWrite.Audited()}
	AgentClock  = rpc.Method[ProbeRequest, ProbeReport]{Name: "Agent.Clock", Idempotent: true, Inside: true, Needs: rpc.Public}
)
