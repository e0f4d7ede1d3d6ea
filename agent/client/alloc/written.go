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
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/plugins"
)

// writtenFiles looks after a container's writable layer and anonymous volumes. It implements preparer.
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
	c := written.Container{TaskDir: w.r.dir.TaskPath(p.task.Name)}
	kept, upper := filepath.Dir(c.Upper()), c.Upper()
	earlier := tasks.WritableLayer(c.TaskDir)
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
		p.say(w.keep(c, w.survey(c)))
		err = os.RemoveAll(upper)
	}
	if err == nil {
		err = w.noteVolumes(p.task, p.config, p.imageVolumes)
	}
	if err != nil || ran {
		return plugins.Recoverable(err)
	}
	return p.takeEarlierFiles(ctx, c, resumes)
}

// takeEarlierFiles fills the volumes and the layer of a task before its first start.
func (p *startPlan) takeEarlierFiles(ctx context.Context, c written.Container, resumes bool) error {
	shared := apps.SharedPaths(p.assigned.job, p.assigned.group.Name, p.task.Name)
	for _, path := range shared {
		if err := p.fillShared(ctx, path); err != nil {
			return plugins.Recoverable(fmt.Errorf("move the files that earlier instances have written to %s into its volume: %w", path, err))
		}
	}
	if err := p.inheritVolumes(ctx, shared); err != nil {
		return plugins.Recoverable(fmt.Errorf("take over the data of the instance's predecessor: %w", err))
	}
	replaces := resumes && p.assigned.alloc.PreviousAllocation != ""
	if p.assigned.job.Version == 0 && !replaces { // otherwise only the servers know whether the instance has files to get back
		return nil
	}
	target := c.Layer(p.stage())
	for mountPoint := range images.Mounts(mountsOf(p.config)) {
		path, _ := footprint.KeptPath(mountPoint)
		target.Except = append(target.Except, path)
	}
	target.Except = append(target.Except, p.r.anonymousVolumes(p.task.Name)...)
	if err := p.take(ctx, target, replaces || apps.IsUndeleted(p.assigned.job)); err != nil {
		return plugins.Recoverable(fmt.Errorf("bring back the instance's earlier files: %w", err))
	}
	return nil
}

// stage returns the directory in which files arrive.
func (p *startPlan) stage() string {
	return filepath.Join(p.r.dir.PrivatePath(p.task.Name), "incoming")
}

// fillShared moves what the task's earlier containers have written to a path into the shared volume that it now has for that.
func (p *startPlan) fillShared(ctx context.Context, mountPoint string) error {
	i := slices.IndexFunc(p.config.Mounts, func(m *plugins.Mount) bool { return m.TaskPath == mountPoint && m.Seed })
	if i < 0 {
		return nil
	}
	path, isFile := footprint.KeptPath(mountPoint)
	target, done := p.volumeTarget(path, p.config.Mounts[i].HostPath, true)
	defer done()
	target.IsLinked = isFile && apps.Unit{Job: p.assigned.job, Group: p.assigned.group, Task: p.task}.Keeps(path)
	return p.take(ctx, target, isEmpty(target.Dir))
}

// volumeTarget returns the target for a volume, and a function that ends its use. With seeds, a new volume also gets the image's files.
func (p *startPlan) volumeTarget(path, dir string, seeds bool) (target written.Target, done func()) {
	unlock := func() error { return nil }
	done = func() { _ = unlock() } // closing a directory cannot lose anything
	return written.Target{Path: path, Dir: dir, Stage: p.stage(), Begin: func(deleted []string) (bool, error) {
		done()
		lock, err := entry.LockVolume(dir)
		if err != nil {
			return false, err
		}
		unlock = lock.Close
		if !seeds {
			return isEmpty(dir), nil
		}
		return entry.SeedLater(dir, deleted)
	}}, done
}

// take adds the files of the layers that the servers name.
func (p *startPlan) take(ctx context.Context, target written.Target, patient bool) error {
	ask := msg.WrittenRequest{AllocID: p.r.id, Task: p.task.Name, Path: target.Path, Patient: patient}
	return p.untilTaken(ctx, target.Path, patient, func() error {
		found, err := p.r.deps.WrittenSource.Find(ctx, ask)
		if err != nil {
			return err
		}
		for i, l := range found.Layers {
			// If the last layer has a file for which there is a volume, the app has put that in the link's place.
			target.Replaces = target.IsLinked && i == 0 && (l.AllocID == p.assigned.alloc.PreviousAllocation || target.IsOlderThan(l))
			if err := p.fetch(ctx, l, target); err != nil {
				return err
			}
		}
		p.sayMissing(target.Path, found)
		return nil
	})
}

// untilTaken repeats an attempt while a layer is in use. If patient, it also waits long for a server or a node, because the task would
// otherwise make files of its own that hide the earlier ones.
func (p *startPlan) untilTaken(ctx context.Context, path string, patient bool, attempt func() error) error {
	began, told := time.Now(), false
	for {
		err := attempt()
		isInUse := model.CodeOf(err) == model.CodeConflict
		isLate := time.Since(began) > waitNotice
		switch {
		case ctx.Err() != nil || !isInUse && !isAway(err):
			return err
		case isAway(err) && isLate && !patient:
			p.say(fmt.Sprintf("Starting without what earlier instances may have written to %s: %v", path, err))
			return nil
		case isLate && !told:
			told = true
			p.say(fmt.Sprintf("Waiting for the files in %s: %v", path, err))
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

func (p *startPlan) fetch(ctx context.Context, l *apps.Layer, target written.Target) error {
	p.say(fmt.Sprintf("Copying what allocation %.8s has written to %s, from node %s", l.AllocID, target.Path, l.NodeName))
	ask := msg.WrittenRequest{AllocID: p.r.id, Task: p.task.Name, Path: target.Path, FromNode: l.NodeID, ID: l.ID}
	ask.Except = target.Except
	if l.OnlyData {
		ask.Only = seq.Map(l.Data, func(d apps.Data) string { return d.Path })
	}
	return p.r.deps.WrittenSource.Fetch(ctx, ask, target.Store)
}

func (p *startPlan) sayMissing(path string, found *apps.Written) {
	if len(found.Silent) > 0 {
		p.say(fmt.Sprintf("Starting without what instances on %s may have written to %s", strings.Join(seq.Abridge(found.Silent, 3), ", "), path))
	}
}

// say adds an event to the task's history, unless the words are empty.
func (p *startPlan) say(words string) {
	if words != "" {
		p.note(task.SetupEvent(time.Now(), words))
	}
}

// Follow implements preparer.
func (w *writtenFiles) Follow(in *instance) {
	w.findVolumes(in)
	if !w.t.hasData && resumesLayer(buildOf(w.r.Assigned()), w.t.task) {
		t := w.t.task
		w.r.wg.Go(func() { w.awaitData(t, in) })
	}
}

const (
	// The layer of a running container is searched for data after firstSearch, and then ever less often.
	firstSearch, lastSearch = time.Second, 15 * time.Second
	// searchShare keeps the search of a layer with many files below a thousandth of a core.
	searchShare = 1000
)

// awaitData reports it once a container has uploads or a database in its layer. From then on, a restart or a move does not start a
// second instance beside it, but hands the layer on.
func (w *writtenFiles) awaitData(t *model.Task, in *instance) {
	for pause := firstSearch; ; {
		select {
		case <-w.r.ctx.Done():
			return
		case <-in.ended:
			return
		case <-time.After(pause):
		}
		began := time.Now()
		if w.r.noteData(t, &apps.Layer{Data: w.r.containerOf(t.Name).Data()}) {
			return
		}
		pause = max(min(pause+firstSearch, lastSearch), searchShare*time.Since(began))
	}
}

// passesLayer reports whether a task's layer has data that goes to its successor.
func (r *Runner) passesLayer(t *model.Task, l *apps.Layer) bool {
	return len(l.LastingData(t)) > 0 && resumesLayer(buildOf(r.Assigned()), t)
}

// noteData reports it to the servers if a layer has data that passes on, and says whether it has.
func (r *Runner) noteData(t *model.Task, l *apps.Layer) bool {
	if !r.passesLayer(t, l) {
		return false
	}
	r.post(event{task: -1, apply: func() {
		for _, run := range r.tasks {
			if run.task.Name == t.Name && !run.hasData {
				run.hasData = true
				r.report(true)
			}
		}
	}})
	return true
}

// Undo implements preparer.
func (w *writtenFiles) Undo() {
	c := w.r.containerOf(w.t.task.Name)
	record := w.survey(c)
	w.t.hasData = w.t.hasData || w.r.passesLayer(w.t.task, &record.Layer) // for its last report
	if words := w.keep(c, record); words != "" {
		w.t.note(task.SetupEvent(time.Now(), words))
	}
}

func (w *writtenFiles) survey(c written.Container) written.Record {
	record := w.r.recordOf(w.t.task.Name)
	c.Survey(&record.Layer)
	return record
}

// keep moves a container's files to the trash, unless they have no data. It returns words for an event if that fails.
func (w *writtenFiles) keep(c written.Container, record written.Record) string {
	if len(record.Folders) == 0 {
		return ""
	}
	record.EndTime = time.Now().UnixNano()
	layer, err := c.Gather(record.Folders)
	if err == nil {
		err = w.r.deps.Written.Keep(layer, record)
	}
	if err == nil {
		return ""
	}
	w.r.log.Error("cannot keep the files that a container has written", "task", w.t.task.Name, "error", err)
	return fmt.Sprintf("The files in %s are lost, because they cannot be moved to the trash: %v", record.Folders[0].Path, err)
}

// recordOf describes the container of a task, without its files.
func (r *Runner) recordOf(name string) written.Record {
	a := r.Assigned()
	u, _ := apps.UnitOf(a.Job, a.Alloc.TaskGroup, name)
	return written.Record{Namespace: a.Alloc.Namespace, NamespaceID: a.NamespaceID, Layer: apps.Layer{
		JobID: a.Alloc.JobID, Task: name, AllocID: r.id, Instance: a.Alloc.Name, JobIndex: a.Job.CreateIndex, VersionIndex: a.Job.JobModifyIndex,
		Image: u.Image(), StartTime: a.Alloc.CreateTime,
	}}
}

// Layers returns the writable layers that the allocation's containers still have, if a request selects them.
func (r *Runner) Layers(q *msg.LayersRequest) (layers []*apps.Layer) {
	a := r.Assigned()
	if !r.EndedAt().IsZero() || !slices.Contains(q.Jobs, a.Alloc.JobID) {
		return nil
	}
	for _, t := range groupOf(a).Tasks {
		record, c := r.recordOf(t.Name), r.containerOf(t.Name)
		if tasks.WritableLayer(c.TaskDir) != "" && record.Matches(q) && apps.KeepsWritten(a.Alloc, a.Job, t) {
			record.Stopping = a.Alloc.ServerTerminal()
			c.Survey(&record.Layer)
			r.noteData(t, &record.Layer)
			layers = append(layers, &record.Layer)
		}
	}
	return layers
}
