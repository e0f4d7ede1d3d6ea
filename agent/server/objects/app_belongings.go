package objects

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
)

// removal is the plan of an app's deletion.
type removal struct {
	apps.RemovalPlan
	snap           *state.Snapshot
	namespace, app string
	keepData       bool
	// going are the jobs that are deleted, and others those that stay. Both include the settings that wait for a first release.
	going, others []*model.Job
	variables     []string
	data          appData
}

// appData is what follows an app into the trash once it has stopped.
type appData struct{ Databases, VolumeIDs []string }

func (p *removal) goes(kind, name, note string) {
	seq.AddOnce(&p.Goes, apps.Belonging{Kind: kind, Name: name, Note: note})
}

func (p *removal) stays(kind, name, why string) {
	seq.AddOnce(&p.Stays, apps.Belonging{Kind: kind, Name: name, Note: why})
}

// planRemoval finds what goes with an app. It takes only the app's exact name, and not that of a service.
func planRemoval(snap *state.Snapshot, who *acl.Principal, r *msg.AppDeleteRequest) (*removal, error) {
	p := &removal{snap: snap, namespace: r.RequestNamespace(), app: r.Name, keepData: r.Removal.KeepData}
	for _, job := range append(slices.Collect(snap.JobsIn(p.namespace)), snap.WaitingJobs(p.namespace)...) {
		if apps.NameOf(job) == p.app {
			p.going = append(p.going, job)
		} else {
			p.others = append(p.others, job)
		}
	}
	if err := p.check(who); err != nil {
		return nil, err
	}
	p.listJobs()
	p.chooseVariables(who)
	p.chooseDatabases()
	p.chooseVolumes()
	if s := snap.Source(p.namespace, p.app); s != nil {
		p.goes("repository", s.Repository, "only its connection")
		for _, b := range s.Previews {
			p.goes("preview", b.Name, "its data is erased for good")
		}
	}
	for _, f := range snap.Forks(p.namespace, p.app) {
		p.stays("fork", f.Name, "until it expires, or steppe fork delete")
	}
	p.Expect = slices.Concat([]string{p.app}, p.Expect, p.data.Databases, p.data.VolumeIDs)
	return p, nil
}

func (p *removal) check(who *acl.Principal) error {
	repository := p.snap.Source(p.namespace, p.app)
	switch {
	case p.namespace == model.AllNamespaces:
		return model.Errorf(model.CodeInvalid, `an app needs one namespace, not "*"`)
	case len(p.going) == 0 && repository == nil && p.snap.App(p.namespace, p.app) == nil:
		return model.Errorf(model.CodeNotFound, "no app is named %.100q: see steppe app list", p.app)
	case repos.IsFork(p.snap.Namespace(p.namespace)):
		return model.Errorf(model.CodeInvalid, "this is a fork: use steppe fork delete")
	case repos.OwnerOf(p.snap.Namespace(p.namespace)) != "":
		return model.Errorf(model.CodeInvalid, "this is a preview, which its branch would make anew: use steppe preview delete")
	}
	for _, job := range p.going {
		if verdict.IsDatabase(job) {
			return model.Errorf(model.CodeInvalid, "%s is a database: use steppe db delete %s", job.ID, hint.InNamespace(p.namespace, job.ID))
		}
		if o := p.snap.ObjectOfJob(p.namespace, job.ID); o != nil {
			return model.Errorf(model.CodeInvalid, "%s has the Kubernetes %s %q, whose other objects would be left behind: "+
				"use kubectl delete, helm uninstall or steppe apply -prune", p.app, o.Key.Kind, o.Key.Name)
		}
	}
	for _, r := range p.snap.Releases(p.namespace, p.app) {
		if r.Work != nil && len(r.Work.Stages) > 0 { // an undo would find the data half migrated
			return model.Errorf(model.CodeConflict, "v%d of %q is still %s: wait for it, or end it with steppe rollback %s",
				r.Number, p.app, r.Status, hint.InNamespace(p.namespace, p.app))
		}
	}
	return checkWholeApp(who, repository)
}

// checkWholeApp refuses a caller who may not delete or bring back an app with its repository, which may be nil.
func checkWholeApp(who *acl.Principal, repository *repos.Source) error {
	switch {
	case who.App != "":
		return rpc.Denied(who, "a user's token, and not that of a deploy")
	case repository != nil && repository.MaxPreviews > 0 && !who.Management:
		return rpc.Denied(who, "a management token, because the app has previews")
	}
	return nil
}

func (p *removal) listJobs() {
	own := p.snap.Target(p.namespace, p.app)
	for _, job := range own.Jobs {
		p.goes("process", job.ID, "")
		p.Expect = append(p.Expect, job.ID)
		for _, region := range job.Multiregion.Names() {
			if region != job.Region {
				p.stays("region", region, "delete the app there with -region "+region)
			}
		}
	}
	for _, job := range own.Crons {
		note := ""
		if seq.Any(p.snap.JobsByParent(p.namespace, job.ID), func(run *model.Job) bool { return run.Status != model.JobStatusDead }) {
			note = "its present run is cut off"
		}
		p.goes("cron job", strings.TrimPrefix(job.ID, apps.CronID(job.ActsFor.Job, "")), note)
	}
	for _, job := range own.Jobs {
		for route := range p.snap.RoutesOfJob(p.namespace, job.ID) {
			if route.Host != "" {
				p.goes("domain", route.Host, "")
			}
		}
	}
	p.goes("settings", p.app, "with its variables, secrets and releases")
}

// chooseVariables takes those that hold the secrets and files of a Compose project. A job takes its settings' secrets along by itself.
func (p *removal) chooseVariables(who *acl.Principal) {
	for v := range p.snap.Variables(state.Range{Namespace: p.namespace}) {
		reads := func(job *model.Job) bool { return apps.Reads(job, v.Path) }
		owns := func(job *model.Job) bool { return strings.HasPrefix(v.Path, acl.OwnedVariables(job.ID)) }
		converted := func(job *model.Job) bool {
			project, isCompose := strings.CutSuffix(append(job.SearchDomains(), "")[0], sets.ProjectDomain)
			return isCompose && (v.Path == acl.JobVariables+"/"+job.ID || strings.HasPrefix(path.Dir(v.Path), "compose/"+project+"/"))
		}
		if !slices.ContainsFunc(p.going, reads) || slices.ContainsFunc(p.going, owns) {
			continue
		}
		shared := p.usedBy(reads)
		if shared == "" && slices.ContainsFunc(p.going, converted) && who.MayVariable(p.namespace, v.Path, acl.Destroy) {
			p.variables = append(p.variables, v.Path)
		} else if who.MayVariable(p.namespace, v.Path, acl.List) {
			p.stays("variable", v.Path, shared)
		}
	}
}

// usedBy says which other apps have a job for which uses is true, or returns "".
func (p *removal) usedBy(uses func(*model.Job) bool) string {
	names := slices.Compact(slices.Sorted(slices.Values(seq.Map(seq.Select(p.others, uses), apps.NameOf))))
	if len(names) == 0 {
		return ""
	}
	return "also used by " + strings.Join(seq.Abridge(names, 5), ", ")
}

func passwordOf(database string) string { return acl.JobVariables + "/" + database }

func (p *removal) chooseDatabases() {
	for _, name := range apps.DatabasesOf(p.going...) {
		shared := p.usedBy(func(job *model.Job) bool {
			return apps.NameOf(job) != name && (slices.Contains(apps.DatabasesOf(job), name) || apps.Reads(job, passwordOf(name)))
		})
		switch job := p.snap.Job(p.namespace, name); {
		case job == nil || !verdict.IsDatabase(job):
		case shared != "" || p.keepData:
			p.stays("database", name, shared)
		default:
			p.goes("database", name, "")
			p.data.Databases = append(p.data.Databases, name)
			belongs := func(job *model.Job) bool { return apps.NameOf(job) == name }
			p.going = append(p.going, seq.Select(p.others, belongs)...)
			p.others = slices.DeleteFunc(p.others, belongs)
		}
	}
}

// requestsFor returns the requests with which some jobs mount a volume, also for an instance that they no longer have.
func requestsFor(volume string, jobs ...*model.Job) (found []*model.VolumeRequest) {
	for _, job := range jobs {
		for _, g := range job.TaskGroups {
			found = append(found, seq.Select(g.VolumeRequests(), func(r *model.VolumeRequest) bool {
				return !r.PerAlloc && r.Source == volume || r.PerAlloc && strings.HasPrefix(volume, r.Source+"[")
			})...)
		}
	}
	return found
}

// chooseVolumes includes those that only earlier releases mount, because a later app of the name would get their data.
func (p *removal) chooseVolumes() {
	jobs := slices.Clone(p.going)
	for _, r := range p.snap.Releases(p.namespace, p.app) {
		jobs = append(jobs, seq.Map(r.Jobs, func(v trash.JobVersion) *model.Job { return v.Job })...)
	}
	backedUp := false
	for v := range p.snap.Volumes(state.Range{Namespace: p.namespace}) {
		requests := requestsFor(v.Name, jobs...)
		if len(requests) == 0 {
			continue
		}
		switch shared := p.usedBy(func(job *model.Job) bool { return len(requestsFor(v.Name, job)) > 0 }); {
		case shared != "" || p.keepData:
			p.stays("volume", v.Name, shared)
		case !v.Managed() || !slices.ContainsFunc(requests, func(r *model.VolumeRequest) bool { return r.Create }):
			p.stays("volume", v.Name, "it was not made for the app")
		default:
			p.goes("volume", v.Name, "on node "+v.NodeName)
			p.data.VolumeIDs = append(p.data.VolumeIDs, v.ID)
			backedUp = backedUp || p.snap.BackupVolume(v.ID).Last() != nil
		}
	}
	for v := range p.snap.CSIVolumes(state.Range{Namespace: p.namespace}) {
		if len(requestsFor(v.ID, jobs...)) > 0 {
			p.stays("volume", v.ID, "the trash cannot keep a CSI or NFS volume")
		}
	}
	if backedUp {
		p.stays("backups", p.app, "until they expire")
	}
}

// purges returns the deletions of the jobs. In this order, runs and cron jobs come before the job that would take them along.
func (p *removal) purges() (all []msg.JobDeregisterRequest) {
	purge := func(id string, forever bool) {
		all = append(all, msg.JobDeregisterRequest{WriteOptions: msg.WriteOptions{Namespace: p.namespace}, JobID: id, Purge: true, Forever: forever})
	}
	for _, job := range slices.Backward(p.going) {
		if p.snap.Job(p.namespace, job.ID) == job {
			purge(job.ID, false)
		}
	}
	for _, b := range cmp.Or(p.snap.Source(p.namespace, p.app), &repos.Source{}).Branches() {
		if p.snap.Job(p.namespace, b.Job) != nil {
			purge(b.Job, true)
		}
	}
	return all
}
