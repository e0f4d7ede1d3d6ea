// Package export writes an app as a Compose project that needs nothing of its cluster.
//
// Contract and invariants:
//
//   - Built images and data are build contexts, so that docker compose up and steppe deploy need no step before them.
//   - It has only those variables that both the caller and their task may read.
//   - Data is loaded only into an empty volume.
//   - What the project cannot express is named in its README and in the result. A route is never exported without its guard.
//   - The directory appears only when it is complete, and only its owner may enter it.
package export

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/cnb"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// Options say what is exported, and where to.
type Options struct {
	App, Dir string
	// Dump writes the content of a database, and Archive the files of a host volume as tar. Without them, the project has no data.
	Dump    func(ctx context.Context, name string, w io.Writer) (lacks []string, err error)
	Archive func(ctx context.Context, name string, w io.Writer) error
	// Say reports progress.
	Say func(format string, args ...any)
}

// fields is a mapping of a Compose file.
type fields = map[string]any

// project is an export in progress.
type project struct {
	Options
	client *api.Client
	app    *apps.App
	// root keeps the names that the cluster has sent from leading out of the directory.
	root     *os.Root
	units    []apps.Unit
	services map[string]fields
	volumes  map[string]fields
	// contexts has the directory of each image that was asked for, or "" if a registry has it.
	contexts map[string]string
	// imageEnv and serviceEnv have the variables of each saved image, by its name and by the services that run it.
	imageEnv, serviceEnv map[string][]string
	// origins has the cluster's name for each of the volumes.
	origins map[string]string
	// env has the variables of each job's main task.
	env     map[string]map[string]string
	leftOut []string
	// live is the live release, or nil.
	live *apps.Release
}

// Write exports an app, and returns what the project lacks of it.
func Write(ctx context.Context, client *api.Client, o Options) (leftOut []string, err error) {
	p := &project{Options: o, client: client, services: map[string]fields{}, volumes: map[string]fields{}}
	p.imageEnv, p.serviceEnv = map[string][]string{}, map[string][]string{}
	p.contexts, p.origins, p.env = map[string]string{}, map[string]string{}, map[string]map[string]string{}
	dir := filepath.Clean(o.Dir)
	if _, err := os.Lstat(dir); err == nil {
		return nil, model.Errorf(model.CodeInvalid, "%s exists: name a new directory", dir)
	}
	if err := p.read(ctx); err != nil {
		return nil, err
	}
	draft, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".partial-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(draft) // a no-op after the rename
	if p.root, err = os.OpenRoot(draft); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.write(ctx), p.root.Close()); err != nil {
		return nil, fmt.Errorf("%s was not written: %w", dir, err)
	}
	return p.leftOut, os.Rename(draft, dir)
}

// read finds the app's containers.
func (p *project) read(ctx context.Context) (err error) {
	if p.app, _, err = p.client.Apps().Get(ctx, p.App, nil); err != nil {
		return err
	}
	if p.app.Locked != "" {
		return model.Errorf(model.CodeInvalid, "%s is not exported, because %s", p.app.Name, p.app.Locked)
	}
	history, _, err := p.client.Apps().Releases(ctx, p.app.Name, nil)
	if len(history) > 0 && history[0].Status.Active() {
		return model.Errorf(model.CodeConflict, "v%d of %q is still %s, so its code may not fit its data: wait for it",
			history[0].Number, p.app.Name, history[0].Status)
	} else if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	p.live = seq.Find(slices.Values(history), func(r *apps.Release) bool { return r.Status == apps.Live })
	for _, id := range slices.Compact(seq.Map(p.app.Services, func(s apps.Service) string { return s.Job })) {
		if id == "" {
			return model.Errorf(model.CodeConflict, "%s has had no release, so there is nothing to export: see steppe deploy -help", p.app.Name)
		}
		job, _, err := p.client.Jobs().Get(ctx, id, nil)
		if err != nil {
			return err
		}
		if verdict.IsDatabase(job) {
			return model.Errorf(model.CodeInvalid, "%s is a database: use steppe db dump, or export its app", id)
		}
		p.addUnits(job)
	}
	if len(p.units) == 0 {
		return model.Errorf(model.CodeInvalid, "%s has no container that Compose could run: steppe job inspect prints its jobs", p.app.Name)
	}
	return nil
}

func (p *project) addUnits(job *model.Job) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			u := apps.Unit{Job: job, Group: g, Task: t}
			if u.Image() == "" || job.IsTemplate() || !slices.Contains(apps.Units(job), u) {
				p.leave("the task %s of %s, which is a helper, has a schedule or is no container", t.Name, job.ID)
			} else {
				p.units = append(p.units, u)
			}
		}
	}
}

func (p *project) write(ctx context.Context) error {
	for _, d := range p.app.Databases { // first, so that no row refers to a file that the volumes lack
		if err := p.addDatabase(ctx, d.Name); err != nil {
			return fmt.Errorf("database %s: %w", d.Name, err)
		}
	}
	for _, u := range p.units {
		if err := p.addService(ctx, u); err != nil {
			return fmt.Errorf("%s: %w", u.Name(), err)
		}
	}
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	// By the time, a deploy tells this export from the app itself and from other exports of it.
	top := fields{"name": plainName(p.app.Name), "services": p.services, "volumes": p.volumes, "x-exported-at": time.Now().UTC().Format(time.RFC1123)}
	if err := encoder.Encode(top); err != nil {
		return err
	}
	if err := p.writeText("compose.yaml", strings.ReplaceAll(text.String(), "$", "$$")); err != nil {
		return err
	}
	if err := p.writeText(".gitignore", "# This directory holds secrets.\n*\n"); err != nil {
		return err
	}
	recipe, err := p.sourceRecipe()
	if err != nil {
		return err
	}
	return p.writeText("README.md", p.readme()+recipe)
}

func (p *project) leave(format string, args ...any) {
	seq.AddOnce(&p.leftOut, fmt.Sprintf(format, args...))
}

// add gives the project a service.
func (p *project) add(name string, s fields) error {
	if p.services[name] != nil {
		return model.Errorf(model.CodeInvalid, "two of its parts would be the service %s: rename one", name)
	}
	p.services[name] = s
	return nil
}

var notInName = lazy.Regexp(`[^a-z0-9_]+`)

// plainName returns a name that suits a project, a service, a volume and a directory.
func plainName(text string) string {
	return cmp.Or(strings.Trim(notInName().ReplaceAllString(strings.ToLower(text), "-"), "-_"), "app")
}

// writeFile makes a file that only its owner may read.
func (p *project) writeFile(name string, fill func(io.Writer) error) error {
	if err := p.root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := p.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

func (p *project) writeText(name, text string) error {
	return p.writeFile(name, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}

const readme = `# %s

This Compose project was exported from Steppe. It holds the app's secrets and data, so keep it and its images private.

    docker compose up -d
    docker compose ps       # shows the ports on 127.0.0.1, for a proxy of your own

On another Steppe cluster, run steppe deploy here. That also serves the app's domains.

| directory | has |
|---|---|
| env, files | the variables and files of each service |
| images | the images that no registry has. To go on with your code, point a service's build at that |
| databases, volumes | the data, which is loaded when a volume is empty |
`

func (p *project) readme() string {
	text := fmt.Sprintf(readme, p.app.Name)
	if len(p.app.Crons) > 0 {
		p.leave("the cron jobs, for which README.md has the commands")
		text += "\n## Cron jobs\n\nCompose has no schedules. " +
			"Have your own cron run the first command of each pair in this directory, or on Steppe run the second once.\n"
	}
	for _, c := range p.app.Crons {
		service := plainName(c.Service)
		add := cronCommand(c, plainName(p.app.Name)+"/"+service)
		command := cnb.Launched(p.serviceEnv[service], c.Command)
		text += fmt.Sprintf("\n    docker compose run --rm -T --entrypoint '' %s %s\n    steppe %s\n", service, shellLine(command), shellLine(add))
	}
	if len(p.leftOut) > 0 {
		text += "\n## Not in the project\n\n- " + strings.Join(p.leftOut, "\n- ") + "\n"
	}
	return text
}

func shellLine(words []string) string { return strings.Join(seq.Map(words, hint.Word), " ") }
