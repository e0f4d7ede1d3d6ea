package releases

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/verdict"
)

const withoutBackup = "To release without a backup, add -no-backup to the command, or " + apps.NoBackupTag + " to the first line of a commit's message"

// askForBackup has the release wait for a backup of what its commands may change: the app's databases, the commands' own
// volumes, and those of the jobs that they depend on. Of a first release, only the databases can have data.
func (o *order) askForBackup(p *pass) {
	if len(o.commands) == 0 {
		return
	}
	ids := seq.Select(apps.DatabasesOf(o.jobs...), func(id string) bool { return !o.first || !o.isEmpty(id) })
	if !o.first {
		ids = append(ids, seq.SortedKeys(o.rank)...)
	}
	p.Work.Volumes = map[string]string{}
	for _, id := range ids {
		for _, name := range VolumeNames(cmp.Or(o.After.Job(o.Namespace, id), &model.Job{})) {
			if o.Before.CSIVolume(o.Namespace, name) != nil {
				o.askForCSI(p, name)
			}
			for _, v := range o.Before.VolumesNamed(o.Namespace, name) {
				if v.State == model.VolumeReady && !o.Before.IsSpare(v) {
					o.askForVolume(p, v)
				}
			}
		}
	}
}

// askForVolume asks for a backup of a volume, or for a local copy if backups do not cover it.
func (o *order) askForVolume(p *pass, v *model.HostVolume) {
	covered := o.Before.BackupConfig().Covers(v)
	switch {
	case !covered && verdict.IsDisposable(o.Before.Namespace(o.Namespace)):
		return
	case v.Excluded():
		o.skipExcluded(p, v.Name)
		return
	case o.NoBackup:
		o.skipAsAsked(p, v.Name)
	case covered:
		p.Status = apps.BackingUp
		p.say("backing up volume %s", v.Name)
	default:
		p.Status = apps.BackingUp
		p.say("copying volume %s on its own machine, because it has no backups", v.Name)
	}
	p.Work.Volumes[v.ID] = cmp.Or(o.Before.BackupVolume(v.ID).Last(), &backup.Point{}).ID
}

// askForCSI notes a volume that Steppe cannot copy, unless a user has asked for no copy.
func (o *order) askForCSI(p *pass, name string) {
	source, _, _ := strings.Cut(name, "[") // without the number of an instance
	excludes := func(job *model.Job) bool {
		return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
			return slices.ContainsFunc(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return r.Source == source && r.Backup != nil && !*r.Backup })
		})
	}
	switch {
	case repos.IsFork(o.Before.Namespace(o.Namespace)):
	case seq.Any(o.After.JobsIn(o.Namespace), excludes):
		o.skipExcluded(p, name)
	case o.NoBackup:
		o.skipAsAsked(p, name)
	default:
		o.uncopied = name
	}
}

func (o *order) skipExcluded(p *pass, volume string) {
	o.unsaved = volume
	p.say("volume %s is not backed up first, because it is excluded from backups", volume)
}

func (o *order) skipAsAsked(p *pass, volume string) {
	p.NoBackup = true
	p.say("volume %s is not backed up first, as the release's author has asked", volume)
}

// isEmpty reports whether a database is still starting, and has taken over no earlier volume.
func (o *order) isEmpty(id string) bool {
	job := o.Before.Job(o.Namespace, id)
	if job == nil {
		return true
	}
	for _, name := range VolumeNames(job) {
		if slices.ContainsFunc(o.Before.VolumesNamed(o.Namespace, name), func(v *model.HostVolume) bool { return v.CreateIndex < job.CreateIndex }) {
			return false
		}
	}
	return o.isStarting(job)
}

// checkBackedUp refuses a release command on data that cannot be copied, and an agent's on data that is excluded from backups.
func (c *Change) checkBackedUp() error {
	if volume := cmp.Or(c.unsaved, c.uncopied); c.ByAgent && volume != "" {
		return rpc.Irreversible("a release command on the volume " + volume + ", which has no backups,")
	}
	if c.uncopied != "" {
		return model.Errorf(model.CodeConflict, "a release command may change the CSI or NFS volume %s, which Steppe cannot copy first. "+
			"Give the command only a read-only mount, or write backup = false in the volume's block. %s", c.uncopied, withoutBackup)
	}
	return nil
}

// backedUp reports whether the backups and local copies that package backups makes for the release have succeeded.
func (p *pass) backedUp(late bool) (bool, *failure) {
	for _, id := range seq.SortedKeys(p.Work.Volumes) {
		v := p.snap.Volume(id)
		if v == nil || v.Excluded() || p.snap.IsSpare(v) {
			continue
		}
		await := p.awaitLocalCopy
		if p.snap.BackupConfig().Covers(v) {
			await = p.awaitBackup
		}
		at, f := await(v, late)
		if at == "" {
			return false, f
		}
		p.say("to go back to this data: steppe volume restore -namespace %s -at %s %s", v.Namespace, at, v.Name)
	}
	return true, nil
}

// awaitBackup returns the ID that restores a volume's backup, once that is made.
func (p *pass) awaitBackup(v *model.HostVolume, late bool) (string, *failure) {
	c, saved := p.snap.BackupConfig(), cmp.Or(p.snap.BackupVolume(v.ID), &backup.Volume{})
	switch ended := c.Saving.Started >= p.CreateTime; {
	case ended && saved.Problem == "" && saved.Last() != nil && saved.Last().ID != p.Work.Volumes[v.ID]:
		return saved.Last().RunID, nil
	case ended || late:
		why := cmp.Or(c.Saving.Problem, saved.Problem, "it was not saved in time")
		return "", failed("", "the backup of volume %s failed, so nothing was changed: %.600s; see steppe backup status. %s", v.Name, why, withoutBackup)
	}
	return "", nil
}

// awaitLocalCopy is like awaitBackup, for a volume that backups do not cover.
func (p *pass) awaitLocalCopy(v *model.HostVolume, late bool) (string, *failure) {
	local, why := p.snap.BackupVolume(v.ID).LocalOf(v), "it was not made in time"
	switch ended, tooOld := local.TriedSince(p.CreateTime, p.now), fsm.RequireNewest(p.snap); {
	case ended && local.Problem == "" && len(local.Points) > 0:
		return local.Points[0].ID, nil
	case ended:
		why = cmp.Or(local.Problem, "its node has lost it")
	case tooOld != nil:
		why = tooOld.Error()
	case !late:
		return "", nil
	}
	remedy := "steppe backup init ADDRESS"
	if c := p.snap.BackupConfig(); c != nil && c.Settings.Disabled {
		remedy = "steppe backup enable"
	} else if c != nil {
		remedy = "steppe backup include " + hint.InNamespace(v.Namespace, v.Name)
	}
	return "", failed("", "the copy of volume %s on node %s failed, so nothing was changed: %.400s. Fix that, or back it up elsewhere with %s. %s",
		v.Name, v.NodeName, why, remedy, withoutBackup)
}
