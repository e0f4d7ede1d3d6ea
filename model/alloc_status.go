// This file is the course of what is said of allocations: it only moves forward.
// It is part of the model: pure.
//
//	pending ─► running ⇄ unknown
//	      └─────┴───┴─► complete | failed | lost
//
// Contract: a final status stays. That one is unknown is the servers' word, which a plan
// brings; all else its node reports, and that it is lost both may say.
//
// Example:
//
//	if ClientStatusCanAdvance(alloc.ClientStatus, report.ClientStatus) { ... }

package model

// clientStatuses are the known client statuses with their step: observed status only moves to
// the same or a later step.
var clientStatuses = map[string]struct {
	name string // one string for all allocations
	step int
}{
	ClientPending:  {ClientPending, 0},
	ClientRunning:  {ClientRunning, 1},
	ClientUnknown:  {ClientUnknown, 1},
	ClientComplete: {ClientComplete, 2},
	ClientFailed:   {ClientFailed, 2},
	ClientLost:     {ClientLost, 2},
}

// InternClientStatus is a status as one string for all allocations; "" for one that is not known.
func InternClientStatus(s string) string { return clientStatuses[s].name }

// ClientStatusCanAdvance tells whether an allocation may go from one client status to another.
func ClientStatusCanAdvance(from, to string) bool {
	next, ok := clientStatuses[to]
	if !ok {
		return false
	}
	now := clientStatuses[from].step
	return next.step > now || next.step == now && (now < 2 || from == to)
}

// ClientStatusReportable is Forward for what a node reports.
func ClientStatusReportable(from, to string) bool {
	return to != ClientUnknown && ClientStatusCanAdvance(from, to)
}
