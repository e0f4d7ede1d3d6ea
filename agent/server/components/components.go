// Package components lists the leader's control loops. The server, what-if and the simulator all read this list, so a
// new loop runs in each of them unless it is left out by name.
package components

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/control"
)

// Config is what the components need. A field may be empty if its component is left out.
type Config struct {
	// The caller makes these components, because it also feeds or reads them.
	Broker, Liveness, Autoscaler, Alerts loop.Component

	GC           control.GCConfig
	History      control.HistoryConfig
	Initial      control.DefaultSettings
	ServiceRange string
	ClusterID    string // for a cluster that has none yet
	Moved        func() // counts the rebalancer's moves; may be nil
}

// List returns the components for one term, in a fixed order, less those named in without. It panics if a name is
// unknown, or if a component is neither given nor left out.
func List(cfg Config, without ...string) []loop.Component {
	all := []struct {
		name      string
		component loop.Component
	}{
		{"broker", cfg.Broker},
		{"nodeevals", control.NewNodeEvals()},
		{"drain", control.NewDrainer()},
		{"dependents", control.NewDependencies()},
		{"deployments", control.NewDeployments()},
		{"ordinals", control.NewOrdinals()},
		{"liveness", cfg.Liveness},
		{"corrections", control.NewCorrections()},
		{"rebalance", control.NewRebalancer(cfg.Moved)},
		{"periodic", control.NewLauncher()},
		{"gc", control.NewCollector(cfg.GC)},
		{"history", control.NewHistory(cfg.History)},
		{"addresses", control.NewAddresses(cfg.ServiceRange)},
		{"tagroutes", control.NewTagRoutes()},
		{"cluster-id", control.NewClusterID(cfg.ClusterID)},
		{"initial", control.NewDefaults(cfg.Initial)},
		{"locks", control.NewLocks()},
		{"autoscaler", cfg.Autoscaler},
		{"alerts", cfg.Alerts},
	}
	var list []loop.Component
	for _, c := range all {
		if slices.Contains(without, c.name) {
			continue
		}
		if c.component == nil {
			panic("components: the Config lacks " + c.name)
		}
		list = append(list, c.component)
	}
	if len(list)+len(without) != len(all) {
		panic(fmt.Sprintf("components: one of %q is unknown", without))
	}
	return list
}
