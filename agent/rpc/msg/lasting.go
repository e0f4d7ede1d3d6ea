package msg

import (
	"slices"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// This file implements rpc.Lasting, for options whose effects come later or outside of the state. Package effects judges the rest.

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
		ofThisApp := job.Job != nil && r.Release != nil && job.Job.Namespace == r.Release.Namespace && apps.NameOf(job.Job) == r.Release.App
		return !ofThisApp || verdict.IsDatabase(job.Job)
	}
	switch {
	case r.DryRun:
		return ""
	case len(r.Put)+len(r.Delete)+len(r.Pods)+len(r.Custom)+len(r.Later) > 0:
		return "a change of Kubernetes objects"
	case slices.ContainsFunc(r.Jobs, foreign):
		return "a write of a database's job, or of one that is no part of the release,"
	case r.Release != nil && r.Release.Deploy != nil && r.Release.Deploy.Force:
		return losesData
	case slices.ContainsFunc(r.Jobs, func(job JobRegisterRequest) bool { return job.Force }):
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
