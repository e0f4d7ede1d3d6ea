package msg

import (
	"slices"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// This file implements rpc.Lasting.

const (
	losesData   = "replacing instances whose data is in no volume, as -force does,"
	skipsBackup = "a release command without the backup before it"
)

// Lasting implements rpc.Lasting for all writes.
func (o *WriteOptions) Lasting() string {
	if o.NoBackup {
		return skipsBackup
	}
	return ""
}

// Lasting implements rpc.Lasting.
func (r *AppChangeRequest) Lasting() string {
	switch c := &r.Change; {
	case c.Force:
		return losesData
	case c.Replica != nil || c.Renew:
		return "changing how a database keeps its data"
	case c.Previews:
		return "a change of the variables for previews, which have no releases,"
	case c.RemoveCron != "" || c.AddCron != nil:
		return "a change of cron jobs, which are no part of a release,"
	case len(c.RemoveDomains) > 0 || c.DomainRules != nil:
		return "a change of who reaches the app, which no rollback takes back,"
	}
	return r.WriteOptions.Lasting()
}

// Lasting implements rpc.Lasting.
func (r *DatabaseRequest) Lasting() string {
	if r.Database.Force {
		return losesData
	}
	return r.WriteOptions.Lasting()
}

// Lasting implements rpc.Lasting.
func (r *BuildStartRequest) Lasting() string {
	if r.Build.Push {
		return "a push to a registry"
	}
	return ""
}

// Lasting implements rpc.Lasting. A rollback or the trash brings back what a release changes.
func (r *ObjectsWriteRequest) Lasting() string {
	foreign := func(job JobRegisterRequest) bool {
		ofThisApp := job.Job != nil && job.Job.Namespace == r.Release.Namespace && apps.NameOf(job.Job) == r.Release.App
		return !ofThisApp || verdict.IsDatabase(job.Job)
	}
	switch {
	case r.DryRun:
		return ""
	case len(r.Put)+len(r.Delete)+len(r.Pods)+len(r.Custom)+len(r.Later) > 0:
		return "a change of Kubernetes objects"
	case r.Release == nil && len(r.Jobs)+len(r.Purge)+len(r.Policies)+len(r.DeletePolicies)+len(r.Variables) > 0:
		return "a write that is no release of an app"
	case slices.ContainsFunc(r.Jobs, foreign):
		return "a write of a database's job, or of one that is no part of the release,"
	case len(r.Policies)+len(r.DeletePolicies) > 0:
		return "a change of network policies, which have no history,"
	case slices.ContainsFunc(r.Purge, func(p JobDeregisterRequest) bool { return p.Forever }),
		slices.ContainsFunc(r.Variables, func(v VariableRequest) bool { return v.Forever }):
		return "deleting for good"
	case r.Release != nil && r.Release.Deploy != nil && r.Release.Deploy.Force:
		return losesData
	}
	return r.WriteOptions.Lasting()
}

// Lasting implements rpc.Lasting. A variable has only a short history, unless a release keeps its value.
func (r *VariableRequest) Lasting() string {
	if r.CAS == nil || *r.CAS != 0 {
		return "overwriting a variable outside a release"
	}
	return ""
}
