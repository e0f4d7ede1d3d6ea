// Package autoscale decides how many instances a group should have. It follows the algorithm that Kubernetes
// documents for horizontal pod autoscaling, and adds schedules. It has no clock: callers pass in the time.
//
//	readings ─► count for each metric ─► the highest ─► window ─► limits ─► bounds
//
// Contract and invariants:
//
//   - A decision is within the policy's bounds, and not below a schedule in force.
//   - The count does not fall while a metric lacks a reading or a sample. Other metrics may still raise it.
//   - The count does not fall within the down window after a History was made, or after the count rose.
//   - Except to reach the minimum, the count changes no faster than the limits allow.
//
// Example:
//
//	h := autoscale.NewHistory(events)
//	decision := h.Decide(autoscale.Input{Policy: g.Scaling, Count: g.Count, Readings: readings, Now: now})
package autoscale
