package httpapi

import (
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

func (s *Server) jobVersions(q *request) (any, error) {
	out, err := callRead(q, &msg.JobVersions, q.jobQuery())
	if err != nil {
		return nil, err
	}
	if len(out.Versions) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "job versions not found")
	}
	diffs, err := q.flag("diffs")
	if err != nil {
		return nil, err
	}
	base, err := q.baseVersion(out.Versions)
	if err != nil {
		return nil, err
	}
	versions := versionsOf(out.Versions, diffs && base == nil)
	if base != nil {
		versions = versionsAgainst(base, out.Versions)
	}
	return versions, q.dropContext(versions.Diffs...)
}

// baseVersion is the version that the others are to be compared with; nil when none is
// named.
func (q *request) baseVersion(list []*model.Job) (*model.Job, error) {
	values := q.r.URL.Query()
	tag, number := values.Get("diff_tag"), values.Get("diff_version")
	if tag != "" && number != "" {
		return nil, bad("diff_tag and diff_version cannot both be given")
	}
	if tag == "" && number == "" {
		return nil, nil
	}
	what, is := "tag "+strconv.Quote(tag), func(v *model.Job) bool { return v.VersionTag != nil && v.VersionTag.Name == tag }
	if number != "" {
		n, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			return nil, bad("Failed to parse value of %q (%q) as a version: %v", "diff_version", number, err)
		}
		what = "version " + number
		is = func(v *model.Job) bool { return v.Version == n }
	}
	if i := slices.IndexFunc(list, is); i >= 0 {
		return list[i], nil
	}
	return nil, model.Errorf(model.CodeNotFound, "the job has no %s, or no more", what)
}

// versionsReply lists a job's versions, newest first.
type versionsReply struct {
	Versions []*model.Job
	Diffs    []*jobdiff.Job
}

// versionsOf lists versions. With diffs, it compares each with its predecessor.
func versionsOf(list []*model.Job, diffs bool) versionsReply {
	out := versionsReply{Versions: list}
	for i := 0; diffs && i+1 < len(list); i++ {
		out.Diffs = append(out.Diffs, jobdiff.Of(list[i+1], list[i], true))
	}
	return out
}

// versionsAgainst lists versions, and compares each with base.
func versionsAgainst(base *model.Job, list []*model.Job) versionsReply {
	out := versionsReply{Versions: list}
	for _, v := range list {
		out.Diffs = append(out.Diffs, jobdiff.Of(base, v, true))
	}
	return out
}

// revertJob takes a job back to an older version.
func (s *Server) revertJob(q *request) (any, error) {
	var body struct {
		JobID               string
		JobVersion          uint64
		VersionTag          string // selects the version by its tag instead of by JobVersion
		EnforcePriorVersion *uint64
		CodeAndVariables    bool
		DryRun              bool // answers with the plan
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	id, err := q.pathID("Job", body.JobID)
	if err != nil {
		return nil, err
	}
	req := &msg.JobRevertRequest{WriteOptions: q.writeOptions(), JobID: id, Version: body.JobVersion, Tag: body.VersionTag}
	req.CodeAndVariables = body.CodeAndVariables
	if body.EnforcePriorVersion != nil {
		req.EnforcePrior, req.PriorVersion = true, *body.EnforcePriorVersion
	}
	if !body.DryRun {
		return q.registered(call(q, &msg.JobRevert, req))
	}
	job := &model.Job{Namespace: req.RequestNamespace(), ID: id}
	out, err := callWrite(q, &msg.JobPlan, &msg.JobPlanRequest{WriteOptions: req.WriteOptions, Job: job, Diff: true, Revert: req})
	if err != nil {
		return nil, err
	}
	return jobReplyOf(out, out.Warnings), q.dropContext(out.Diff)
}

// setJobStable sets or clears the stable flag of a job version.
func (s *Server) setJobStable(q *request) (any, error) {
	var body struct {
		JobID      string
		JobVersion uint64
		Stable     bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	id, err := q.pathID("Job", body.JobID)
	if err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.JobStable,
		&msg.JobStableRequest{WriteOptions: q.writeOptions(), JobID: id, Version: body.JobVersion, Stable: body.Stable})
	return struct{ JobModifyIndex, Index uint64 }{out.Index, out.Index}, err
}

// tagVersion gives a version of a job a name.
func (s *Server) tagVersion(q *request) (any, error) {
	var body struct {
		Version     *uint64 // nil means the current version
		Description string
	}
	if err := q.body(&body, true); err != nil {
		return nil, asBadRequest(err)
	}
	req := &msg.JobTagRequest{WriteOptions: q.writeOptions(), JobID: q.r.PathValue("id"), Tag: q.r.PathValue("tag"),
		Description: body.Description, Newest: body.Version == nil}
	if body.Version != nil {
		req.Version = *body.Version
	}
	return q.writeTag(req)
}

// untagVersion removes a tag from a job version.
func (s *Server) untagVersion(q *request) (any, error) {
	return q.writeTag(&msg.JobTagRequest{WriteOptions: q.writeOptions(), JobID: q.r.PathValue("id"), Tag: q.r.PathValue("tag"), Remove: true})
}

func (q *request) writeTag(req *msg.JobTagRequest) (any, error) {
	out, err := callWrite(q, &msg.JobTag, req)
	if err != nil {
		return nil, err
	}
	return struct {
		Name, Description string
		Index             uint64
	}{req.Tag, req.Description, out.Index}, nil
}
