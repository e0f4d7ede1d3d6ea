// Package session holds the streams of the nodes that are connected to this
// server: registration, assignments, leases and reports.
//
//	node ──Register, Update──► leader        registered in the state
//	node ──Renew──► collected ──► leader     once per RenewInterval for all nodes
//	node ──Report─► newest per allocation ──► leader ──► acknowledged
//	state ──changes──► outbox ──► node       full set first, then deltas
//	catalogue ──► node ──Synced──►           see package catalog
//
// Contract and invariants:
//
//   - A node's first message is Register. Its assignments begin with a full set,
//     taken from a state that contains the registration; deltas follow in order.
//   - An allocation is assigned from its placement until both the servers and the node have ended it, or it is
//     garbage collected. Its ID is then sent in Removed, and the node may delete what is left of it. An
//     allocation that is missing from a full set must not run.
//   - A node's outbox is bounded. A node that cannot keep up with its deltas gets a full set instead.
//   - While a node's report is being committed, later ones are merged, keeping the newest update of each
//     allocation. An acknowledgement covers all reports up to its sequence number.
//   - A renewal is acknowledged once the leader has it. If the leader does not consider the node alive, the
//     node's server registers it again.
//   - A node has one session. A new session ends the previous one.
//
// Example:
//
//	hub := session.New(session.Config{Store: store, Caller: server.Caller(), ...})
//	hub.Register(server)
//	err := hub.Run(ctx)
package session
