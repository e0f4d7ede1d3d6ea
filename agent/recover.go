package agent

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// Recover makes a stopped server the only member of its cluster; see consensus.Recover. addr is the address at which other
// agents will reach it.
func Recover(cfg *config.Config, hub *logs.Hub, write, left bool) (r *consensus.Recovery, id, addr string, err error) {
	if !cfg.Server.Enabled {
		return nil, "", "", model.Errorf(model.CodeInvalid,
			"this is not a server's configuration: pass the one that a surviving server's agent is started with")
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "server", "raft")); err != nil {
		return nil, "", "", model.Errorf(model.CodeInvalid, "no server has run in the data directory %s: %w", cfg.DataDir, err)
	}
	ends, err := address.Resolve(cfg)
	if err != nil {
		return nil, "", "", err
	}
	dir, err := datadir.Open(cfg.DataDir)
	if model.CodeOf(err) == model.CodeConflict {
		return nil, "", "", model.Errorf(model.CodeConflict,
			"the data directory %s is in use: stop this server's agent first (systemctl stop steppe). Its tasks go on", cfg.DataDir)
	}
	if err != nil {
		return nil, "", "", err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	raft, err := dir.Sub("server", "raft")
	if err != nil {
		return nil, "", "", err
	}
	r, err = consensus.Recover(consensus.Config{
		ID: dir.ID(), Addr: ends.RPC.Advertise, Dir: raft, Machine: fsm.NewAt(state.New(), upgrade.NewestLevel()), Logger: hub.Logger(),
	}, write, left)
	if err == nil && write {
		err = repair.Machine{Config: cfg}.Reinstate()
	}
	return r, dir.ID(), ends.RPC.Advertise, err
}
