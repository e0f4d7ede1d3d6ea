package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/operation"
)

// The methods behind steppe upgrade and steppe node reboot. Only root's socket on a server leads to them.
// An old binary and a new one exchange these messages, so no field may change its meaning.
var (
	AgentUpkeep = rpc.Method[UpkeepRequest, UpkeepStatus]{Name: "Agent.Upkeep", Needs: rpc.ServerOnly, Idempotent: true, Inside: true}
	NodeReboot  = rpc.Method[RebootRequest, RebootResponse]{Name: "Node.Reboot", Needs: rpc.ServerOnly, Forward: rpc.Leader, Idempotent: true, Inside: true}
	// AgentLower is FeatureLower for root, who has no token.
	AgentLower = rpc.Method[FeatureLowerRequest, FeatureLowerResponse]{
		Name: "Agent.Lower", Needs: rpc.ServerOnly, Forward: rpc.Leader, Idempotent: true, Inside: true,
	}
)

// The operations of an UpkeepRequest. Each may be repeated. A request without one only reads the status.
const (
	UpkeepBegin   = "begin"   // make room for the files
	UpkeepWrite   = "write"   // store a part of a file
	UpkeepCheck   = "check"   // verify the files, and have the new binary read the configuration
	UpkeepTry     = "try"     // run the new binary under the watchdog
	UpkeepAccept  = "accept"  // end the trial
	UpkeepInstall = "install" // replace the installed binary
	UpkeepBack    = "back"    // run the installed binary, and delete the new one
	UpkeepReboot  = "reboot"
	// UpkeepPrevious stages the binary that the last upgrade has replaced, in place of begin, write and check.
	UpkeepPrevious = "previous"
)

// UpkeepRequest is one step of an upgrade or reboot of one machine.
type UpkeepRequest struct {
	AgentID string
	Op      string
	// Digest is the SHA-256 of the new binary, and PackageDigest that of its package, if that is to be installed.
	Digest, PackageDigest string
	// Size is that of both files together.
	Size int64
	// Timeout is the time in which the new binary must become healthy.
	Timeout time.Duration

	// Data belongs at Offset of the binary, or of the package if Package is set.
	Data    []byte
	Offset  int64
	Package bool

	// Boot is the id of the boot to end.
	Boot string
}

// UpkeepStatus describes an agent's binary and health.
type UpkeepStatus struct {
	// Arch, Version and Digest describe the binary that runs. OnTrial is set if that is not the installed one.
	Arch, Version, Digest string
	OnTrial               bool
	// Packaged is set if dpkg owns the installed binary.
	Packaged bool
	// Phase is that of the upgrade to the binary NextDigest, or "". Failure says why the machine has returned from it.
	Phase, NextDigest, NextVersion, Failure string
	// Refusal says why the agent takes no orders, and RebootRefusal why it cannot reboot.
	Refusal, RebootRefusal string
	Boot                   string
	RebootRequired         bool
	// PreviousDigest is that of the binary to which the machine can return, and PreviousLevel the newest that it understands.
	PreviousDigest string
	PreviousLevel  int

	// Trouble says why the agent is not healthy.
	Trouble string
	// Working names the optional parts that work, such as drivers.
	Working []string
	// Tasks has the start of each running task, in Unix seconds, and 0 for one that has failed or waits to start.
	Tasks map[string]int64
}

// RebootStepBoot is the step in which a reboot waits for the machine that has got the order.
const RebootStepBoot = "boot"

// RebootRequest asks the leader to reboot machines, in the given order.
type RebootRequest struct {
	Machines []RebootMachine
	// Timeout bounds each drain and each boot. With Force, what has not left a machine by then is stopped.
	Timeout time.Duration
	Force   bool
	DryRun  bool
	// Token is a management token. The server whose socket takes the request replaces it by its Author.
	Token, Author string
	RequestID     string
	// BeginBy, if set, is the time after which the reboot must not begin.
	BeginBy time.Time
	// SetsWindow makes the request store Window, or delete the window if that is nil, and reboot nothing.
	SetsWindow bool
	Window     *operation.RebootWindow
}

// RebootWindowResponse has the window for reboots, or nil.
type RebootWindowResponse struct {
	QueryMeta
	Window *operation.RebootWindow
}

// RebootMachine names an agent.
type RebootMachine struct{ ID, Name string }

// RebootResponse says what the reboots interrupt. It has no operation after a dry run.
type RebootResponse struct {
	Notes     []string
	Operation *operation.Operation
}
