package driverset

import (
	"log/slog"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/cri"
	"github.com/steppe-project/steppe/drivers/exec"
	"github.com/steppe-project/steppe/drivers/mock"
	"github.com/steppe-project/steppe/drivers/network/bridge"
	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/drivers/rawexec"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	hostdirs "github.com/steppe-project/steppe/drivers/storage/host"
	"github.com/steppe-project/steppe/internal/memtrim"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

// These first arguments make the program run as a built-in driver, network plugin or storage plugin.
const (
	mainArg    = "__driver"
	networkArg = "__network"
	storageArg = "__storage"
)

// builtin holds the constructors of the built-in drivers, by their names in job files.
var builtin = map[string]func() plugins.Driver{
	rawexec.Name: func() plugins.Driver { return rawexec.New() },
	exec.Name:    func() plugins.Driver { return exec.New() },
	mock.Name:    func() plugins.Driver { return mock.New() },

	container.Name: func() plugins.Driver { return container.New(container.Name) },
}

// Main turns this process into a built-in plugin if it was started as one, and
// returns only when the plugin has ended. Call it first in main (and in
// TestMain of tests that run drivers):
//
//	if driverset.Main(os.Args) {
//		return
//	}
func Main(args []string) (handled bool) {
	if len(args) == 3 && args[1] == networkArg {
		memtrim.AfterStartup()
		bridge.Serve(args[2])
		return true
	}
	if len(args) == 3 && args[1] == mainArg && args[2] == cri.Name {
		slog.SetDefault(serve.Logger(container.Name))
		serve.Driver(cri.New())
		return true
	}
	if cri.Main(args) || cgroup.FreezerMain(args) || tunnel.Main(args) {
		return true
	}
	if len(args) == 3 && args[1] == storageArg {
		serve.Storage(hostdirs.New(args[2]))
		return true
	}
	if len(args) != 3 || args[1] != mainArg || builtin[args[2]] == nil {
		return false
	}
	slog.SetDefault(serve.Logger(args[2])) // the agent logs lines in any other format at debug level
	serve.Driver(builtin[args[2]]())
	return true
}
