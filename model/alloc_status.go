package model

// clientStatuses ranks the known client statuses. A status never moves to an earlier step, except from unknown to
// pending.
var clientStatuses = map[string]struct {
	name string // interned, so that all allocations share one string
	step int
}{
	ClientPending:  {ClientPending, 0},
	ClientRunning:  {ClientRunning, 1},
	ClientUnknown:  {ClientUnknown, 1},
	ClientComplete: {ClientComplete, 2},
	ClientFailed:   {ClientFailed, 2},
	ClientLost:     {ClientLost, 2},
}

// InternClientStatus returns the copy of a status that all allocations share, or "" for an invalid
// status.
func InternClientStatus(s string) string { return clientStatuses[s].name }

// ClientStatusCanAdvance reports whether an allocation may go from one client status to another. A
// terminal status never changes.
//
//	pending ─► running ⇄ unknown
//	      └─────┴───┴─► complete | failed | lost
func ClientStatusCanAdvance(from, to string) bool {
	next, ok := clientStatuses[to]
	if !ok {
		return false
	}
	now := clientStatuses[from].step
	return next.step > now || next.step == now && (now < 2 || from == to)
}

// ClientStatusReportable reports whether a node may report this change of status. Only the servers
// mark an allocation unknown, with a plan. They do so to pending allocations too, so the node may answer that
// it is still pending.
func ClientStatusReportable(from, to string) bool {
	if from == ClientUnknown && to == ClientPending {
		return true
	}
	return to != ClientUnknown && ClientStatusCanAdvance(from, to)
}
