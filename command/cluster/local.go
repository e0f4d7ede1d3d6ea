//go:build linux

package cluster

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

// localPatience bounds a request to the machine's own agent, which may ask the other servers.
const localPatience = 30 * time.Second

// local returns a client of the agent's socket.
func (m *machine) local() (*api.Client, error) { return admin.Client(m.dataDir) }

// dialAdmin returns a client of root's socket, if an agent listens there and the user may open it.
func dialAdmin(ctx context.Context, dataDir string) (*api.Client, error) {
	conn, err := admin.Dial(ctx, dataDir)
	if err != nil {
		return nil, err
	}
	_ = conn.Close() // nothing was sent
	return admin.Client(dataDir)
}

// standing returns the local agent's role in its cluster, or nil if the agent does not answer.
func (m *machine) standing(ctx context.Context) *admin.Standing {
	ctx, cancel := context.WithTimeout(ctx, localPatience)
	defer cancel()
	c, err := m.local()
	if err != nil {
		return nil
	}
	s := new(admin.Standing)
	if _, err := c.Get(ctx, admin.StandingPath, nil, s); err != nil {
		return nil
	}
	return s
}

// tell calls an action route on the local agent's socket.
func (m *machine) tell(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, localPatience)
	defer cancel()
	c, err := m.local()
	if err != nil {
		return err
	}
	_, err = c.Put(ctx, path, nil, nil, nil)
	return err
}

// silentServer is the error message for a running server that does not answer on its socket.
const silentServer = "the agent runs, but does not say whether the cluster can do without this server: stop the agent and run this again"

// unfinished wraps the error of a command that has begun to change the machine. After Ctrl-C, it says what state
// the machine was left in.
func unfinished(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	return &base.Exit{Code: base.ExitInterrupt,
		Text: "Interrupted before the end: this machine's agent is stopped, or is stopping. Run the same command again to finish."}
}
