package gitwatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// maxDismissed bounds the record of a repository with many branches.
const maxDismissed = 1000

func (c *change) dropPreviews(drop func(position int, b *repos.Branch) bool) {
	for i := len(c.Previews) - 1; i >= 0; i-- {
		if drop(i, &c.Previews[i]) {
			c.stop(&c.Previews[i])
			c.Previews = slices.Delete(c.Previews, i, i+1)
		}
	}
}

func (c *change) dismiss(branch, commit string) {
	if c.Dismissed == nil {
		c.Dismissed = map[string]string{}
	}
	if len(c.Dismissed) < maxDismissed {
		c.Dismissed[branch] = commit
	}
}

// choosePreviews gives the free places to the branches that lack one.
func (c *change) choosePreviews(heads map[string]string) {
	// Of many branches that appear at once, most are old. Each gets its preview with its next commit.
	crowd := len(c.Previews)+c.LeftOut == 0 && len(heads)-1 > c.MaxPreviews
	c.dropPreviews(func(_ int, b *repos.Branch) bool { return heads[b.Name] == "" || b.Name == c.Main.Name })
	maps.DeleteFunc(c.Dismissed, func(name, commit string) bool { return heads[name] != commit || c.MaxPreviews == 0 })
	c.LeftOut = 0
	for _, name := range seq.SortedKeys(heads) {
		if c.MaxPreviews == 0 || c.Branch(name) != nil {
			continue
		}
		if crowd {
			c.dismiss(name, heads[name])
		}
		namespace := c.PreviewNamespace(name)
		listed := slices.ContainsFunc(c.Previews, func(b repos.Branch) bool { return b.Namespace == namespace })
		// A namespace that exists is somebody else's, or is still being deleted.
		if len(c.Previews) >= c.MaxPreviews || c.Dismissed[name] != "" || listed || c.snap.Namespace(namespace) != nil {
			c.LeftOut++
			continue
		}
		c.Previews = append(c.Previews, repos.Branch{Name: name, Namespace: namespace})
	}
}

// databasesOf returns the database and the cache of the app that its previews get too: those in the usual variables, or else
// those with the names that -db gives. Any others may be another app's.
func databasesOf(snap *state.Snapshot, s *repos.Source) []*model.Job {
	usual, named := map[string]*model.Job{}, map[string]*model.Job{} // by the usual variable
	for _, job := range jobsOf(snap, s) {
		for _, setting := range job.Settings {
			switch database := snap.Job(s.Namespace, setting.Database); {
			case database == nil || settings.UsualVariable(database) == "":
			case setting.Name == settings.UsualVariable(database) && (usual[setting.Name] == nil || job.ID == s.App):
				usual[setting.Name] = database
			case database.ID == s.App+"-db" || database.ID == s.App+"-cache":
				named[settings.UsualVariable(database)] = database
			}
		}
	}
	maps.Copy(named, usual)
	return seq.Map(seq.SortedKeys(named), func(variable string) *model.Job { return named[variable] })
}

func jobsOf(snap *state.Snapshot, s *repos.Source) []*model.Job {
	return snap.JobsOrWaiting(s.Namespace, s.App)
}

// databaseOption returns the -db with which a preview gets its own database in the same variables as the app.
func databaseOption(snap *state.Snapshot, s *repos.Source, database *model.Job) string {
	var parts, variable string
	usual := false
	for _, job := range jobsOf(snap, s) {
		for _, setting := range job.Settings {
			switch {
			case setting.Database != database.ID:
			case setting.Part != "":
				parts = ",parts"
			case setting.Name == settings.UsualVariable(database):
				usual = true
			default:
				variable = ",variable=" + setting.Name
			}
		}
	}
	if usual {
		variable = ""
	}
	return database.Meta[apps.MetaDatabase] + parts + variable
}

// previewNamespace returns the namespace of a branch. One that exists keeps its login, or its lack of one: people have its address.
func previewNamespace(snap *state.Snapshot, s *repos.Source, b *repos.Branch) *tenancy.Namespace {
	meta := map[string]string{repos.MetaPreview: s.Key()}
	now := snap.Namespace(b.Namespace)
	for key, wanted := range map[string]bool{repos.MetaLogin: !s.PublicPreviews, repos.MetaClosed: s.CopyData} {
		if wanted && (now == nil || now.Meta[key] != "") {
			meta[key] = "on"
		}
	}
	return repos.NamespaceBelow(snap.Namespace(s.Namespace), b.Namespace, "A preview of "+s.App+". It is deleted with its branch.", meta)
}

// copiedJobs returns the app's databases, and its own jobs, whose data a preview gets.
func (c *change) copiedJobs(b *repos.Branch) (databases, others []*model.Job) {
	if !c.CopyData {
		return nil, nil
	}
	isFork := previewNamespace(c.snap, c.Source, b).Meta[repos.MetaClosed] != "" // one from before previews were closed has only PostgreSQL's data
	databases = seq.Select(databasesOf(c.snap, c.Source), func(job *model.Job) bool {
		return apps.IsPostgres(job) || isFork && len(savedVolumes(c.snap, job)) > 0
	})
	if !isFork || b.Deployed != "" { // a volume that the app gets later is not copied
		return databases, nil
	}
	return databases, seq.Select(jobsOf(c.snap, c.Source), func(job *model.Job) bool { return !settings.StoresPassword(job) })
}

// preparePreview makes what is missing of a preview's namespace and databases.
func (h *Handlers) preparePreview(ctx context.Context, c *change, b *repos.Branch) error {
	if ns := c.snap.Namespace(b.Namespace); ns != nil && repos.OwnerOf(ns) != c.Key() {
		return conflict("the namespace %s exists, and is not this preview's: rename the branch", b.Namespace)
	}
	if err := checkPreviews(c.snap, c.Source); err != nil {
		return err
	}
	ns := previewNamespace(c.snap, c.Source, b)
	steps, err := fsm.Steps(proposal.ConfinedNamespace(c.snap, ns, nil))
	if err == nil {
		err = h.propose(ctx, &fsm.WriteObjects{Steps: steps})
	}
	if err != nil {
		return err
	}
	ctx = rpc.WithPrincipal(ctx, identity.Deployer(c.snap, c.Source, b.Namespace))
	databases, others := c.copiedJobs(b)
	for _, job := range databasesOf(c.snap, c.Source) {
		var restore func(from, to string) error
		if slices.Contains(databases, job) {
			restore = func(from, to string) error { return h.CopyVolume(ctx, job, from, b.Namespace, to) }
		}
		if err := h.CopyDatabase(ctx, job, b.Namespace, c.App, restore); err != nil {
			return err
		}
	}
	for _, job := range others {
		for _, name := range savedVolumes(c.snap, job) {
			if err := h.CopyVolume(ctx, job, name, b.Namespace, name); err != nil {
				return fmt.Errorf("-preview-data: %w", err)
			}
		}
	}
	return nil
}

// awaitBackups reports whether each volume that a new preview copies has a backup. A new volume has none until the night.
func (h *Handlers) awaitBackups(ctx context.Context, c *change, b *repos.Branch) (ready bool, err error) {
	if b.Deployed != "" {
		return true, nil
	}
	for _, job := range slices.Concat(c.copiedJobs(b)) {
		for _, name := range savedVolumes(c.snap, job) {
			v := seq.Find(slices.Values(c.snap.VolumesNamed(job.Namespace, name)), func(v *model.HostVolume) bool { return !c.snap.IsSpare(v) })
			if v == nil || len(c.snap.RestoreWindows(job.Namespace, job.ID)) > 0 { // a new primary has the backups of the former
				continue
			}
			if ready, err := h.EnsureBackup(ctx, v); !ready {
				b.Reason = "the volume " + name + " gets its first backup"
				return false, err
			}
		}
	}
	return true, nil
}

// lacksData reports whether an app that has been deployed has nothing that a preview could copy.
func lacksData(snap *state.Snapshot, s *repos.Source) bool {
	jobs := jobsOf(snap, s)
	return len(jobs) > 0 && len(s.Databases)+len(databasesOf(snap, s)) == 0 &&
		!slices.ContainsFunc(jobs, func(job *model.Job) bool { return len(apps.FirstVolumes(job)) > 0 })
}

// savedVolumes returns the volumes of a job's first instances that backups include.
func savedVolumes(snap *state.Snapshot, job *model.Job) []string {
	return seq.Select(apps.FirstVolumes(job), func(name string) bool {
		return slices.ContainsFunc(snap.VolumesNamed(job.Namespace, name), func(v *model.HostVolume) bool { return v.BackedUp() && v.Managed() })
	})
}

// protectPreviews closes the previews of the apps that ask for a password on all hosts.
func (h *Handlers) protectPreviews(ctx context.Context) (err error) {
	snap := h.Store.Snapshot()
	for s := range snap.Sources(state.Range{}) {
		// The leader acts with its own rights, because the token that connected the repository may be gone.
		author := &repos.Source{App: s.App, Managed: true}
		for _, b := range s.Previews {
			err = errors.Join(err, h.ProtectPreview(rpc.WithPrincipal(ctx, identity.Deployer(snap, author, b.Namespace)), b.Namespace, s.App))
		}
	}
	return err
}
