// Package stats measures the resource usage of the machine and its tasks, on demand.
//
// Contract and invariants:
//
//   - Nothing is measured until it is requested. A request keeps a task's statistics running for Linger, so
//     that the next one gets real rates at once. CPU utilization is a rate between two samples, so the first
//     request takes firstInterval.
//
// Example:
//
//	host := stats.NewHost(allocDir)
//	usage, err := host.Read(ctx)
package stats
