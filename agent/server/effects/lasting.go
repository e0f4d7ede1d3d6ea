package effects

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
)

// Write is a rehearsed write of a token that may do only what can be undone.
type Write struct {
	Before, After *state.Snapshot
	// Namespace and App name the app whose release the write is, if any. That keeps its jobs, and the variables at Paths.
	Namespace, App string
	Paths          []string
	// Items decrypts a variable. It returns nil if it cannot.
	Items func(*model.SealedVariable) map[string]string
}

// Lasting describes something that the write removes or overwrites, and that neither a release nor the trash keeps. It may return "".
func (w *Write) Lasting() string {
	for _, table := range []state.Table{state.TableJobs, state.TableVariables, state.TableApps, state.TableNetworkPolicies, state.TableTrash} {
		for _, c := range state.Diff(w.Before, w.After, table) {
			if what := w.lasting(c); what != "" {
				return what
			}
		}
	}
	if opened := Openings(w.Before, w.After, Guarded(w.Before)...); len(opened) > 0 {
		return "admitting more people to " + opened[0].Address
	}
	return ""
}

func (w *Write) lasting(c state.Change) string {
	switch row := cmp.Or(c.Before, c.After).(type) {
	case *model.Job:
		return w.ofJob(row)
	case *model.SealedVariable:
		if c.Before != nil && !w.keepsVariable(row) {
			return "a change of the variable " + row.Path + ", which no release keeps,"
		}
	case *apps.Definition:
		if c.Before != nil {
			return w.ofRecord(row)
		}
	case *policy.Policy:
		if !row.Derived() && !w.isFork(row.Namespace) {
			return "a change of the network policy " + row.Name + ", which has no history,"
		}
	case *trash.Item:
		if c.After == nil && w.After.ItemNamed(row.Ref) == nil {
			return "pushing the " + row.Label() + " out of the full trash"
		}
	}
	return ""
}

func (w *Write) isFork(namespace string) bool { return repos.IsFork(w.After.Namespace(namespace)) }

func (w *Write) isTrashed(kind, namespace, name string) bool {
	for item := range w.After.Trash(namespace) {
		if item.Kind == kind && item.Name == name && item.Index > w.Before.Index() {
			return true
		}
	}
	return false
}

func (w *Write) ofJob(row *model.Job) string {
	was, now := w.Before.Job(row.Namespace, row.ID), w.After.Job(row.Namespace, row.ID)
	ofApp := func(job *model.Job) bool {
		return job == nil || job.Namespace == w.Namespace && apps.NameOf(job) == w.App
	}
	switch {
	case was != nil && now != nil && was.JobModifyIndex == now.JobModifyIndex, w.isFork(row.Namespace):
	case verdict.IsDatabase(row):
		if now == nil || !verdict.IsDatabase(now) {
			return "replacing the database " + row.ID
		}
	case !ofApp(was) || !ofApp(now):
		return "a change of the job " + row.ID + ", which is no part of the release,"
	case now == nil && !w.isTrashed(trash.Job, row.Namespace, row.ID):
		return "deleting the job " + row.ID + " for good"
	}
	return ""
}

func (w *Write) keepsVariable(was *model.SealedVariable) bool {
	isBookkeeping := strings.HasPrefix(was.Path, sets.Lists) || strings.HasPrefix(was.Path, sets.Projects)
	if isBookkeeping || w.isFork(was.Namespace) || was.Namespace == w.Namespace && slices.Contains(w.Paths, was.Path) {
		return true
	}
	now := w.After.Variable(was.Namespace, was.Path)
	if now == nil {
		return w.isTrashed(trash.Variable, was.Namespace, was.Path) && w.belongsToApp(was) || w.movesToJobs(was)
	}
	old, next := w.Items(was), w.Items(now)
	for key, value := range old {
		if kept, found := next[key]; !found || kept != value {
			return false
		}
	}
	return old != nil
}

// belongsToApp reports whether a variable is one of a job of the app, with which it may go to the trash.
func (w *Write) belongsToApp(v *model.SealedVariable) bool {
	return v.Namespace == w.Namespace && slices.ContainsFunc(w.Before.Target(w.Namespace, w.App).Jobs, func(job *model.Job) bool {
		return w.After.Job(job.Namespace, job.ID) == nil && strings.HasPrefix(v.Path, acl.OwnedVariables(job.ID))
	})
}

// movesToJobs reports whether a variable has held the secrets of an app without a release, and ends because its jobs get them.
func (w *Write) movesToJobs(v *model.SealedVariable) bool {
	waiting := apps.Units(w.Before.App(w.Namespace, w.App).WaitingJobs()...)
	return v.Namespace == w.Namespace &&
		slices.ContainsFunc(waiting, func(u apps.Unit) bool { return v.Path == u.SecretsPath(false) || v.Path == u.SecretsPath(true) })
}

// ofRecord looks for a changed or removed setting of an app's previews, or of an app that has no release yet. Those have no history.
func (w *Write) ofRecord(was *apps.Definition) string {
	now := cmp.Or(w.After.App(was.Namespace, was.Name), &apps.Definition{})
	pairs := [][2]*model.Job{{was.Previews, now.Previews}}
	isReleased := was.Namespace == w.Namespace && was.Name == w.App && now.Waiting == nil
	if !isReleased {
		pairs = append(pairs, [2]*model.Job{was.Waiting, now.Waiting})
	}
	for _, pair := range pairs {
		if s := apps.ChangedSetting(pair[0], pair[1]); s != nil {
			return "a change of the " + apps.Describe(s) + ", which no release of " + was.Name + " has,"
		}
	}
	return ""
}
