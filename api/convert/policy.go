package convert

import "github.com/steppe-project/steppe/model/policy"

// Network is the state of the cluster's network.
type Network int

// The states. A network that is unknown, because no cluster can be asked, gets policies like one that is on.
const (
	NetworkOff Network = iota
	NetworkUnknown
	NetworkOn
)

// EnableNetwork is the remedy for what is not converted while the network is off.
const EnableNetwork = "run steppe network enable"

// NetworkIs reports whether the cluster's network is in a state.
func (o Options) NetworkIs(state Network) bool {
	if o.Network == nil {
		return state == NetworkOff
	}
	return o.Network() == state
}

// Policy is a network policy without its Owner, and where it comes from.
type Policy struct {
	policy.Policy
	From Place
	// Optional is set if its files are also applied, without it, while the network is off.
	Optional bool
}
