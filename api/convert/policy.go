package convert

import "github.com/steppe-project/steppe/model/policy"

// Network is the state of the cluster's network.
type Network int

// The network states. If the state is unknown because there is no cluster to ask, policies are generated as if the network were on.
const (
	NetworkOff Network = iota
	NetworkUnknown
	NetworkOn
)

// EnableNetwork is the advice shown for settings that cannot be converted while the network is off.
const EnableNetwork = "run steppe network enable"

// NetworkIs reports whether the cluster's network is in the given state.
func (o Options) NetworkIs(state Network) bool {
	if o.Network == nil {
		return state == NetworkOff
	}
	return o.Network() == state
}

// Policy is a converted network policy, with its location in the source files. Its Owner is not set yet.
type Policy struct {
	policy.Policy
	From Place
	// Optional is set if the policy may be skipped while the network is off, so that the rest of its files still apply.
	Optional bool
}
