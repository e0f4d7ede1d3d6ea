package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// envPath is the variable that has the secrets of a container's job.
func envPath(job string) string { return acl.OwnedVariables(job) + "env" }

// fitCluster finds out what the cluster and the caller's token allow for the container's job under a name.
func (c *Container) fitCluster(ctx context.Context, o *Session, name string) error {
	if ns, _, err := o.Client.Namespaces().Get(ctx, namespaceOf(o), nil); err == nil && ns.SchedulerConfiguration != nil {
		c.priority = ns.SchedulerConfiguration.MaxPriority
	}
	if c.Release != "" && c.Once {
		return model.Errorf(model.CodeInvalid, "-release needs a container that keeps running")
	}
	if c.nameTaken = !c.Once && serviceOfOther(ctx, o, name); c.nameTaken {
		o.warn("the name %s leads to a service of another job: choose another -name to reach this container by its name", name)
	}
	_, secrets, err := c.readEnv()
	if err != nil || len(secrets) == 0 {
		return err
	}
	if err = c.tryVariable(ctx, o, name); err == nil {
		c.hides = true
		return nil
	}
	if code := model.CodeOf(err); len(c.Secrets) > 0 || code != model.CodeDenied && code != model.CodeInvalid {
		return fmt.Errorf("the secrets cannot be stored: %w", err)
	}
	o.warn("whoever may read the job can read %s, which cannot be stored encrypted: %v", strings.Join(seq.SortedKeys(secrets), ", "), err)
	return nil
}

// tryVariable returns why the variable for a job's secrets cannot be written, or nil.
func (c *Container) tryVariable(ctx context.Context, o *Session, name string) error {
	if strings.Contains(name, "/") {
		return model.Errorf(model.CodeInvalid, "that needs a name without a slash")
	}
	trial := variableWrite(namespaceOf(o), envPath(name), map[string]string{"trial": ""}, nil)
	trial.DryRun = true
	_, err := o.Client.Objects().Commit(ctx, trial)
	return err
}

// serviceOfOther reports whether another job has registered a service of this name, whose connections the two would share.
func serviceOfOther(ctx context.Context, o *Session, name string) bool {
	instances, _, _ := o.Client.Services().Get(ctx, strings.ToLower(name), nil) // a token that may not read services finds none
	return slices.ContainsFunc(instances, func(s *model.ServiceRegistration) bool { return s.JobID != name })
}

// writeEnv writes a task's environment, and a template for the values that are kept in a variable.
func (c *Container) writeEnv(task *hclwrite.Body, name string) error {
	plain, secrets, err := c.readEnv()
	if err != nil {
		return err
	}
	if !c.hides {
		maps.Copy(plain, secrets)
	}
	if len(plain) > 0 {
		task.AppendNewline()
		values := map[string]cty.Value{}
		for key, value := range plain {
			values[key] = cty.StringVal(literal(value))
		}
		task.SetAttributeValue("env", cty.ObjectVal(values)) // a name with a dot cannot be an attribute
	}
	if c.hides {
		lines := seq.Map(seq.SortedKeys(secrets), func(key string) string { return fmt.Sprintf("%s={{ index . %[1]q | toJSON }}\n", key) })
		task.AppendNewline()
		b := task.AppendNewBlock("template", nil).Body()
		b.SetAttributeValue("destination", cty.StringVal("secrets/env"))
		b.SetAttributeValue("env", cty.True)
		b.SetAttributeValue("data", cty.StringVal(fmt.Sprintf("{{ with nomadVar %q }}\n%s{{ end }}\n", envPath(name), strings.Join(lines, ""))))
	}
	return nil
}

// variables returns the variable with the container's secrets, if it has one.
func (c *Container) variables(job *model.Job) []*model.Variable {
	if !c.hides {
		return nil
	}
	return []*model.Variable{{Namespace: job.Namespace, Path: envPath(job.ID), Items: c.secrets}}
}

// Register registers the container's job with its secrets, as a release unless it runs once. Both results are nil if
// the request's modify index is outdated.
func (c *Container) Register(ctx context.Context, o *Session, job *model.Job, req *api.Register) (*api.Registered, *apps.Release, error) {
	if c.Once && !c.hides {
		out, err := o.Client.Jobs().Register(ctx, job, req)
		return out, nil, err
	}
	w := &api.ObjectsWrite{Jobs: []api.ObjectJob{{Job: job, Register: *req}}}
	for _, v := range c.variables(job) {
		have, _, err := o.Client.Variables().Get(ctx, v.Path, &api.Query{Namespace: v.Namespace})
		if err != nil || !maps.Equal(have.Items, v.Items) {
			w.Variables = variableWrite(v.Namespace, v.Path, v.Items, nil).Variables
		}
		if err == nil || notFound(err) {
			w.Jobs[0].KeepSettings = apps.KeepUnchanged(job, []*model.Variable{cmp.Or(have, &model.Variable{})}, []*model.Variable{v})
		}
	}
	if !c.Once {
		w.Release = &apps.Intent{
			Namespace: job.Namespace, App: job.ID, Reason: c.Reason, Guarded: true, Supersede: true, Commands: map[string]string{job.ID: c.Release},
		}
	}
	out, err := o.Client.Objects().Commit(ctx, w)
	if err != nil || out.Stale {
		return nil, nil, err
	}
	o.warn("%s", strings.Join(out.Warnings, "\n"))
	return out.Jobs[0], out.Release, nil
}

// Removed names what a job has, and loses when next replaces it. Settings stay, so they are not named.
func Removed(ctx context.Context, o *Session, have, next *model.Job) []string {
	kept := partsOf(next)
	if app, _, err := o.Client.Apps().Get(ctx, have.ID, &api.Query{Namespace: have.Namespace}); err == nil {
		for _, s := range seq.Select(app.Services, func(s apps.Service) bool { return s.Job == have.ID }) {
			kept = append(kept, settingsOf(s)...)
		}
	}
	removed := seq.Select(partsOf(have), func(part string) bool { return !slices.Contains(kept, part) })
	if have.Meta[setMeta] != "" {
		removed = append(removed, fmt.Sprintf("the job %s from the app %s, whose files have made it", have.ID, apps.NameOf(have)))
	}
	return removed
}

const (
	partHost     = "the host name "
	partVariable = "the variable "
	partRelease  = "the release command"
)

func settingsOf(s apps.Service) (parts []string) {
	for _, d := range seq.Select(s.Domains, func(d apps.Domain) bool { return d.Source != apps.FromFile }) {
		parts = append(parts, partHost+d.Host)
	}
	for _, v := range seq.Select(s.Variables, func(v apps.Variable) bool { return v.Source != apps.FromFile }) {
		parts = append(parts, partVariable+v.Name)
	}
	if slices.Contains(s.Set, "release") {
		parts = append(parts, partRelease)
	}
	return parts
}

// partsOf names a job's host names, fixed ports, mounts and variables.
func partsOf(job *model.Job) (parts []string) {
	for _, e := range routing.Blocks(job) {
		parts = append(parts, partHost+cmp.Or(e.Host, autoDomain))
	}
	if apps.ReleaseCommand(job) != "" {
		parts = append(parts, partRelease)
	}
	for _, g := range job.TaskGroups {
		for _, n := range g.Networks {
			for _, p := range n.ReservedPorts {
				parts = append(parts, "the port "+strconv.Itoa(p.Value))
			}
		}
		for _, t := range g.Tasks {
			parts = append(parts, partsOfTask(t)...)
		}
	}
	slices.Sort(parts)
	return slices.Compact(parts)
}

var templateKey = lazy.Regexp(`(?m)^([\w.-]+)=`)

func partsOfTask(t *model.Task) (parts []string) {
	mounts, _ := t.Config["volumes"].([]any)
	for _, mount := range mounts {
		if source, _, _ := strings.Cut(fmt.Sprint(mount), ":"); !model.IsVolumeName(source) { // the servers guard named volumes
			parts = append(parts, fmt.Sprint("the volume ", mount))
		}
	}
	for key := range t.Env {
		parts = append(parts, partVariable+key)
	}
	for _, template := range seq.Select(t.Templates, func(t *model.Template) bool { return t.Envvars }) {
		for _, match := range templateKey().FindAllStringSubmatch(template.EmbeddedTmpl, -1) {
			parts = append(parts, partVariable+match[1])
		}
	}
	return parts
}
