// Package autopilot manages a cluster's servers while this server is the leader. It adds servers that have joined, decides
// which of them vote, and removes dead ones.
//
// Contract and invariants:
//
//   - Decide derives the voters from the settings and the servers' present state, so a new
//     leader needs no history. Its steps terminate, and each keeps a healthy majority.
//     Promotions come before demotions. Only its successor demotes a leader.
//   - Each redundancy zone has one voter. A standby replaces a failed voter, from another zone
//     if the whole zone is lost.
//   - Newer servers are promoted once they are as many as the old voters, which are then demoted.
//   - A server that understands less than the cluster's feature level is not added.
//
// Example:
//
//	p := New(host, Config{ID: id, Settings: settings, Servers: servers, Stats: stats, Forget: forget, Logger: log})
//	p.Run(ctx) // while this server leads
package autopilot
