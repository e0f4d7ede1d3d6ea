package model

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Limits of a dispatch.
const (
	// MaxPayloadBytes keeps log entries small, and equals the limit that Nomad's users know. Larger
	// input belongs in a store that the task reads.
	MaxPayloadBytes = 16 << 10
	// MaxDispatchMetaBytes limits keys and values together: they become environment variables,
	// each of which the kernel limits to 128 KiB.
	MaxDispatchMetaBytes = 64 << 10
	// MaxIdempotencyTokenBytes and MaxDispatchPrefixBytes limit the idempotency token and the prefix of
	// the child's id. Both appear in every list of jobs.
	MaxIdempotencyTokenBytes = 256
	MaxDispatchPrefixBytes   = 64
)

// Values of parameterized.payload.
const (
	PayloadOptional  = "optional"
	PayloadRequired  = "required"
	PayloadForbidden = "forbidden"
)

// Values of periodic.catch_up, which decides on missed launches.
const (
	// CatchUpLast runs only the most recent missed launch.
	CatchUpLast = "last"
	// CatchUpSkip skips all missed launches.
	CatchUpSkip = "skip"
)

// IsTemplate reports whether the job is periodic or parameterized. Such a job does not run itself, but launches child jobs. A
// child is not a template, and later versions of its parent do not change it.
func (j *Job) IsTemplate() bool { return j.Periodic != nil || j.IsParameterized() }

// IsParameterized reports whether the job is a template for dispatches.
func (j *Job) IsParameterized() bool { return j.ParameterizedJob != nil && !j.Dispatched }

// DispatchID returns the id of a child dispatched at a time (unix s). random separates children of
// the same second. prefix is the user's, and may be empty.
func DispatchID(parent, prefix string, unix int64, random string) string {
	if prefix != "" {
		prefix += "-"
	}
	return parent + "/dispatch-" + prefix + strconv.FormatInt(unix, 10) + "-" + random
}

// PeriodicID returns the ID of the child job for a scheduled launch time, given in Unix seconds.
func PeriodicID(parent string, slot int64) string {
	return parent + "/periodic-" + strconv.FormatInt(slot, 10)
}

// CheckDispatch refuses a payload or meta that the job does not allow. The error names the
// offending keys.
func (j *Job) CheckDispatch(payload []byte, meta map[string]string) error {
	c := j.ParameterizedJob
	if !j.IsParameterized() {
		return Errorf(CodeInvalid, "job %q cannot be dispatched: it is not parameterized", j.ID)
	}
	switch {
	case j.Stop:
		return Errorf(CodeInvalid, "job %q cannot be dispatched: it is stopped", j.ID)
	case len(payload) > MaxPayloadBytes:
		return Errorf(CodeInvalid, "the payload has %d bytes; at most %d are allowed", len(payload), MaxPayloadBytes)
	case c.Payload == PayloadRequired && len(payload) == 0:
		return Errorf(CodeInvalid, "job %q requires a payload", j.ID)
	case c.Payload == PayloadForbidden && len(payload) > 0:
		return Errorf(CodeInvalid, "job %q forbids a payload", j.ID)
	}
	return checkDispatchMeta(j, meta)
}

func checkDispatchMeta(parent *Job, meta map[string]string) error {
	c := parent.ParameterizedJob
	var missing, unknown []string
	for _, k := range c.MetaRequired {
		if _, ok := meta[k]; !ok {
			missing = append(missing, strconv.Quote(k))
		}
	}
	size := 0
	for _, k := range seq.SortedKeys(meta) {
		size += len(k) + len(meta[k])
		if !slices.Contains(c.MetaRequired, k) && !slices.Contains(c.MetaOptional, k) {
			unknown = append(unknown, strconv.Quote(k))
		}
		if strings.ContainsRune(meta[k], 0) {
			return Errorf(CodeInvalid, "the meta value of %q contains NUL", k)
		}
	}
	switch {
	case len(missing) > 0:
		return Errorf(CodeInvalid, "job %q requires meta that the dispatch does not have: %s", parent.ID, strings.Join(missing, ", "))
	case len(unknown) > 0:
		allowed := "it allows none"
		if all := slices.Concat(c.MetaRequired, c.MetaOptional); len(all) > 0 {
			slices.Sort(all)
			allowed = "it allows " + strings.Join(all, ", ")
		}
		return Errorf(CodeInvalid, "job %q does not allow this meta: %s; %s", parent.ID, strings.Join(unknown, ", "), allowed)
	case size > MaxDispatchMetaBytes:
		return Errorf(CodeInvalid, "the meta of the dispatch has %d bytes; at most %d are allowed", size, MaxDispatchMetaBytes)
	}
	return nil
}

// DispatchedChild returns the child job for a dispatch. It shares unchanged fields with its parent.
func (j *Job) DispatchedChild(id string, payload []byte, meta map[string]string) *Job {
	child := childOf(j, id)
	child.Dispatched, child.Payload = true, payload
	child.Meta = make(map[string]string, len(j.Meta)+len(meta))
	maps.Copy(child.Meta, j.Meta)
	maps.Copy(child.Meta, meta)
	return child
}

// PeriodicChild returns the child job for a periodic launch. It shares unchanged fields with its
// parent.
func (j *Job) PeriodicChild(id string) *Job {
	child := childOf(j, id)
	child.Periodic = nil
	return child
}

// childOf returns a new job with the parent's specification.
func childOf(parent *Job, id string) *Job {
	child := *parent
	child.ID = id
	child.Name = id
	child.ParentID = parent.ID
	child.SubmitTime = 0
	child.Version = 0
	child.VersionTag = nil
	child.Stable = false
	child.Status, child.StatusDescription = "", ""
	return &child
}

// CheckJobUpdate refuses to change a job between ordinary, periodic, parameterized and child. The
// change would orphan its allocations or launches.
func CheckJobUpdate(now, next *Job) error {
	kind := func(j *Job) string {
		switch {
		case j.ParentID != "":
			return "a child of " + strconv.Quote(j.ParentID)
		case j.Periodic != nil:
			return "periodic"
		case j.ParameterizedJob != nil:
			return "parameterized"
		}
		return "neither periodic nor parameterized"
	}
	if is, wanted := kind(now), kind(next); is != wanted {
		return Errorf(CodeInvalid, "job %q is %s, and would be %s: give the new one another id, or purge the old one", now.ID, is, wanted)
	}
	return nil
}

// SameSchedule reports whether the old version's schedule was active and the new version launches at the same
// times.
func SameSchedule(was, is *Job) bool {
	a := was.Periodic
	b := is.Periodic
	return a != nil && b != nil && a.Enabled && !was.Stop && a.Spec == b.Spec && a.TimeZone == b.TimeZone && reflect.DeepEqual(a.Specs, b.Specs)
}

// IsChild reports whether a job was created by a periodic launch or a dispatch of a parent job.
func (j *Job) IsChild() bool {
	return j != nil && j.ParentID != "" && !j.IsTemplate() && (j.Type == JobTypeBatch || j.Type == JobTypeSysbatch)
}

// IsFinishedChild reports whether the job is a dead child, which needs no further evaluation.
func (j *Job) IsFinishedChild() bool { return j.IsChild() && j.Status == JobStatusDead }

// ChildIsOver reports whether a dispatched or periodic child job had already finished when its unfinished
// evaluations were created. The job's status cannot tell, because every new evaluation makes it pending. Only a
// new version or a forced reschedule runs such a child again.
func (j *Job) ChildIsOver(allocs []*Allocation, evals []*Evaluation) bool {
	end := j.JobModifyIndex + 1 // evaluations created before this index predate the job's end
	for _, a := range allocs {
		forced := a.DesiredTransition.ForceReschedule
		if !a.ClientTerminal() || forced != nil && *forced && a.NextAllocation == "" {
			return false
		}
		end = max(end, a.ModifyIndex)
	}
	decided := false
	for _, e := range slices.SortedFunc(slices.Values(evals), func(a, b *Evaluation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) }) {
		switch {
		case e.Status == EvalComplete:
			decided = decided || e.SnapshotIndex >= j.JobModifyIndex
		case e.CreateIndex >= end && externalEval(e):
		case !e.Terminal():
			return false
		default: // canceled or failed: a newer evaluation has taken over its work
			end = max(end, e.ModifyIndex+1)
		}
	}
	return decided
}

// externalEval reports whether a node or an operator caused an evaluation, rather than the job's own
// progress.
func externalEval(e *Evaluation) bool {
	switch e.TriggeredBy {
	case TriggerNodeUpdate, TriggerNodeDrain, TriggerJobRegister, TriggerAllocStop:
		return e.PreviousEval == ""
	}
	return false
}
