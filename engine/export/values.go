package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/render"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// values are the environment and the files that a task gets. They are also the render.Source of its templates.
type values struct {
	env   map[string]string
	files map[*model.Template]string

	// askedForOther is set once a template has read a variable that env lacks.
	askedForOther bool
	unit          apps.Unit
	variable      func(namespace, path string) (*model.Variable, error)
}

var errOnlyOnNode = errors.New("only a node knows this")

// Variable implements render.Source.
func (v *values) Variable(namespace, path string) (*model.Variable, error) {
	return v.variable(namespace, path)
}

// Variables implements render.Source.
func (*values) Variables(_, _ string) ([]*model.Variable, error) { return nil, errOnlyOnNode }

// Instances implements render.Source.
func (*values) Instances(string) ([]*model.ServiceRegistration, error) { return nil, errOnlyOnNode }

// File implements render.Source.
func (*values) File(string) (string, error) { return "", errOnlyOnNode }

// Env implements render.Source.
func (v *values) Env(name string) (string, bool) {
	if name == "NOMAD_MEMORY_LIMIT" {
		return strconv.Itoa(v.unit.Task.Resources.MemoryMB), true
	}
	value, found := v.env[name]
	v.askedForOther = v.askedForOther || !found
	return value, found
}

// taskMayRead reports whether a task's own rights cover a variable. Its job's author may have fewer rights than the caller.
func (p *project) taskMayRead(ctx context.Context, u apps.Unit, namespace, path string) (bool, error) {
	task := &acl.Workload{Namespace: u.Job.Namespace, JobID: u.Job.ID, Group: u.Group.Name, Task: u.Task.Name}
	params := map[string]string{"job_namespace": task.Namespace, "job": task.JobID, "group": task.Group, "task": task.Task}
	rights, err := p.client.ACL().Permissions(ctx, path, &api.Query{Namespace: namespace, Params: params})
	if err != nil {
		return false, err
	}
	return slices.Contains(rights.Variable, acl.Read), nil
}

// valuesOf renders a task's templates. A secret that the task may not read is left out, and one that only the caller may not read
// fails the export.
func (p *project) valuesOf(ctx context.Context, u apps.Unit) (*values, error) {
	var failure error
	var reason string // what the present template lacks
	v := &values{env: map[string]string{}, files: map[*model.Template]string{}, unit: u}
	v.variable = func(namespace, path string) (*model.Variable, error) {
		namespace = cmp.Or(namespace, u.Job.Namespace)
		allowed, err := p.taskMayRead(ctx, u, namespace, path)
		failure = cmp.Or(failure, err)
		if !allowed {
			reason = fmt.Sprintf("the variable %q of the namespace %q, but the task may not read that", path, namespace)
			return nil, errors.New(reason)
		}
		found, _, err := p.client.Variables().Get(ctx, path, &api.Query{Namespace: namespace})
		if model.CodeOf(err) == model.CodeNotFound {
			return nil, nil
		}
		failure = cmp.Or(failure, err)
		return found, err
	}
	for _, variable := range u.Variables() {
		if !variable.Secret {
			v.env[variable.Name] = variable.Value
		}
		if strings.Contains(variable.Value, "${") && variable.Value == u.Task.Env[variable.Name] {
			p.leave("what a node fills into the variable %s of %s", variable.Name, u.Name())
		}
	}
	for _, t := range u.Task.Templates {
		reason = "what only its node knows, or a variable that is gone"
		if !v.render(t) {
			p.leave("the template %s of %s, which needs %s", t.DestPath, u.Name(), reason)
		}
	}
	return v, failure
}

// render adds a template's output, and reports whether that is complete.
func (v *values) render(t *model.Template) bool {
	parsed, err := render.Parse(t.EmbeddedTmpl, t.LeftDelim, t.RightDelim)
	if err != nil || t.SourcePath != "" || t.Directory {
		return false
	}
	v.askedForOther = false
	out, err := parsed.Render(render.Input{Source: v, Now: time.Now(), ErrMissingKey: t.ErrMissingKey})
	if err != nil || len(out.Missing) > 0 {
		return false
	}
	env, err := render.EnvOf(t, out.Text)
	maps.Copy(v.env, env)
	if !t.Envvars {
		v.files[t] = out.Text
	}
	return err == nil && !v.askedForOther
}

var envName = lazy.Regexp(`^[\w.-]+$`)

// quoted puts a value in double quotes, as both an env file and a Dockerfile read them.
func quoted(value string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`).Replace(value) + `"`
}

// addEnv writes the env file of a service.
func (p *project) addEnv(service string, s fields, env map[string]string) error {
	file := "env/" + service + ".env"
	s["env_file"] = file
	return p.writeEnv(file, service, env)
}

func (p *project) writeEnv(file, service string, env map[string]string) error {
	var text strings.Builder
	for _, name := range seq.SortedKeys(env) {
		if envName().MatchString(name) {
			fmt.Fprintf(&text, "%s=%s\n", name, strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace(quoted(env[name])))
		} else {
			p.leave("the variable %q of %s, whose name an env file cannot have", name, service)
		}
	}
	return p.writeText(file, text.String())
}
