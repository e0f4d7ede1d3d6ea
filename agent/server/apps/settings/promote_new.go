package settings

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// This file gives the target of a promotion the jobs that it lacks. They are written like those of a deploy, so Derive adds the
// app's own settings to them.

// begin makes the first release of an app. Only source code and a single container can be copied: what files say may be meant
// for the other app alone.
func (p *promotion) begin(ctx context.Context, name, reason string) error {
	if err := apps.CheckName(name); err != nil {
		return err
	}
	fromCode := !slices.ContainsFunc(apps.Units(p.jobs...), func(u apps.Unit) bool { return u.Process() == "" })
	single := len(p.jobs) == 1 && len(p.main.Job.TaskGroups) == 1 && len(p.main.Group.Tasks) == 1 && setOf(p.main.Job) == ""
	if name != p.from.App || !fromCode && !single || p.main.Job.Multiregion != nil || p.snap.Job(p.namespace, name) != nil {
		ref, err := p.imageOf(ctx, p.main)
		if err != nil {
			return err
		}
		return conflict("%s/%s has had no release, and %s is not copied, because it has another name, or comes from files. "+
			"Make the first release with steppe deploy or steppe run, which can use the image %s", p.namespace, name, p.source(), ref)
	}
	p.role, p.app = "", &apps.Target{App: name}
	p.intent = apps.Intent{Namespace: p.namespace, App: name, Reason: reason, Guarded: true, Commands: map[string]string{}}
	p.write.Release = &p.intent
	for _, u := range p.code {
		if err := p.addCopy(ctx, u); err != nil {
			return err
		}
	}
	if !fromCode {
		p.note("%s has none of the variables, templates and domains of %s. To add some: steppe env set %[3]s NAME=VALUE, steppe domain add %[3]s HOST",
			name, p.source(), hint.InNamespace(p.namespace, name))
	}
	return nil
}

// addCopy adds the job of one of the other app's services to the write, without what was set or written for that app.
func (p *promotion) addCopy(ctx context.Context, from apps.Unit) error {
	job := from.Job.Copy()
	for _, s := range slices.Clone(job.Settings) {
		if u, found := apps.UnitOf(job, s.Group, s.Task); found {
			u.Unset(s)
		}
	}
	u, _ := apps.UnitOf(job, from.Group.Name, from.Task.Name)
	ref, err := p.imageOf(ctx, from)
	if err != nil {
		return err
	}
	u.Task.Config["image"], u.Group.Count, u.Group.Scaling, job.Settings = ref, min(u.Group.Count, 1), nil, nil
	delete(u.Task.Config, "auth")
	if u.Process() == "" {
		if option := ownOption(u); option != "" {
			return conflict("%s has %s, which may be meant only for it: make the first release of %s/%s with steppe run, which can use the image %s",
				p.source(), option, p.namespace, p.app.App, ref)
		}
		u.Task.Env, u.Task.Templates = nil, nil
	}
	for _, s := range u.Group.EachService {
		s.Routes = p.routesOfCopy(u, s.Routes)
	}
	if setOf(job) != "" {
		job.Meta[model.MetaSet] = strings.TrimPrefix(p.namespace+"/"+p.app.App, model.DefaultNamespace+"/")
	}
	apps.SetRevision(job, "")
	job.Namespace, job.Stop, job.Stable, job.Version = p.namespace, false, false, 0
	job.CreateIndex, job.ModifyIndex, job.JobModifyIndex = 0, 0, 0
	apps.Finish(job)
	p.snap.Namespace(p.namespace).DropRights(job)
	if r := p.snap.Namespace(p.namespace).SchedulerConfiguration; r != nil && r.MaxPriority > 0 {
		job.Priority = min(job.Priority, r.MaxPriority)
	}
	job.NodePool = "" // the namespace chooses
	p.write.Plan, p.intent.Commands[job.ID] = true, apps.ReleaseCommand(job)
	p.write.Jobs = append(p.write.Jobs, msg.JobRegisterRequest{WriteOptions: msg.WriteOptions{Namespace: p.namespace}, Job: job, EnforceIndex: true})
	return nil
}

// ownOption names something that a container was given beside its image, and that could lead a copy to the original's data, or
// returns "".
func ownOption(u apps.Unit) string {
	for _, key := range seq.SortedKeys(u.Task.Config) {
		if !slices.Contains([]string{"image", "ports", "init", "force_pull", "memory_hard_limit"}, key) {
			return "the option " + key
		}
	}
	for _, name := range seq.SortedKeys(u.Group.Volumes) {
		if v := u.Group.Volumes[name]; !v.Create || v.NFS != "" {
			return "the volume " + v.Source
		}
	}
	switch {
	case len(fsm.StaticPorts(u.Job))+len(maps.Collect(state.NodePortsOf(u.Job))) > 0:
		return "a fixed port"
	case len(u.Task.Artifacts) > 0:
		return "an artifact"
	case apps.ReleaseCommand(u.Job) != "":
		return "a release command"
	}
	return ""
}

// routesOfCopy gives a web process the host name that a deploy would.
func (p *promotion) routesOfCopy(u apps.Unit, routes []*model.Route) []*model.Route {
	if u.Process() == "" || len(routes) == 0 {
		return nil
	}
	route := &model.Route{}
	if p.snap.IngressSettings().Domain == "" {
		if rules := p.snap.Namespace(p.namespace).Capabilities; rules != nil && len(rules.RouteHosts) > 0 {
			return nil
		}
		route.Hosts = []string{routing.GeneratedHost("localhost", p.namespace, p.app.App)}
	}
	return []*model.Route{route}
}
