package settings

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// checkWritten refuses a new volume that would not get the files which the running instances have written to its path.
func (d *draft) checkWritten(ctx context.Context, u apps.Unit, dir string) error {
	job := d.snap.Job(d.namespace, u.Job.ID)
	if d.force || d.Written == nil || job == nil || u.VolumeAt(dir) != nil {
		return nil
	}
	found := d.Written.List(ctx, d.snap, job)
	for a := range d.snap.AllocsByJob(d.namespace, job.ID) {
		_, started := verdict.StartedAt(a)
		isListed := slices.ContainsFunc(found.Layers, func(l *apps.Layer) bool { return l.AllocID == a.ID && l.Task == u.Task.Name })
		if started && !a.Terminal() && a.TaskGroup == u.Group.Name && !isListed {
			return conflict("the volume would not get what instance %.8s has written to %s, because node %s does not answer, has an older agent, "+
				"or runs it in another runtime. To do without those files, give -force", a.ID, dir, a.NodeName)
		}
	}
	overlaps := func(f apps.Folder) bool { return subpath.Within(f.Path, dir) || subpath.Within(dir, f.Path) }
	hasFiles := func(l *apps.Layer) bool { return l.Erased == "" && slices.ContainsFunc(l.Waiting(), overlaps) }
	runsCommand := d.intent.Commands[job.ID] != "" || d.deploys && apps.ReleaseCommand(u.Job) != ""
	if runsCommand && slices.ContainsFunc(found.Layers, hasFiles) {
		return conflict("the release command would find the volume at %s empty, because the files of %s move in only when its instances end: "+
			"first run steppe set %s -volume %s", dir, u.Name(), hint.InNamespace(d.namespace, d.app.App), hint.Word(dir))
	}
	return nil
}
