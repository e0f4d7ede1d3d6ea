package apps

// KeptRuns is the number of a cron job's newest runs that are listed, and kept whatever their age.
const KeptRuns = 5

// CronStatus is a cron job with its runs. Times are unix nanoseconds.
type CronStatus struct {
	Cron
	// Next has the times of the next runs. It is empty while the cron job or its service is stopped.
	Next []int64
	// Runs are the newest runs, newest first.
	Runs []CronRun
}

// CronRun is one run of a cron job.
type CronRun struct {
	Job string
	// AllocID has its output. It is empty until the run has a node.
	AllocID string `json:",omitempty"`
	// Status is a word of package standing, and Cause says why the run has failed.
	Status string
	Cause  string `json:",omitempty"`
	// EndTime is 0 until it has ended.
	StartTime, EndTime int64
}
