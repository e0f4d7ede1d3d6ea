package forks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/verdict"
)

// plan is the data of an operation.
type plan struct {
	Fork repos.Fork
	// Old is the code of the fork's moment. New is set for a rehearsal.
	Old, New *code
	// Databases names the app's databases. Volumes are theirs and those of its jobs, as far as backups have them.
	Databases []string
	Volumes   []volume
	// Notes say where the fork differs from its app.
	Notes []string
	// Asked is set once the fresh backups have been asked for.
	Asked bool
	// Migrating is set once a leader has begun the migration, so that another knows that it has missed a part.
	Migrating bool
	// AcceptLoss lets a rehearsal pass although it drops data.
	AcceptLoss bool `json:",omitempty"`
	// Answers has the statuses of the old code's pages before the migration, by their description.
	Answers map[string]int
}

// volume is one that the fork gets a copy of.
type volume struct {
	Name string
	// Job is the first that mounts it.
	Job string
	// FreshID is the ID of the original, if that has to be backed up first.
	FreshID string
}

// code stores its jobs in the encoding of the state, because their JSON leaves parts out.
type code struct{ settings.Code }

type storedCode struct {
	settings.Code
	Jobs [][]byte
}

// MarshalJSON implements json.Marshaler.
func (c *code) MarshalJSON() ([]byte, error) {
	stored := storedCode{Code: c.Code}
	for _, job := range c.Jobs {
		data, err := job.MarshalMsg(nil)
		if err != nil {
			return nil, err
		}
		stored.Jobs = append(stored.Jobs, data)
	}
	return json.Marshal(stored)
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *code) UnmarshalJSON(text []byte) error {
	var stored storedCode
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	c.Code = stored.Code
	for _, data := range stored.Jobs {
		job := new(model.Job)
		if _, err := job.UnmarshalMsg(data); err != nil {
			return err
		}
		c.Jobs = append(c.Jobs, job)
	}
	return nil
}

func timeText(at int64) string { return time.Unix(0, at).UTC().Format("2006-01-02 15:04:05 UTC") }

// plan decides what a fork gets, and checks that the caller may read it. next is the code that a rehearsal tries, or nil.
func (h *Handlers) plan(ctx context.Context, snap *state.Snapshot, namespace, app string, r *repos.ForkRequest, next *settings.Code) (*plan, error) {
	who, now := rpc.PrincipalOf(ctx), h.Now()
	if err := msg.JobGet.Needs.Check(who, namespace); err != nil {
		return nil, err
	}
	switch {
	case who.App != "" && who.App != app:
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this repository may fork only the app %q", who.App)
	case who.UndoableOnly() && len(r.Allow) > 0:
		return nil, rpc.Irreversible("what a fork sends to others")
	case r.At > now.UnixNano():
		return nil, model.Errorf(model.CodeInvalid, "%s is in the future", timeText(r.At))
	}
	p := &plan{Fork: repos.Fork{
		Parent: namespace, App: app, Name: r.Name, At: cmp.Or(r.At, now.UnixNano()), ForkAccess: r.ForkAccess, Author: who.Label(), Accessor: who.ID,
		CreateTime: now.UnixNano(), ExpireTime: now.Add(cmp.Or(r.TTL, repos.DefaultForkTTL)).UnixNano(),
	}}
	if err := p.chooseCode(snap, r.At); err != nil {
		return nil, err
	}
	if err := h.Settings.CheckSecrets(ctx, &p.Fork, &p.Old.Code); err != nil {
		return nil, err
	}
	jobs := p.Old.Jobs
	if next != nil {
		p.New, jobs = &code{*next}, slices.Concat(jobs, next.Jobs)
		all := p.Fork // the new code need not have each secret that is named, but must bring no others
		all.Secrets = slices.Repeat([]string{"*"}, min(1, len(all.Secrets)))
		if err := h.Settings.CheckSecrets(ctx, &all, next); err != nil {
			return nil, err
		}
	}
	p.Databases = apps.DatabasesOf(jobs...)
	databases, err := p.databases(snap)
	if err != nil {
		return nil, err
	}
	for _, job := range slices.Concat(databases, jobs) {
		if err := h.chooseData(ctx, snap, p, job, r.At == 0); err != nil {
			return nil, err
		}
	}
	return p, h.Settings.CheckPasswords(ctx, &p.Fork, &p.Old.Code, seq.Map(p.Volumes, func(v volume) string { return v.Job }))
}

// chooseCode finds the release of a moment, or for 0 the live one.
func (p *plan) chooseCode(snap *state.Snapshot, at int64) error {
	f := &p.Fork
	history := releases.HistoryOf(snap, f.Parent, f.App)
	then, look := history.Live(), "steppe releases "+hint.InNamespace(f.Parent, f.App)
	if at != 0 {
		then = history.At(at)
	}
	if then == nil && at == 0 {
		return conflict("%s has no live release: see %s", f.App, look)
	}
	if then == nil {
		return conflict("the history of %s has no release that was live at %s: see %s", f.App, timeText(f.At), look)
	}
	if active := history.Active(); at == 0 && active != nil && active.Status != apps.BackingUp {
		p.note("v%d is still %s, so the data may be ahead of the code of v%d.", active.Number, active.Status, then.Number)
	}
	f.Release, p.Old = then.Number, &code{settings.Code{Digests: map[string]string{}, Added: map[string][]string{}}}
	if then != history.Present {
		p.Old.Release = then.Number
	}
	for _, part := range then.Parts {
		job := cmp.Or(then.Job(part.Job), snap.JobVersion(f.Parent, part.Job, part.Version))
		if now := snap.Job(f.Parent, part.Job); then == history.Present && now != nil { // it may have got a password since
			job = now
		} else if job != nil && now != nil {
			job = p.Old.Seal(apps.WithPresentHosts(job, now), now)
		}
		switch {
		case job == nil:
			return conflict("the job %s of v%d is no longer stored: choose a later time, and see %s", part.Job, then.Number, look)
		case verdict.IsDatabase(job):
			return model.Errorf(model.CodeInvalid, "%s is a database: fork its app, or use steppe db restore -at", f.App)
		case snap.ObjectOfJob(f.Parent, job.ID) != nil:
			return model.Errorf(model.CodeInvalid, "%s comes from Kubernetes objects, which a fork does not copy: apply them in another namespace", f.App)
		}
		if err := releases.CheckImages(snap, then, job.ID); err != nil {
			return err
		}
		p.Old.Jobs = append(p.Old.Jobs, job)
		maps.Copy(p.Old.Digests, then.Digests(job.ID))
	}
	return nil
}

func (p *plan) note(format string, args ...any) {
	seq.AddOnce(&p.Notes, fmt.Sprintf(format, args...))
}

// databases returns the jobs of the app's databases.
func (p *plan) databases(snap *state.Snapshot) (jobs []*model.Job, err error) {
	for _, name := range p.Databases {
		job := snap.Job(p.Fork.Parent, name)
		if job == nil || !verdict.IsDatabase(job) {
			return nil, conflict("its database %s is deleted: first run steppe undo %s", name, hint.InNamespace(p.Fork.Parent, "job "+name))
		}
		jobs = append(jobs, job)
	}
	return jobs, nil
}

var (
	mayCopy  = msg.BackupRestore.Needs
	mayMount = rpc.Can(acl.HostVolume, acl.MountReadOnly, acl.MountReadWrite)
)

// chooseData adds the volumes of a job to the plan. With now, those that have no log are backed up for the fork.
func (h *Handlers) chooseData(ctx context.Context, snap *state.Snapshot, p *plan, job *model.Job, now bool) error {
	who, f := rpc.PrincipalOf(ctx), &p.Fork
	for _, name := range apps.FirstVolumes(job) {
		if slices.ContainsFunc(p.Volumes, func(v volume) bool { return v.Name == name }) {
			continue
		}
		if err := mayCopy.Check(who, f.Parent); err != nil {
			return err
		}
		if err := mayMount.Check(who, name); err != nil {
			return err
		}
		live := slices.DeleteFunc(slices.Clone(snap.VolumesNamed(f.Parent, name)), snap.IsSpare)
		switch {
		case len(live) == 0 && now:
			continue // it is yet to be made
		case len(live) > 0 && !live[0].BackedUp():
			p.note("The volume %s is not included in backups, so it starts empty.", name)
			continue
		case snap.BackupConfig() == nil:
			return conflict("a fork gets its data from backups, and the cluster has none: see steppe backup init -help")
		}
		v := volume{Name: name, Job: job.ID}
		if now && (!apps.IsPostgres(job) || h.Backups.CheckTime(ctx, job, f.At) != nil) {
			v.FreshID = live[0].ID
		} else if err := h.checkMoment(ctx, p, job, name); err != nil {
			return err
		}
		p.Volumes = append(p.Volumes, v)
	}
	return nil
}

// checkMoment refuses a volume whose backups do not reach the fork's moment.
func (h *Handlers) checkMoment(ctx context.Context, p *plan, job *model.Job, name string) error {
	f := &p.Fork
	if apps.IsPostgres(job) {
		if err := h.Backups.CheckTime(ctx, job, f.At); err != nil {
			return err
		}
	}
	data, err := h.Backups.CheckCopy(ctx, backups.Copy{Namespace: f.Parent, Volume: name, At: f.At, As: name})
	switch {
	case err != nil:
		return err
	case data.At != f.At && apps.IsPostgres(job):
		return conflict("no backup of %s has a log up to %s: see steppe db list", job.ID, timeText(f.At))
	case data.At != f.At:
		f.Oldest = min(cmp.Or(f.Oldest, data.At), data.At)
		p.note("The volume %s has no log, so it has its backup of %s.", name, timeText(data.At))
	}
	return nil
}
