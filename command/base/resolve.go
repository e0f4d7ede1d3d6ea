package base

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

// maxListed bounds the candidates of an ambiguous prefix that are printed.
const maxListed = 20

// plausible reports whether text could be a prefix of a UUID.
func plausible(text string) bool {
	return text != "" && strings.Trim(text, "0123456789abcdefABCDEF-") == ""
}

func notFound(what, text string) error {
	if !plausible(text) && what != "job" && what != "node" {
		return model.Errorf(model.CodeNotFound, "no %s %q: an id consists of hexadecimal digits and dashes", what, text)
	}
	return model.Errorf(model.CodeNotFound, "no %s %q", what, text)
}

// Ambiguous returns the error for a prefix with several matches. rows describes the matches.
func Ambiguous(what, prefix string, rows [][]string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%q matches more than one %s:\n\n", Clean(prefix), what)
	WriteTable(&b, nil, rows[:min(len(rows), maxListed)])
	if len(rows) > maxListed {
		b.WriteString("... and more\n")
	}
	return ExitFor(ExitError, model.Errorf(model.CodeInvalid, "%s", strings.TrimRight(b.String(), "\n")))
}

// searched returns a list query for ids that begin with prefix: in all namespaces,
// unless one was named.
func (o *IO) searched(prefix string) *api.Query {
	return &api.Query{Prefix: strings.ToLower(prefix), PerPage: maxListed + 1, Namespace: cmp.Or(o.client.Namespace, model.AllNamespaces)}
}

// byPrefix returns the one object whose id begins with prefix. If there are several, row describes each in the error.
func byPrefix[T any](ctx context.Context, o *IO, what, prefix string, list func(context.Context, *api.Query) ([]*T, api.Meta, error),
	row func(*T) []string) (*T, error) {
	if !plausible(prefix) {
		return nil, notFound(what, prefix)
	}
	found, _, err := list(ctx, o.searched(prefix))
	if err != nil {
		return nil, err
	}
	return only(what, prefix, found, row)
}

// only returns the single match for name. If there is none or there are several, it returns an error.
func only[T any](what, name string, found []*T, row func(*T) []string) (*T, error) {
	switch len(found) {
	case 0:
		return nil, notFound(what, name)
	case 1:
		return found[0], nil
	}
	return nil, Ambiguous(what, name, Rows(found, row))
}

// Job finds a job by its id, by the name of a Compose service that only one job runs, or by a unique id prefix. The namespace
// "*" searches all namespaces.
func (o *IO) Job(ctx context.Context, id string) (*model.Job, error) {
	if o.client.Namespace != model.AllNamespaces {
		job, _, err := o.Client.Jobs().Get(ctx, id, nil)
		if err == nil {
			o.sayNamesakes(ctx, job)
		}
		if err == nil || model.CodeOf(err) != model.CodeNotFound {
			return job, err
		}
	}
	stubs, _, err := o.Client.Jobs().List(ctx, &api.Query{Prefix: id, PerPage: maxListed + 1})
	if err != nil {
		return nil, err
	}
	exact := slices.DeleteFunc(slices.Clone(stubs), func(s *model.JobListStub) bool { return s.ID != id })
	if len(exact) > 0 {
		stubs = exact
	} else if running := o.jobsOfService(ctx, id); len(running) > 0 {
		stubs = running
	}
	switch len(stubs) {
	case 0:
		return o.jobOfProcess(ctx, id)
	case 1:
		job, _, err := o.Client.Jobs().Get(ctx, stubs[0].ID, &api.Query{Namespace: stubs[0].Namespace})
		return job, err
	}
	standings, err := o.JobStandings(ctx, stubs)
	if err != nil {
		return nil, err
	}
	var rows [][]string
	for i, s := range stubs {
		rows = append(rows, []string{s.ID, s.Namespace, s.Type, standings[i].Word})
	}
	return nil, Ambiguous("job", id, rows)
}

// jobOfProcess finds the job for APP/PROCESS, unless that also runs other services.
func (o *IO) jobOfProcess(ctx context.Context, name string) (*model.Job, error) {
	if !strings.Contains(name, "/") {
		return nil, notFound("job", name)
	}
	app, _, err := o.Client.Apps().Get(ctx, name, nil)
	if err != nil {
		return nil, notFound("job", name)
	}
	for _, s := range app.Services {
		if s.Named && !slices.ContainsFunc(app.Services, func(other apps.Service) bool { return other.Named != (other.Job == s.Job) }) {
			job, _, err := o.Client.Jobs().Get(ctx, s.Job, nil)
			return job, err
		}
	}
	return nil, notFound("job", name)
}

// CheckNames returns an error if the job lacks one of the groups, or those groups lack one of the tasks.
func CheckNames(job *model.Job, groups, tasks []string) error {
	var haveGroups, haveTasks []string
	for _, g := range job.TaskGroups {
		haveGroups = append(haveGroups, g.Name)
		for _, t := range g.Tasks {
			if len(groups) == 0 || slices.Contains(groups, g.Name) {
				haveTasks = append(haveTasks, t.Name)
			}
		}
	}
	check := func(what string, names, have []string) error {
		for _, name := range names {
			if !slices.Contains(have, name) {
				return model.Errorf(model.CodeNotFound, "job %q has no %s %q; it has: %s", job.ID, what, name, Clean(strings.Join(have, ", ")))
			}
		}
		return nil
	}
	return cmp.Or(check("group", groups, haveGroups), check("task", tasks, haveTasks))
}

// Alloc finds an allocation by its id or a prefix of it.
func (o *IO) Alloc(ctx context.Context, id string) (*model.Allocation, error) {
	stub, err := byPrefix(ctx, o, "allocation", id, o.Client.Allocations().List, func(s *model.AllocListStub) []string {
		return []string{s.ID, s.JobID, s.TaskGroup, standing.OfAlloc(s).Word}
	})
	if err != nil {
		return nil, err
	}
	a, _, err := o.Client.Allocations().Get(ctx, stub.ID, nil)
	return a, err
}

// Node finds a node by name, or else by id or id prefix. Names come first, because one made of hexadecimal digits
// could also be a prefix of another node's id.
func (o *IO) Node(ctx context.Context, id string) (*model.Node, error) {
	found, _, err := o.Client.Nodes().List(ctx, &api.Query{Filter: "Name == " + strconv.Quote(id), PerPage: maxListed + 1})
	if err != nil {
		return nil, err
	}
	isDown := func(n *model.NodeListStub) bool { return n.Status == model.NodeStatusDown }
	if living := slices.DeleteFunc(slices.Clone(found), isDown); len(living) == 1 && len(found) > 1 {
		o.Say("Several nodes have the name %s: taking %s, the only one that is not down", Clean(id), ShortID(living[0].ID, false))
		found = living
	}
	if len(found) > 1 && o.OnHold(ctx) {
		newest := slices.MaxFunc(found, func(a, b *model.NodeListStub) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
		o.Say("Several nodes have the name %s: taking %s, which has joined the restored cluster last", Clean(id), ShortID(newest.ID, false))
		found = []*model.NodeListStub{newest}
	}
	if len(found) == 0 && plausible(id) {
		q := &api.Query{Prefix: strings.ToLower(id), PerPage: maxListed + 1}
		if found, _, err = o.Client.Nodes().List(ctx, q); err != nil {
			return nil, err
		}
	}
	stub, err := only("node", id, found, func(n *model.NodeListStub) []string { return []string{n.ID, n.Name, n.Status} })
	if err != nil {
		return nil, err
	}
	n, _, err := o.Client.Nodes().Get(ctx, stub.ID, nil)
	return n, err
}

// Eval finds an evaluation by its id or a prefix of it, and includes its related evaluations.
func (o *IO) Eval(ctx context.Context, id string) (*model.Evaluation, error) {
	e, err := byPrefix(ctx, o, "evaluation", id, o.Client.Evaluations().List, func(e *model.Evaluation) []string {
		return []string{e.ID, e.JobID, e.TriggeredBy, e.Status}
	})
	if err != nil {
		return nil, err
	}
	e, _, err = o.Client.Evaluations().Get(ctx, e.ID, &api.Query{Params: map[string]string{"related": "true"}})
	return e, err
}

// ScalingPolicy finds a scaling policy by its id or a prefix of it.
func (o *IO) ScalingPolicy(ctx context.Context, id string) (*model.ScalingPolicy, error) {
	stub, err := byPrefix(ctx, o, "scaling policy", id, o.Client.Scaling().Policies, func(p *model.ScalingPolicyStub) []string {
		return []string{p.ID, p.Target["Job"], p.Target["Group"]}
	})
	if err != nil {
		return nil, err
	}
	p, _, err := o.Client.Scaling().Policy(ctx, stub.ID, nil)
	return p, err
}

// Deployment finds a deployment by its id or a prefix of it.
func (o *IO) Deployment(ctx context.Context, id string) (*model.Deployment, error) {
	return byPrefix(ctx, o, "deployment", id, o.Client.Deployments().List, func(d *model.Deployment) []string {
		return []string{d.ID, d.JobID, fmt.Sprint(d.JobVersion), d.Status}
	})
}

// Name returns an object's name, prefixed with its namespace unless that is the command's. Names are unique only
// within a namespace.
func (o *IO) Name(namespace, name string) string {
	if namespace == "" || namespace == cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace) {
		return name
	}
	return namespace + "/" + name
}
