package state

// Table names one typed table of the store.
type Table string

// Change is one row that a committed transaction created (Before nil), updated
// or deleted (After nil). Before and After are pointers to the table's model
// type and are immutable. schema.go has the row type and key of each table.
type Change struct {
	Table  Table
	Key    string
	Index  uint64
	Before any
	After  any
	// Origin is set for the changes of a log entry. Neighbours with an equal Origin share it.
	Origin *Origin
}

// Origin says when a change was made (Unix nanoseconds), at whose request and why. Author is empty for what the cluster did by itself.
type Origin struct {
	Time           int64
	Author, Reason string
}

// Attribute sets the origin of the transaction's changes from a position on.
func (x *Txn) Attribute(first int, o Origin) {
	for i := first; i < len(x.changes); i++ {
		if i == 0 || x.changes[i-1].Origin == nil || *x.changes[i-1].Origin != o {
			x.changes[i].Origin = new(o)
		} else {
			x.changes[i].Origin = x.changes[i-1].Origin
		}
	}
}

// Keys of the config table's single rows.
const (
	KeyScheduler  = "scheduler"
	KeyAutopilot  = "autopilot"
	KeyCluster    = "cluster"
	KeySigningKey = "signing_key/" // followed by the key's ID
	KeyFeature    = "feature"
)

// JobKey is the key of a job in the tables jobs and job_summary.
func JobKey(namespace, id string) string { return namespace + "/" + id }

// Rows returns the row before and after a change. Each is nil if it did not exist, or is not a T.
func Rows[T any](c *Change) (before, after *T) {
	before, _ = c.Before.(*T)
	after, _ = c.After.(*T)
	return before, after
}
