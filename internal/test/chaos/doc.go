// Package chaos injects random faults into a cluster of real agents while clients read and write, and then checks that no
// client saw an inconsistency.
//
// Contract: a Cluster consists of servers and clients from package faults, each in its own network namespace. An Injector
// injects faults one at a time, chosen by a seed. A Workload registers and reads jobs through all servers, and records the
// results. Meanwhile, watchers check state hashes and tasks.
//
// What is checked:
//
//   - linearizability: each job is a register with a check-index. Writes,
//     compare-and-set writes and reads in default and consistent mode must be
//     explained by one order (porcupine). A write without an answer may have
//     happened or not, at any later time, but once. Log indexes rise in that order.
//   - stale reads: per server and life of its process, they never go back.
//   - acknowledged writes are neither lost nor doubled: no value has two indexes, no
//     job has two versions of a value.
//   - servers at the same index have the same state hash.
//   - tasks keep their processes, and none is left at the end.
//
// On a violation, the history is saved as text and as porcupine's visualization, and the paths are printed with the seed. A run
// cannot be replayed exactly: the seed reproduces the faults, but not their precise timing.
//
// Example:
//
//	make soak MINUTES=10
//	go test ./internal/test/chaos -run TestLinearizable -seed 42  (root)
package chaos
