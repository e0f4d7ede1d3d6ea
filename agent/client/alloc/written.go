package alloc

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/written"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/plugins"
)

// writtenFiles looks after a container's writable layer. It implements preparer.
type writtenFiles struct {
	noSteps
	r *Runner
	t *taskRun
}

// resumesLayer reports whether a task goes on with its files after a restart, as a Compose service does under Docker. A stack's
// task is restarted when it is unhealthy, and needs a new container to recover, as under Swarm.
func resumesLayer(b build, t *model.Task) bool {
	for _, s := range b.group.EachService {
		if s.Meta[model.MetaSteers] != "" {
			return false
		}
	}
	return verdict.IsCompose(b.job) && (t.ImageCheck == nil || !t.ImageCheck.Enforce)
}

// Install implements preparer.
func (w *writtenFiles) Install(ctx context.Context, p *startPlan) error {
	dir := w.r.dir.TaskPath(p.task.Name)
	kept := filepath.Join(dir, tasks.KeptLayer)
	upper := filepath.Join(kept, entry.Upper)
	earlier := tasks.WritableLayer(dir)
	ran := p.ran || earlier != ""
	err := os.MkdirAll(kept, 0o700)
	if err == nil && earlier != "" && earlier != upper {
		err = os.Rename(earlier, upper)
	}
	resumes := resumesLayer(p.assigned, p.task)
	if err == nil && resumes {
		err = os.WriteFile(filepath.Join(kept, tasks.ResumedMark), nil, 0o600)
	}
	if err == nil && ran && !resumes {
		p.say(w.keep())
		err = os.RemoveAll(upper)
	}
	if err != nil || ran {
		return plugins.Recoverable(err)
	}
	stage := filepath.Join(w.r.dir.PrivatePath(p.task.Name), "incoming")
	for _, path := range apps.SharedPaths(p.assigned.job, p.assigned.group.Name, p.task.Name) {
		if err := p.fillVolume(ctx, path, stage); err != nil {
			return plugins.Recoverable(fmt.Errorf("move the files that earlier instances have written to %s into its volume: %w", path, err))
		}
	}
	if p.assigned.job.Version == 0 { // for a later version, only the servers know whether it takes a release back
		return nil
	}
	begin := func() (bool, error) { return true, os.MkdirAll(upper, 0o755) }
	if err := p.take(ctx, written.Target{Path: "/", Dir: upper, Stage: stage, Begin: begin}, apps.IsUndeleted(p.assigned.job)); err != nil {
		return plugins.Recoverable(fmt.Errorf("bring back the instance's earlier files: %w", err))
	}
	return nil
}

// fillVolume moves what the task's earlier containers have written to a path into the volume that it now has there.
func (p *startPlan) fillVolume(ctx context.Context, path, stage string) error {
	i := slices.IndexFunc(p.config.Mounts, func(m *plugins.Mount) bool { return m.TaskPath == path && m.Seed })
	if i < 0 {
		return nil
	}
	dir := p.config.Mounts[i].HostPath
	unlock := func() error { return nil }
	defer func() { _ = unlock() }() // closing a directory cannot lose anything
	return p.take(ctx, written.Target{Path: path, Dir: dir, Stage: stage, Begin: func() (bool, error) {
		_ = unlock()
		lock, err := entry.LockVolume(dir)
		if err != nil {
			return false, err
		}
		unlock = lock.Close
		return entry.SeedLater(dir)
	}}, isEmpty(dir))
}

// take adds the files of the layers that the servers name. It waits while one of them is in use. If patient, it also waits long
// for a server or a node, because the task would otherwise make files of its own that hide the earlier ones.
func (p *startPlan) take(ctx context.Context, target written.Target, patient bool) error {
	ask := msg.WrittenRequest{AllocID: p.r.id, Task: p.task.Name, Path: target.Path, Patient: patient}
	began, told := time.Now(), false
	for {
		err := p.takeOnce(ctx, ask, target)
		isInUse := model.CodeOf(err) == model.CodeConflict
		isLate := time.Since(began) > waitNotice
		switch {
		case ctx.Err() != nil || !isInUse && !isAway(err):
			return err
		case isAway(err) && isLate && !ask.Patient:
			p.say(fmt.Sprintf("Starting without what earlier instances may have written to %s: %v", target.Path, err))
			return nil
		case isLate && !told:
			told = true
			p.say(fmt.Sprintf("Waiting for the files in %s: %v", target.Path, err))
		}
		if !wake.Sleep(ctx, takePause) {
			return ctx.Err()
		}
	}
}

func isEmpty(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return true
	}
	defer f.Close()
	names, _ := f.Readdirnames(2) // what cannot be read counts as empty
	return len(names) == 0 || slices.Equal(names, []string{"lost+found"})
}

// takePause is short, because visitors may be waiting.
const takePause = 100 * time.Millisecond

func (p *startPlan) takeOnce(ctx context.Context, ask msg.WrittenRequest, target written.Target) error {
	found, err := p.r.deps.WrittenSource.Find(ctx, ask)
	if err != nil {
		return err
	}
	for _, l := range found.Layers {
		ask.FromNode, ask.ID = l.NodeID, l.ID
		p.say(fmt.Sprintf("Copying what allocation %.8s has written to %s, from node %s", l.AllocID, target.Path, l.NodeName))
		if err := p.r.deps.WrittenSource.Fetch(ctx, ask, target.Store); err != nil {
			return err
		}
	}
	if len(found.Silent) > 0 {
		p.say(fmt.Sprintf("Starting without what instances on %s may have written to %s",
			strings.Join(seq.Abridge(found.Silent, 3), ", "), target.Path))
	}
	return nil
}

// say adds an event to the task's history, unless the words are empty.
func (p *startPlan) say(words string) {
	if words != "" {
		p.note(task.SetupEvent(time.Now(), words))
	}
}

// Undo implements preparer.
func (w *writtenFiles) Undo() {
	if words := w.keep(); words != "" {
		w.t.note(task.SetupEvent(time.Now(), words))
	}
}

// keep moves the layer to the trash. It returns words for an event if that fails.
func (w *writtenFiles) keep() string {
	record, layer := w.r.layerOf(w.t.task.Name)
	if layer == "" {
		return ""
	}
	record.EndTime = time.Now().UnixNano()
	folders, err := w.r.deps.Written.Keep(layer, record)
	if err == nil {
		return ""
	}
	w.r.log.Error("cannot keep the files that a container has written", "task", w.t.task.Name, "error", err)
	return fmt.Sprintf("The files in %s are lost, because they cannot be moved to the trash: %v", folders[0].Path, err)
}

// layerOf describes a task's writable layer, and returns its directory, which is "" if it has none.
func (r *Runner) layerOf(name string) (written.Record, string) {
	a := r.Assigned()
	u, _ := apps.UnitOf(a.Job, a.Alloc.TaskGroup, name)
	record := written.Record{Namespace: a.Alloc.Namespace, NamespaceID: a.NamespaceID, Layer: apps.Layer{
		JobID: a.Alloc.JobID, Task: name, AllocID: r.id, Instance: a.Alloc.Name, JobIndex: a.Job.CreateIndex, Image: u.Image(),
		StartTime: a.Alloc.CreateTime,
	}}
	return record, tasks.WritableLayer(r.dir.TaskPath(name))
}

// Layers returns the writable layers that the allocation's containers still have, if a request selects them.
func (r *Runner) Layers(q *msg.LayersRequest) (layers []*apps.Layer) {
	a := r.Assigned()
	if !r.EndedAt().IsZero() || !slices.Contains(q.Jobs, a.Alloc.JobID) {
		return nil
	}
	for _, t := range groupOf(a).Tasks {
		record, layer := r.layerOf(t.Name)
		if layer != "" && record.Matches(q) && apps.KeepsWritten(a.Alloc, a.Job, t) {
			record.Stopping, record.Folders = a.Alloc.ServerTerminal(), written.Survey(layer, "")
			layers = append(layers, &record.Layer)
		}
	}
	return layers
}
