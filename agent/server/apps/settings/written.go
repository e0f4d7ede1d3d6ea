package settings

import (
	"context"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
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
			return conflict("the volume would not get what instance %.8s has written to %s, because node %s does not answer "+
				"or runs it in another runtime. To do without those files, give -force", a.ID, dir, a.NodeName)
		}
	}
	if len(found.Silent) > 0 {
		return conflict("the volume would not get what instances may have left on %s, which does not answer. Wait for that node, or give -force, "+
			"and repeat this command when it is back", found.Silent[0])
	}
	runsCommand := d.intent.Commands[job.ID] != "" || d.deploys && apps.ReleaseCommand(u.Job) != ""
	if runsCommand && hasFiles(found, dir) {
		return conflict("the release command would find the volume at %s empty, because the files of %s move in only when its instances end: "+
			"first run steppe set %s -volume %s", dir, u.Name(), hint.InNamespace(d.namespace, d.app.App), hint.Word(dir))
	}
	return nil
}

// hasFiles reports whether a layer has files that a volume would take.
func hasFiles(found *apps.Written, mountPoint string) bool {
	name, _ := footprint.KeptPath(mountPoint)
	return slices.ContainsFunc(found.Layers, func(l *apps.Layer) bool { return l.Offers(name) })
}

func mountsFile(units []apps.Unit, name string) bool {
	return slices.ContainsFunc(units, func(u apps.Unit) bool { return u.Setting(apps.KindVolume, footprint.KeptFiles+name) != nil })
}

// mountPointFor returns where the volume for a path belongs. That is the path itself, unless the instances have a database file there.
func (d *draft) mountPointFor(ctx context.Context, units []apps.Unit, name string) string {
	if mountsFile(units, name) {
		return footprint.KeptFiles + name
	}
	job := d.snap.Job(d.namespace, units[0].Job.ID)
	if d.Written == nil || job == nil || units[0].VolumeAt(name) != nil {
		return name
	}
	for _, l := range d.Written.List(ctx, d.snap, job).Layers {
		if i := slices.IndexFunc(l.Data, func(data apps.Data) bool { return data.Path == name }); i >= 0 {
			return l.Data[i].MountPoint()
		}
	}
	return name
}

// takeLateFiles replaces the instances of a service that has a volume already, if the trash has files for that. Only a new instance
// moves them in.
func (d *draft) takeLateFiles(ctx context.Context, u apps.Unit, dir string) {
	job := d.snap.Job(d.namespace, u.Job.ID)
	if d.deploys || d.Written == nil || job == nil {
		return
	}
	found := d.Written.List(ctx, d.snap, job)
	found.Layers = seq.Select(found.Layers, func(l *apps.Layer) bool { return l.ID != "" })
	if hasFiles(found, dir) {
		apps.SetRevision(u.Job, strconv.FormatUint(d.snap.Index(), 10))
		d.because("files moved into %s", dir)
	}
}
