package usage

//go:generate go tool msgp -file record.go -o codec_gen.go -tests=false -io=false -unexported
//msgp:tuple row rowKey taskRow

// record is the stored usage of five minutes or of an hour. Rows are tuples to be small and quick to read, so
// a change of their fields needs another name for Rows.
type record struct {
	// From and To are the times of the first and the last sample, in seconds since 1970.
	From, To int64
	Rows     []row
}

// rowKey is a msg.UsageKey. With only Namespace and Created, it stands for all groups of that namespace.
type rowKey struct {
	NodeID                  string
	Namespace, JobID, Group string
	Route                   string
	Created                 uint64
}

// row holds the means of a number of samples.
type row struct {
	Key rowKey
	// Name is the name of a node, or of a job's app.
	Name    string
	Samples int32
	// Used and Reserved are indexed by usage.Metric. Only namespaces have Reserved.
	Used, Reserved []float32
	Tasks          []taskRow
}

// taskRow is the usage.Hour of a task's busiest instance, while it asked for MHz and MemoryMB.
type taskRow struct {
	Name          string
	MHz, MemoryMB int
	Samples       int32
	CPU, PeakMB   float64
}
