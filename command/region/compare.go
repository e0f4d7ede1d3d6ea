package region

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// aspects are what the regions of a job should have in common. Counts, placement and the URLs of databases are each region's own.
var aspects = []struct {
	name string
	of   func(apps.Unit) any
}{
	{"code", func(u apps.Unit) any { return []any{u.Task.Driver, u.Task.Config, u.Task.Artifacts} }},
	{"variables", func(u apps.Unit) any {
		return []any{u.Task.Env, seq.Map(u.Task.Templates, func(t *model.Template) string { return t.EmbeddedTmpl })}
	}},
	{"domains", func(u apps.Unit) any { return slices.Sorted(slices.Values(u.Hosts())) }},
}

// content returns one aspect of all of a job's tasks, as a text to compare.
func content(job *model.Job, of func(apps.Unit) any) string {
	byTask := map[string]any{}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			byTask[g.Name+"/"+t.Name] = of(apps.Unit{Job: job, Group: g, Task: t})
		}
	}
	text, _ := json.Marshal(byTask) // the job was read from JSON
	return string(text)
}

// readSecrets returns the values of the secrets that were set for a job, or nil if it cannot. Each region has its own key, so
// only somebody who may read them can compare them.
func readSecrets(ctx context.Context, client *api.Client, job *model.Job) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	values := map[string]string{}
	for _, u := range apps.Units(job) {
		if !slices.ContainsFunc(u.EnvSettings(), func(s *model.Setting) bool { return s.Secret && s.Database == "" }) {
			continue
		}
		v, _, err := client.Variables().Get(ctx, u.SecretsPath(false), &api.Query{Namespace: job.Namespace})
		if err != nil {
			return nil
		}
		for name, value := range v.Items {
			values[v.Path+" "+name] = value
		}
	}
	return values
}

// compareWith says how what a region runs stands to what another runs. Rollout numbers cannot tell: the two sides of a partition
// give the same number to different changes, and a setting has none.
func (c *Copy) compareWith(other *Copy) (text string, differs bool) {
	var names []string
	for _, aspect := range aspects {
		if content(c.Job, aspect.of) != content(other.Job, aspect.of) {
			names = append(names, aspect.name)
		}
	}
	known := c.secrets != nil && other.secrets != nil
	if known && !maps.Equal(c.secrets, other.secrets) {
		names = append(names, "secrets")
	}
	switch {
	case len(names) > 0:
		return "other " + strings.Join(names, ", ") + " than " + other.Region, true
	case !known:
		return "its secrets could not be compared", false
	}
	return "", false
}
