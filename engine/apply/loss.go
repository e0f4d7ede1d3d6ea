package apply

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// HowToSave tells users how to copy data out of a container.
const HowToSave = `steppe exec JOB tar -C PATH -c . >backup.tar (steppe volume import fills a volume from it)`

// configTexts reads a list of strings from a task's driver config.
func configTexts(t *model.Task, key string) []string {
	list, _ := t.Config[key].([]any)
	return seq.Map(list, func(item any) string { return fmt.Sprint(item) })
}

// ephemeralPaths returns the paths at which a task's data is lost when its allocation ends. If its image cannot be
// inspected, the image is assumed to declare the volumes in assumed.
func (s *Set) ephemeralPaths(t *model.Task, assumed []string) []string {
	image, ok := t.Config["image"].(string)
	if !ok {
		return nil
	}
	declared, known := s.bundle.images.volumes(image)
	if !known {
		declared = assumed
	}
	return images.AnonymousPaths(t, declared)
}

// taskNamed returns the named task of the job's first group. It returns nil if the job is nil or has no such task.
func taskNamed(job *model.Job, name string) *model.Task {
	if job == nil {
		return nil
	}
	return seq.Find(slices.Values(job.TaskGroups[0].Tasks), func(t *model.Task) bool { return t.Name == name })
}

func pathOfJob(dir string, job *model.Job) string {
	return fmt.Sprintf("%s of job %s", strings.Trim(strconv.Quote(dir), `"`), job.ID)
}

// unkept lists the paths whose data is lost when the containers of the running job (have) are replaced. next is the
// replacing job, or nil. If this version of Steppe converted the running job, only paths that next would persist
// count; the others are known to be ephemeral.
func (s *Set) unkept(have, next *model.Job) []string {
	var found []string
	for _, t := range have.TaskGroups[0].Tasks {
		var kept []string
		if successor := taskNamed(next, t.Name); successor != nil {
			kept = compose.AnonymousPaths(successor)
		}
		for _, dir := range s.ephemeralPaths(t, kept) {
			if !verdict.IsCompose(have) || slices.Contains(kept, dir) {
				found = append(found, pathOfJob(dir, have))
			}
		}
	}
	return found
}

// reads reports whether a template of the job names a variable.
func reads(job *model.Job, variable string) bool {
	return job.TemplatesContain(strconv.Quote(variable))
}

// restartsForVariable reports whether the job reads a variable that gets a new value.
func (s *Set) restartsForVariable(job *model.Job) bool {
	return slices.ContainsFunc(s.rewritten, func(v *model.Variable) bool { return v.Namespace == job.Namespace && reads(job, v.Path) })
}

// noteEnding records the data that would be lost by stopping a job that is no longer in the files.
func (s *Set) noteEnding(ctx context.Context, have, next *model.Job) error {
	found := s.unkept(have, next)
	if len(found) == 0 {
		return nil
	}
	allocs, _, err := s.o.Client.Jobs().Allocations(ctx, have.ID, false, &api.Query{Namespace: have.Namespace})
	if slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool { return standing.Live(a) && a.ClientStatus == model.ClientRunning }) {
		s.endangered = append(s.endangered, found...)
	}
	return err
}

// checkData refuses updates that would lose data that is in no volume.
func (s *Set) checkData() error {
	if len(s.endangered) == 0 {
		return nil
	}
	text := "the update loses the data in " + strings.Join(s.endangered, ", ") + ", because the running container has no lasting volume there"
	remedies := []string{"Save what you need, as with " + HowToSave + ", and apply with -force"}
	if s.options.Force || s.options.DryRun {
		s.o.warn("%s", text)
		return nil
	}
	if s.options.Prune && s.place != nil && len(s.place.doubtful) > 0 {
		remedies = append(remedies, fmt.Sprintf("Leave out -prune then: with -force it also removes jobs that may be another project's, such as %q",
			s.place.doubtful[0].ID))
	}
	return model.Errorf(model.CodeConflict, "%s. Nothing was changed. %s", text, strings.Join(remedies, ". "))
}
