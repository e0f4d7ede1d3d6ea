package settings

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
)

// The leader keeps what a service gives to each of its users in one variable of that user. Its tasks read it with a template, so a
// new port or password restarts them once, and one after the other.

// UsesTask keeps those variables.
func (h *Handlers) UsesTask() loop.Task {
	var done *state.Snapshot
	run := func(ctx context.Context) error {
		snap := h.Store.Snapshot()
		var errs []error
		for _, job := range affectedUsers(done, snap) {
			errs = append(errs, h.provide(rpc.AsLeader(ctx, "steppe"), job.Namespace, job.ID))
		}
		err := errors.Join(errs...)
		if err == nil {
			done = snap
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableJobs, state.TableVariables}, Failure: "cannot give a job the variables of a service"}
}

func usesServices(job *model.Job) bool {
	return job.ParentID == "" && slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return len(g.Uses) > 0 })
}

// affectedUsers returns the jobs whose variables may be out of date since an earlier state, which may be nil.
func affectedUsers(before, after *state.Snapshot) []*model.Job {
	if before == nil {
		return slices.Collect(seq.Filter(after.JobsWith(state.User, ""), usesServices))
	}
	var changed []*model.Job
	for _, c := range state.Diff(before, after, state.TableJobs) {
		if was, now := state.Rows[model.Job](&c); now != nil && (was == nil || was.JobModifyIndex != now.JobModifyIndex) {
			changed = append(changed, now)
		}
	}
	for _, c := range state.Diff(before, after, state.TableVariables) {
		was, now := state.Rows[model.SealedVariable](&c)
		v := cmp.Or(now, was)
		id, _, _ := strings.Cut(strings.TrimPrefix(v.Path, acl.JobVariables+"/"), "/")
		if owner := after.Job(v.Namespace, id); owner != nil {
			changed = append(changed, owner)
		}
	}
	found := map[*model.Job]bool{}
	for _, job := range changed {
		found[job] = true
		for _, l := range seq.Select(links.To(after, job), func(l links.Inbound) bool { return l.Source == links.Uses }) {
			found[l.From.Job] = true
		}
	}
	return slices.Collect(seq.Filter(maps.Keys(found), usesServices))
}

// provide brings the variables of one job up to date. A release command writes those of its service, which is registered after it.
func (h *Handlers) provide(ctx context.Context, namespace, id string) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, "", func(d *draft) error {
		job, seen := cmp.Or(d.snap.Job(namespace, id), &model.Job{}), map[string]bool{}
		for _, g := range job.TaskGroups {
			for _, use := range links.ServiceUses(job, g) {
				path := apps.UsesPath(cmp.Or(job.Principal(), job.ID), use)
				if seen[path] || d.snap.DatabaseOf(namespace, use) != nil {
					continue
				}
				seen[path] = true
				if err := d.provideUse(ctx, path, use, links.OfUse(job, g, use)); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return err
}

func (d *draft) provideUse(ctx context.Context, path string, use *model.Use, l links.Link) error {
	now, err := d.variable(ctx, path)
	providers := l.Providers(d.snap)
	if err != nil || len(providers) == 0 && len(now.Items) > 0 { // a provider that goes restarts nothing
		return err
	}
	host := l.Service + "." + l.Namespace + ".svc"
	given := map[string]string{"HOST": host}
	if len(providers) > 0 {
		p := providers[max(0, slices.IndexFunc(providers, links.End.IsWanted))]
		if port := virtualPort(p, l.Service); port != "" {
			given["PORT"], given["ADDR"] = port, net.JoinHostPort(host, port)
		}
		if err := d.addOffered(ctx, p, l.Service, given); err != nil {
			return err
		}
	}
	items := map[string]string{}
	for name, value := range given {
		items[use.Prefix()+name] = value
	}
	if !maps.Equal(items, now.Items) {
		d.store(now, items)
	}
	return nil
}

// virtualPort returns the first port at a service's address, or "" if it declares none.
func virtualPort(p links.End, service string) string {
	for _, s := range p.Job.ServicesNamed(p.Group, service) {
		if s.PortLabel != "" {
			fixed, _ := strconv.Atoi(apps.ListensAt(p.Group, s.PortLabel)) // 0 for a dynamic one
			return strconv.Itoa(cmp.Or(s.VirtualPort, fixed, model.DefaultVirtualPort))
		}
	}
	return ""
}

// addOffered adds the values that a provider offers.
func (d *draft) addOffered(ctx context.Context, p links.End, service string, given map[string]string) error {
	for _, name := range cmp.Or(p.Group.Offer(service), &model.Offer{}).Variables {
		value, has, err := d.offered(ctx, p, name)
		if err != nil {
			return err
		}
		if has {
			given[name] = value
		}
	}
	return nil
}

// offered returns a value that a provider can offer, which is only what its own tasks get: a variable of theirs, or an item of its
// job's variable.
func (d *draft) offered(ctx context.Context, p links.End, name string) (value string, has bool, err error) {
	u, path := apps.Unit{Job: p.Job, Group: p.Group, Task: apps.MainTask(p.Group)}, acl.JobVariables+"/"+p.Job.ID
	if s := u.Setting(apps.KindEnv, name); s != nil && s.Secret {
		path = u.SecretsPath(s.Database != "")
	} else if _, isPlain := u.Task.Env[name]; isPlain {
		return u.Variable(name).Value, true, nil
	}
	sealed := d.snap.Variable(p.Job.Namespace, path)
	if sealed == nil {
		return "", false, nil
	}
	v, err := d.Secrets.Open(ctx, sealed)
	if err != nil {
		return "", false, err
	}
	value, has = v.Items[name]
	return value, has, nil
}
