package base

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// SetMeta is the meta key that names a job's set: the group of jobs and variables that one `steppe apply` manages.
const SetMeta = model.MetaSet

// ComposeServices returns the names of the Compose services that a job runs under a different job id. Each is a
// task with the service's name.
func ComposeServices(meta map[string]string) []string {
	return strings.FieldsFunc(meta[model.MetaServices], func(r rune) bool { return r == ',' })
}

// ServiceTask returns name if the job runs a Compose service of that name, and "" otherwise.
func ServiceTask(job *model.Job, name string) string {
	if job != nil && slices.Contains(ComposeServices(job.Meta), name) {
		return name
	}
	return ""
}

// jobsOfService lists the jobs that run a Compose service of this name under another id.
// A token that may not list jobs finds none.
func (o *IO) jobsOfService(ctx context.Context, name string) []*model.JobListStub {
	q := &api.Query{Filter: fmt.Sprintf("%q in Meta", model.MetaServices), Params: map[string]string{"meta": "true"}}
	stubs, _, _ := o.Client.Jobs().List(ctx, q)
	return slices.DeleteFunc(stubs, func(s *model.JobListStub) bool {
		return s.ID == name || !slices.Contains(ComposeServices(s.Meta), name)
	})
}

// sayNamesakes mentions the services of other Compose projects that have the same name as the job, in case the user meant one
// of them. The command still uses the job with that exact id, so that applying a second project does not break scripts for the
// first.
func (o *IO) sayNamesakes(ctx context.Context, job *model.Job) {
	if job.Meta[SetMeta] == "" {
		return
	}
	others := seq.Map(o.jobsOfService(ctx, job.ID), func(s *model.JobListStub) string { return s.ID })
	if len(others) > 0 {
		o.Say("This is the job %q of %s. Other projects run their service of that name as: %s",
			Clean(job.ID), Clean(job.Meta[SetMeta]), Clean(strings.Join(others, ", ")))
	}
}
