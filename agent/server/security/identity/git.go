package identity

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/verdict"
)

// Deploying returns the branch whose commit an allocation deploys, or nil. A user can write any job, but not at the index of that one.
func Deploying(snap *state.Snapshot, a *model.Allocation) (*repos.Source, *repos.Branch) {
	if a.TaskGroup != repos.Task {
		return nil, nil
	}
	for s := range snap.Sources(state.Range{Namespace: a.Namespace}) {
		for _, b := range s.Branches() {
			if b.Job == a.JobID && b.JobIndex == a.Job.JobModifyIndex {
				return s, b
			}
		}
	}
	return nil, nil
}

var forDeploys = []acl.Capability{
	acl.ListJobs, acl.ParseJob, acl.ReadJob, acl.ReadServices, acl.SubmitJob, acl.ReadLogs, acl.HostVolumeRead, acl.HostVolumeCreate,
	acl.CSIListVolume, acl.CSIReadVolume, acl.CSIWriteVolume, acl.CSIMountVolume,
}

// authorOf returns the rights that whoever has connected a source has now.
func authorOf(snap *state.Snapshot, s *repos.Source) *acl.Principal {
	author := &acl.Principal{Management: s.Managed && s.Accessor == "" || s.Accessor == acl.RootID}
	if t := snap.ACLToken(s.Accessor); t != nil {
		author.Management, author.Rules = t.Type == acl.TokenManagement, RulesOf(snap, t)
	}
	return author
}

// Watcher returns the rights with which a watch applies files: those that it was given, as far as its author still has them. It
// stands for that author's token, so that the repositories which it connects end with that too.
func Watcher(snap *state.Snapshot, s *repos.Source) *acl.Principal {
	author, isOpen := authorOf(snap, s), snap.ACLSettings() == nil
	who := &acl.Principal{Kind: acl.KindToken, ID: s.Accessor, Name: s.Actor()}
	if s.Managed && s.Accessor == "" {
		who.ID = acl.RootID
	}
	if s.IsOfCluster() {
		who.Management = author.Management || isOpen
		if isOpen { // so that what it connects is no administrator's later
			who.Kind = acl.KindAnonymous
		}
		return who
	}
	who.Rules = slices.DeleteFunc(acl.Within(s.Namespace).Limits[0], func(r acl.Rule) bool { return r.Resource == acl.Quota })
	for _, resource := range []acl.Resource{acl.Node, acl.Plugin} { // as for a deploy
		who.Rules = append(who.Rules, acl.Rule{Resource: resource, Capabilities: []acl.Capability{acl.List, acl.Read}})
	}
	if !author.Management && !isOpen {
		who.Limits = []acl.Rules{s.Files.Rights, author.Rules}
	}
	return who
}

// Deployer returns the rights with which a source is deployed into a namespace: those that a deploy needs, as far as the
// source's author has them now.
func Deployer(snap *state.Snapshot, s *repos.Source, namespace string) *acl.Principal {
	author := authorOf(snap, s)
	who := &acl.Principal{Kind: acl.KindWorkload, Name: s.Actor(), App: s.App, Workload: &acl.Workload{Namespace: namespace}}
	grant := func(resource acl.Resource, name, path string, list ...acl.Capability) {
		who.Rules = append(who.Rules, acl.Rule{Resource: resource, Name: name, Path: path, Capabilities: list})
	}
	grant(acl.Namespace, "*", "", acl.Deny)
	if !author.May(acl.Namespace, namespace, acl.SubmitJob) {
		return who
	}
	grant(acl.Namespace, namespace, "", seq.Select(forDeploys, func(c acl.Capability) bool { return author.May(acl.Namespace, namespace, c) })...)
	who.Rules = append(who.Rules, seq.Select(author.Rules, func(r acl.Rule) bool { return r.Resource == acl.Variables || r.Resource == acl.HostVolume })...)
	for _, resource := range []acl.Resource{acl.Node, acl.Plugin} { // files are converted for the cluster's network and storage
		grant(resource, "", "", seq.Select([]acl.Capability{acl.List, acl.Read}, func(c acl.Capability) bool { return author.May(resource, "", c) })...)
	}
	if author.Management {
		grant(acl.Variables, namespace, "*", acl.List, acl.Read, acl.Write, acl.Destroy)
		grant(acl.HostVolume, "*", "", acl.MountReadOnly, acl.MountReadWrite)
	}
	return who
}

// CheckAuthor fails if a source can no longer be deployed, for lack of rights.
func CheckAuthor(snap *state.Snapshot, s *repos.Source) error {
	who := Deployer(snap, s, s.Namespace)
	if s.Files != nil {
		who = Watcher(snap, s)
	}
	if snap.ACLSettings() == nil || who.May(acl.Namespace, s.Namespace, acl.SubmitJob) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the token that connected it is gone, or may no longer submit jobs: run %s", s.Command())
}

// CheckApp refuses a principal that is limited to an app, if any job of another app in the namespace uses what it would write.
func CheckApp(snap *state.Snapshot, who *acl.Principal, namespace, what string, uses func(*model.Job) bool) error {
	if who.App == "" {
		return nil
	}
	for job := range seq.Filter(snap.JobsIn(namespace), uses) {
		if !InApp(snap, who.App, job) {
			return model.Errorf(model.CodeDenied, "Permission denied: %s belongs to the app %q, and this repository may change only %q",
				what, apps.NameOf(job), who.App)
		}
	}
	return nil
}

// InApp reports whether a job is an app's own, or a database that is attached to it or has the name that -db would give.
func InApp(snap *state.Snapshot, app string, job *model.Job) bool {
	if !verdict.IsDatabase(job) || apps.NameOf(job) != job.ID {
		return apps.NameOf(job) == app
	}
	own := snap.JobsOrWaiting(job.Namespace, app)
	return slices.Contains(append(apps.DatabasesOf(own...), app+"-db", app+"-cache"), job.ID)
}
