// Package network gives allocations their networks. It decides which groups and tasks get their own network namespace, and has
// a network plugin create it.
//
//	group network      task                          namespace
//	mode = "bridge"    any                           one for the group
//	mode = "cni/NAME"  any                           one for the group, connected by CNI programs
//	"plugin/NAME"      any                           one for the group, from a plugin of plugin_dir
//	mode = "none"      any                           one for the group, loopback only
//	host, or nothing   a container                   one for itself, as Docker does
//	host, or nothing   network_mode = "none"         one for itself, loopback only
//	any                network_mode = "host"         the machine's
//	host, or nothing   anything else                 the machine's
//
// Contract: Attacher is an attach.Provider. Plan is a pure function of the job, so that an agent that
// restarts finds the same networks by the same ids. Provider keeps the process of the plugin running; like
// the networks, that process outlives the agent, because it keeps their ports open.
//
// Invariant: a published port belongs to one network. If the group has a network of its own, all ports are forwarded to it.
// Otherwise a port is forwarded to the container that lists its label in ports or port_map.
//
// Example:
//
//	p := network.NewProvider(process, log)
//	go p.Run(ctx)
//	given, err := network.NewAttacher(p.Get, drivers.Caps).Attach(ctx, alloc)
package network
