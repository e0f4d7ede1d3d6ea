package alloc

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/agent/client/written"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// This file passes a container's anonymous volumes on to its successor, by way of the node's trash.

func (r *Runner) anonymousVolumes(task string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.anonymous[task]
}

func (r *Runner) setAnonymousVolumes(task string, paths []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seq.Put(&r.anonymous, task, paths)
}

func (r *Runner) loadAnonymousVolumes(task string) {
	if paths := written.LoadVolumes(r.dir.TaskPath(task)); len(paths) > 0 {
		r.setAnonymousVolumes(task, paths)
	}
}

// passesOn returns the value of a task's TaskState.AnonymousVolumes. It is called on the loop.
func (r *Runner) passesOn(t *taskRun) []string {
	if t.hasData {
		return append([]string{"/"}, r.anonymousVolumes(t.task.Name)...)
	}
	return r.anonymousVolumes(t.task.Name)
}

// hasReportedVolumes reports whether the last report named any.
func (r *Runner) hasReportedVolumes() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last != nil && r.last.HasAnonymousVolumes()
}

func (r *Runner) containerOf(task string) written.Container {
	return written.Container{TaskDir: r.dir.TaskPath(task), Volumes: r.anonymousVolumes(task)}
}

// anonymousBytes returns the size of the anonymous volumes that outlast the allocation.
func (r *Runner) anonymousBytes(ctx context.Context) (bytes int64) {
	for _, t := range groupOf(r.Assigned()).Tasks {
		c := r.containerOf(t.Name)
		for _, path := range c.Volumes {
			used, _ := allocdir.UsageOf(ctx, tasks.AnonymousVolume(c.TaskDir, path)) // it fails only when the agent stops
			bytes += used.Bytes
		}
	}
	return bytes
}

// mountsOf returns a task that has the mounts of a driver's config, in which ${...} is filled in.
func mountsOf(config *plugins.TaskConfig) *model.Task {
	t := &model.Task{Config: settings.Values(config.Msgpack)}
	for _, m := range seq.Select(config.Mounts, func(m *plugins.Mount) bool { return m.TaskPath != "" }) {
		t.VolumeMounts = append(t.VolumeMounts, &model.VolumeMount{Destination: m.TaskPath})
	}
	return t
}

// noteVolumes records which anonymous volumes of a container outlast it. declared has its image's VOLUME paths.
func (w *writtenFiles) noteVolumes(t *model.Task, config *plugins.TaskConfig, declared []string) error {
	isHook := t.Lifecycle != nil && !t.Lifecycle.Sidecar
	if isHook || t.Driver == footprint.CRI || footprint.Driver(t.Driver) != footprint.Container {
		return nil
	}
	c := w.r.containerOf(t.Name)
	had := len(c.Volumes)
	c.Volumes = slices.Clone(c.Volumes) // they stay if a restart pulls an image without them
	for _, dir := range images.AnonymousPaths(mountsOf(config), declared) {
		if !written.IsInTemporary(dir) && !apps.IsAmong(dir, apps.DisposablePaths(t)) {
			seq.AddOnce(&c.Volumes, dir)
		}
	}
	if len(c.Volumes) == had {
		return nil
	}
	slices.Sort(c.Volumes)
	if err := c.SaveVolumes(); err != nil {
		return err
	}
	w.r.setAnonymousVolumes(t.Name, c.Volumes)
	return nil
}

// findVolumes finds the anonymous volumes of a container that has none on record, because an earlier release has started it.
func (w *writtenFiles) findVolumes(in *instance) {
	t, config := w.t.task, in.handle.Config
	c := w.r.containerOf(t.Name)
	if !in.restored || len(c.Volumes) > 0 || !durable.Exists(filepath.Join(c.TaskDir, tasks.AnonymousVolumes)) {
		return
	}
	w.r.wg.Go(func() {
		declared, err := w.r.declaredVolumes(w.r.ctx, t.Driver, config.ImageDigest)
		if err == nil {
			err = w.noteVolumes(t, config, declared)
		}
		if err == nil {
			w.r.reportAgain()
		} else if w.r.ctx.Err() == nil {
			w.r.log.Error("cannot find a container's anonymous volumes, so an update empties them", "task", t.Name, "error", err)
		}
	})
}

func (r *Runner) declaredVolumes(ctx context.Context, driverName, digest string) ([]string, error) {
	driver, err := r.deps.Drivers.Get(ctx, driverName)
	if err != nil {
		return nil, err
	}
	keeper, ok := driver.Driver.(plugins.ImageKeeper)
	if !ok {
		return nil, nil
	}
	all, err := keeper.Images(ctx)
	if image := seq.Find(slices.Values(all), func(i *plugins.Image) bool { return i.Digest == digest }); image != nil {
		return image.Volumes, nil
	}
	return nil, err
}

// emptyVolumes returns, by path in the container, the directories that may get a predecessor's data: the anonymous volumes, and the
// host volumes that Steppe has made, and that have no files. It leaves out the shared ones, which get those of all instances.
func (p *startPlan) emptyVolumes(shared []string) map[string]string {
	dirs := map[string]string{}
	c := p.r.containerOf(p.task.Name)
	for _, path := range c.Volumes {
		dirs[path] = tasks.AnonymousVolume(c.TaskDir, path)
	}
	if p.assigned.job.Version == 0 || len(p.assigned.alloc.Volumes) == 0 {
		return dirs
	}
	for path, mounted := range images.Mounts(mountsOf(p.config)) {
		m := seq.Find(slices.Values(p.config.Mounts), func(m *plugins.Mount) bool {
			return m.TaskPath == path || m.Named != "" && m.Named == mounted.Source
		})
		if m == nil || m.ReadOnly || slices.Contains(shared, path) {
			continue
		}
		isOurs := slices.ContainsFunc(p.assigned.alloc.Volumes, func(c *model.VolumeClaim) bool { return c.HostPath == m.HostPath && volume.IsOurs(c) })
		if isOurs && (isEmpty(m.HostPath) || durable.Exists(p.fillingMark())) {
			dirs[path] = m.HostPath
		}
	}
	return dirs
}

// fillingMark exists while files are being added to a volume, so that a restarted agent does not take a part of them for all.
func (p *startPlan) fillingMark() string { return p.stage() + ".filling" }

// inheritVolumes gives the task's empty volumes what the instance's predecessor had at their paths.
func (p *startPlan) inheritVolumes(ctx context.Context, shared []string) error {
	dirs := p.emptyVolumes(shared)
	if len(dirs) == 0 {
		return nil
	}
	paths := seq.SortedKeys(dirs)
	named := strings.Join(paths, ", ")
	return p.untilTaken(ctx, named, true, func() error {
		found, err := p.r.deps.WrittenSource.Inherit(ctx, msg.WrittenRequest{AllocID: p.r.id, Task: p.task.Name, Paths: paths})
		if errtext.UnknownToAgent.In(err) { // the server is of the previous release
			return nil
		}
		if err != nil {
			return err
		}
		for _, path := range slices.Backward(paths) { // a volume leaves the one around it first
			l := seq.Find(slices.Values(found.Layers), func(l *apps.Layer) bool { return l.Offers(path) })
			if l == nil {
				p.sayMissing(path, found)
			} else if err := p.inherit(ctx, l, path, dirs[path]); err != nil {
				return err
			}
		}
		return nil
	})
}

func (p *startPlan) inherit(ctx context.Context, l *apps.Layer, path, dir string) error {
	if err := p.r.containerOf(p.task.Name).SyncVolumes(); err != nil {
		return err
	}
	wasVolume := slices.ContainsFunc(l.Folders, func(f apps.Folder) bool { return f.Volume && f.Path == path })
	if wasVolume && l.NodeID == p.assigned.alloc.NodeID && !durable.Exists(dir) {
		record := p.r.recordOf(p.task.Name)
		q := &msg.LayersRequest{Namespace: record.Namespace, NamespaceID: record.NamespaceID, Jobs: []string{l.JobID}, ID: l.ID, Path: path}
		return p.r.deps.Written.Move(q, dir)
	}
	if err := errors.Join(os.MkdirAll(dir, 0o755), durable.WriteFile(p.fillingMark(), nil, 0o600)); err != nil {
		return err
	}
	target, done := p.volumeTarget(path, dir, !wasVolume)
	defer done()
	err := p.fetch(ctx, l, target)
	hasNothingThere := !wasVolume && model.CodeOf(err) == model.CodeNotFound
	if err != nil && !hasNothingThere {
		return err
	}
	return os.Remove(p.fillingMark())
}
