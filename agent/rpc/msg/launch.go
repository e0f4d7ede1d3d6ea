package msg

// JobDispatchRequest launches a parameterized job.
type JobDispatchRequest struct {
	WriteOptions
	JobID    string
	Payload  []byte
	Meta     map[string]string
	IDPrefix string // becomes part of the child's id
	Token    string // idempotency token: requests with the same token launch one child
	Priority int    // the child job's priority; 0 means the parent's
}

// JobForceRequest launches a periodic job now.
type JobForceRequest struct {
	WriteOptions
	JobID string
}

// JobLaunchResponse names the child job and its evaluation. The evaluation is "" if the child already existed.
type JobLaunchResponse struct {
	WriteMeta
	JobID           string
	JobCreateIndex  uint64
	EvalID          string
	EvalCreateIndex uint64
}
