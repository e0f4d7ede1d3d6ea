package state

import (
	"encoding/binary"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file records.go -o records_gen.go -tests=false -io=false -unexported

//msgp:vartuple allocRecord
//msgp:ignore short

// Submission is the source text of a job version.
type Submission struct {
	Namespace string
	JobID     string
	Version   uint64
	Index     uint64 // index of the entry that wrote it
	Text      *model.JobSubmission
}

// Request stores the outcome of a command with a request id, so that a retry is not applied a second time.
type Request struct {
	ID      string
	Index   uint64 // index of the log entry that applied the command
	Kind    uint16
	Value   []byte     // the result's msgpack form, empty for none
	Code    model.Code // the error's code, empty for success
	Message string     // the error's message
	// Namespace and Public are those of an fsm.ForeignError.
	Namespace string `msg:",omitempty"`
	Public    string `msg:",omitempty"`
}

// ScalingEvents are the last scaling actions on the groups of a job, newest
// first.
type ScalingEvents struct {
	Namespace   string
	JobID       string
	Groups      map[string][]*model.ScalingEvent
	ModifyIndex uint64
	// Origins holds the original counts of the groups that were scaled.
	Origins map[string]model.CountOrigin `msg:",omitempty"`
}

// Launches records a periodic job's progress through its schedule.
type Launches struct {
	Namespace string
	JobID     string
	// Schedule identifies the current schedule by the index of the entry that set it.
	Schedule uint64
	// Slot is the most recent scheduled run time (Unix seconds) that was launched or skipped. Initially it is the time at which
	// the schedule was set. Run times are handled in order, each once.
	Slot        int64
	Skipped     uint64 // number of runs of this schedule that were skipped
	ModifyIndex uint64
}

// AddressCursor is the virtual address that was given out last. The next one follows it, so a
// freed address is reused as late as possible.
type AddressCursor struct{ Last string }

// snapshotHeader is the first block of a snapshot.
type snapshotHeader struct {
	Index   uint64
	Changed map[string]uint64 // index of the last change by table
	// Level is the state's feature level. A binary that does not support it stops reading here. It is omitted at
	// the base level, so that such snapshots keep their original format.
	Level int `msg:",omitempty"`
}

// snapshotEnd ends a snapshot. It has the number of rows in each section, for verification.
type snapshotEnd struct{ Rows map[string]uint64 }

// allocRecord is the form of an allocation in snapshots and in the state hash. It is encoded as an array to keep a
// million of them small, so fields may be added only at the end. Job, Resources and Metrics are shared by many
// allocations. Each is stored as a reference number (0 for nil), and only the first record that uses a number
// carries the value. If that value is empty for a job, the job is the matching row of job_versions.
type allocRecord struct {
	ID                    string
	Namespace             string
	EvalID                string
	Index                 int    // the instance index in the allocation's name
	Name                  string // set only if it cannot be derived from job, group and index
	NodeID                string
	NodeName              string
	JobID                 string
	JobVersion            uint64
	TaskGroup             string
	JobRef                uint32
	JobValue              []byte
	ResourcesRef          uint32
	ResourcesValue        []byte
	MetricsRef            uint32
	MetricsValue          []byte
	DesiredStatus         string
	DesiredDescription    string
	DesiredTransition     *model.DesiredTransition
	ClientStatus          string
	ClientDescription     string
	TaskStates            map[string]*model.TaskState
	DeploymentID          string
	DeploymentStatus      *model.AllocDeploymentStatus
	FollowupEvalID        string
	PreviousAllocation    string
	NextAllocation        string
	RescheduleTracker     *model.RescheduleTracker
	NetworkStatus         *model.AllocNetworkStatus
	PreemptedAllocations  []string
	PreemptedByAllocation string
	CreateIndex           uint64
	ModifyIndex           uint64
	AllocModifyIndex      uint64
	CreateTime            int64
	ModifyTime            int64
	ReportOrder           uint64 // this and later fields are omitted if they are trailing zeros
	UnknownSince          int64
	Services              []*model.AllocService
	Volumes               []*model.VolumeClaim
	DiskFrom              []*model.DiskSource
	Suspended             string
	Pod                   *model.AllocPod
	Debug                 []*model.DebugTask
}

// short encodes a record, omitting trailing fields that were added in later versions if they are zero. A state that does not
// use those fields then has the same snapshot and hash as on older servers.
type short struct{ *allocRecord }

// MarshalMsg implements msgp.Marshaler.
func (s short) MarshalMsg(b []byte) ([]byte, error) {
	at := len(b)
	o, err := s.allocRecord.MarshalMsg(b)
	out := uint16(0)
	for _, zero := range [...]bool{len(s.Debug) == 0, s.Pod == nil, s.Suspended == "", len(s.DiskFrom) == 0, len(s.Volumes) == 0,
		len(s.Services) == 0, s.UnknownSince == 0, s.ReportOrder == 0} {
		if !zero {
			break
		}
		out++
	}
	if err == nil && out > 0 {
		const header = 2 // the array16 marker, followed by the number of fields
		n := binary.BigEndian.Uint16(o[at+header-1:])
		binary.BigEndian.PutUint16(o[at+header-1:], n-out)
		o = o[:len(o)-int(out)] // each omitted field (0, "", nil or empty list) took one byte
	}
	return o, err
}
