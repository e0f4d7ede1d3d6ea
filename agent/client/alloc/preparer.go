package alloc

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// A preparer provides one kind of thing that a task needs besides its process, such as tokens, files
// or an image. Each task has its own preparers, and the runner calls them in the order of
// preparersFor. What all tasks of an allocation share, such as a network, is an attach.Provider instead.
//
// Fetch and Install run on the goroutine that starts the task, at the first start and at every restart. They may block for a
// long time, because they do not count against ParallelStarts. An error fails the start.
type preparer interface {
	// Fetch runs before the driver's configuration is built, so that it can add to the task's environment.
	Fetch(ctx context.Context, p *startPlan) error
	// Install runs once the task's directory, p.driver and p.config are ready. It may change p.config.
	Install(ctx context.Context, p *startPlan) error
	// Follow is called on the runner's loop when the task has started, or when a restarted agent has found it running. It must
	// not block, and any goroutine that it starts must end with the instance or the runner.
	Follow(in *instance)
	// Undo is called on the runner's loop when the allocation has ended, before that is reported to the servers.
	Undo()
	// Close frees what the preparer holds in this process. The task may still run.
	Close()
}

// preparersFor returns the preparers that a task needs. A new kind is added here.
func (r *Runner) preparersFor(t *taskRun) []preparer {
	var list []preparer
	if t.task.CSIPluginConfig != nil { // before templates, which can read the environment variable that it sets
		list = append(list, &csiPlugin{r: r, t: t})
	}
	// A CSI plugin task waits for its group's volumes only if it mounts one, because it may be the plugin that has to provide them.
	waits := t.task.CSIPluginConfig == nil || len(t.task.VolumeMounts) > 0
	if waits && slices.ContainsFunc(r.assigned.Alloc.Volumes, (*model.VolumeClaim).IsCSI) {
		list = append(list, csiVolumes{})
	}
	if hook.SecretsMB(t.task) > 0 {
		list = append(list, &secretsDir{r: r, task: t.task.Name})
	}
	if len(t.task.ExposedIdentities()) > 0 {
		t.identities = &identities{r: r, run: t, task: t.task}
		list = append(list, t.identities)
	}
	mounts := t.task.Identity != nil && t.task.Identity.Kubernetes
	if (mounts || t.task.AccountIdentity() != nil) && r.deps.TaskConns != nil { // after identities, whose environment variables it extends
		list = append(list, &serviceAccount{r: r, task: t.task.Name, ids: t.identities, mounts: mounts})
	}
	if r.deps.PodLinks != nil {
		list = append(list, serviceLinks{})
	}
	if len(t.task.Artifacts) > 0 {
		list = append(list, artifacts{})
	}
	if len(t.task.Templates) > 0 { // after artifacts, because a template's source file may be downloaded
		t.templates = r.newTemplates(t)
		list = append(list, &templateFiles{r: r, t: t})
	}
	if t.task.Warms() {
		t.warmed = make(chan struct{})
		list = append(list, warmUp{r: r, t: t})
	}
	if isTended(r.assigned.Job, t.task) {
		r.database = &database{r: r, t: t}
		list = append(list, r.database)
	}
	list = append(list, imagePull{})
	if r.deps.Written != nil && apps.KeepsWritten(r.assigned.Alloc, r.assigned.Job, t.task) {
		list = append(list, &writtenFiles{r: r, t: t})
	}
	if len(r.GrantedDevices(t.task.Name)) > 0 { // last, so that devices are not reserved during a long download
		list = append(list, &taskDevices{r: r, t: t})
	}
	return list
}

// noSteps provides no-op preparer methods, for preparers to embed.
type noSteps struct{}

func (noSteps) Fetch(context.Context, *startPlan) error   { return nil }
func (noSteps) Install(context.Context, *startPlan) error { return nil }
func (noSteps) Follow(*instance)                          {}
func (noSteps) Undo()                                     {}
func (noSteps) Close()                                    {}
