package admin

import (
	"context"
	"net"

	"github.com/steppe-project/steppe/api"
)

// The routes behind steppe upgrade and steppe node reboot.
const (
	// MachinePath returns this agent's msg.UpkeepStatus. On a server, a PUT passes a msg.UpkeepRequest to any agent of the region.
	MachinePath = "/v1/local/machine"
	// MachineFilePath passes its body to an agent, as the new binary or its package.
	MachineFilePath = "/v1/local/machine/file"
	// MachinesPath lists the region's agents, on a server.
	MachinesPath = "/v1/local/machines"
	// LowerPath passes a msg.FeatureLowerRequest to the leader, on a server.
	LowerPath = "/v1/local/lower"
	// RebootPath passes a msg.RebootRequest to the leader, on a server.
	RebootPath = "/v1/local/reboot"
)

// Machine is an agent of the region.
type Machine struct {
	ID, Name                          string
	Server, Voter, Leader, Node, Self bool
}

// Client returns a client of the socket in a data directory.
func Client(dataDir string) (*api.Client, error) {
	return api.New(api.Config{Address: "http://localhost", Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return Dial(ctx, dataDir) }})
}
