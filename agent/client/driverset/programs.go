package driverset

import (
	"path/filepath"

	"github.com/steppe-project/steppe/plugins/host"
)

// Programs returns the launch configuration for the program of each plugin block. The processes exit with the agent. The
// programs need not exist.
func (l *Local) Programs() map[string]host.SupervisorConfig {
	out := map[string]host.SupervisorConfig{}
	if l.PluginDir == "" {
		return out
	}
	for name, block := range l.Blocks {
		path := filepath.Join(l.PluginDir, name)
		if !isProgram(l.PluginDir, name) && isProgram(l.PluginDir, name+".exe") {
			path += ".exe"
		}
		out[name] = host.SupervisorConfig{
			Options: host.Options{Name: name, Path: path, Args: block.Args, Log: l.Logger, SocketDir: l.SocketDir},
			Config:  block.Config, Topology: l.Topology,
		}
	}
	return out
}
