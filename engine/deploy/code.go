package deploy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	web, release = apps.WebProcess, "release"
	usualPort    = 8080
)

var (
	wrapper = lazy.Regexp(`^(\S*entrypoint\S* )?(\S*/)?((ba|da|a)?sh|npm|npx|yarn|pnpm) `)
	ownInit = lazy.Regexp(`(^|[\s/])(init|my_init|s6-svscan|systemd)(\s|$)`)
)

// fields is a mapping of a Compose file.
type fields = map[string]any

// readCode builds source code, and converts the Compose project that runs its processes.
func (r *run) readCode(ctx context.Context) (*apply.Bundle, error) {
	dir, err := filepath.Abs(r.Path)
	if err != nil {
		return nil, err
	}
	if err := r.nameCode(dir); err != nil {
		return nil, err
	}
	processes := r.code.App.Processes
	if err := cmp.Or(r.checkName(ctx, processes), r.checkWatch(ctx, r.Name)); err != nil {
		return nil, err
	}
	if err := cmp.Or(r.checkStart(processes), r.checkVolumes()); err != nil {
		return nil, err
	}
	port, err := r.chosenPort()
	if err != nil {
		return nil, err
	}
	if r.rules, _, err = r.client.Namespaces().Get(ctx, r.namespace, nil); err != nil {
		return nil, err
	}
	r.describeCode()
	for _, note := range r.code.App.Notes {
		r.say("  %s", note)
	}
	if err := r.meetNeeds(ctx); err != nil {
		return nil, err
	}
	r.Build.SettingFiles = r.EnvFiles
	if r.code.Site != nil {
		r.code.Site.Committed = r.awaitTurn != nil
	}
	if err := r.addBuildVariables(ctx); err != nil {
		return nil, err
	}
	r.createApp(ctx)
	var image convert.Built
	r.newSet(func(o *convert.Options) {
		o.Env, o.EnvFiles = nil, []string{os.DevNull} // the code's .env is for development
		o.Stack, o.SharesNamespace = new(false), true
		o.Build = func(convert.Build) (convert.Built, error) { return image, nil }
	})
	if image, err = r.set.Build(ctx, r.code, "localhost/"+r.Name, r.Build); err != nil {
		return nil, err
	}
	if err := r.readImage(ctx, image.Config, processes); err != nil {
		return nil, err
	}
	services, err := r.services(processes, image, port)
	if err != nil {
		return nil, err
	}
	return r.convertServices(ctx, services)
}

// readImage finds out from an image's configuration how it starts.
func (r *run) readImage(ctx context.Context, config []byte, processes map[string]string) error {
	if len(config) > 0 {
		if err := json.Unmarshal(config, &r.image); err != nil {
			return err
		}
	}
	if r.code.Buildpacks == nil {
		return nil
	}
	return r.readProcessTypes(ctx, processes)
}

// describeCode begins the summary.
func (r *run) describeCode() {
	how := r.code.File
	if d := r.code.Buildpacks; d != nil {
		how = "the buildpacks of " + d.Builder
	}
	if how == "" {
		r.say("%s: %s. See the Dockerfile: steppe build -print", r.Name, r.code.Detected)
		return
	}
	r.say("%s: %s", r.Name, strings.TrimSuffix(how+", "+r.code.App.Platform.File, ", "))
	for _, name := range []string{apps.EnvBuildCommand, apps.EnvBuildOutput} {
		if r.has(name) {
			r.say("Warning: -build and -output have no effect on %s. To remove that: steppe env unset %s %s", how, r.Name, name)
		}
	}
}

// imageStarts reports whether the image's own command is the web process. That also holds for a Procfile which names a program
// without its path, as buildpacks allow, if the Dockerfile starts the same one.
func (r *run) imageStarts(command string) bool {
	own := strings.Fields(startCommand(string(r.code.Dockerfile)))
	return r.code.File == "" && r.code.Buildpacks == nil || len(own) == 1 && strings.HasSuffix(own[0], "/"+command)
}

func (r *run) convertServices(ctx context.Context, services map[string]fields) (*apply.Bundle, error) {
	text, err := yaml.Marshal(fields{"services": services})
	if err != nil {
		return nil, err
	}
	bundle, err := r.set.ReadCompose(ctx, convert.Source{Name: filepath.Join(r.Path, "Procfile"), Data: bytes.ReplaceAll(text, []byte("$"), []byte("$$"))})
	if err != nil {
		return nil, err
	}
	for _, job := range bundle.Parsed() {
		r.rules.DropRights(job)
		if path := r.code.App.Platform.Health; path != "" && job.ID == r.Name {
			apps.Units(job)[0].DefaultHealth(path)
		}
	}
	r.noteImageVolumes(bundle)
	bundle.SetOrigin(r.Name)
	return bundle, nil
}

// jobOf returns the ID of a process's job. The web process has the app's name.
func (r *run) jobOf(process string) string {
	if process == web {
		return r.Name
	}
	return r.Name + "-" + NameFor(process)
}

// checkName refuses to replace an app or a job that was made in another way, and would lose its volumes and variables.
func (r *run) checkName(ctx context.Context, processes map[string]string) error {
	for _, d := range r.databases {
		if name := databaseSuffixes[d.Engine][1:]; processes[name] != "" {
			return conflict("Procfile: the process %s would have the name of the app's database: rename the process", name)
		}
	}
	jobs, _, err := r.client.Jobs().List(ctx, &api.Query{Params: map[string]string{"meta": "true"}})
	for _, j := range jobs {
		own := j.Meta[model.MetaSet] != "" && apps.NameOf(&model.Job{Meta: j.Meta}) == r.Name
		if own && j.Meta[apps.MetaProcess] == "" && !r.Force {
			return conflict("the app %q comes from files, and this is source code: choose another -name, or replace all its jobs with -force. "+
				"The code would then have none of the variables, volumes and databases in those files", r.Name)
		}
		if !own && j.ID == r.Name {
			return conflict("a job named %q exists, which is not from source code: choose another -name, or remove it with steppe job delete", r.Name)
		}
		for name := range processes {
			if !own && name != release && j.ID == r.jobOf(name) {
				return conflict("Procfile: the process %s would take the name of the job %q, which is another app's: rename the process", name, j.ID)
			}
		}
	}
	return err
}

// chosenPort returns the PORT that the user sets now or has set earlier, or 0.
func (r *run) chosenPort() (int, error) {
	text := r.Env[apps.EnvPort]
	for _, v := range r.web().Variables {
		if v.Name == apps.EnvPort && v.Source == apps.FromSetting {
			text = cmp.Or(text, v.Value)
		}
	}
	if text == "" && slices.Contains(r.web().Set, apps.KindPort) {
		return r.web().Port, nil
	}
	port, _ := strconv.Atoi(text)
	if text != "" && (port < 1 || port > model.MaxPort) {
		return 0, invalid("PORT=%.20q is not a number from 1 to %d", text, model.MaxPort)
	}
	return port, nil
}

// createApp makes the app before its first build, so that it can be given what a failed build has lacked.
func (r *run) createApp(ctx context.Context) {
	if r.before.Name == "" && r.Spread == nil {
		_, _ = r.client.Apps().Create(ctx, r.Name, nil) // the release reports any obstacle
	}
}

// services returns a Compose service for each process.
func (r *run) services(processes map[string]string, image convert.Built, port int) (map[string]fields, error) {
	names := seq.Select(seq.SortedKeys(processes), func(name string) bool { return name != web && name != release })
	if processes[web]+r.start() != "" || len(names) == 0 || len(image.Ports) > 0 {
		names = slices.Insert(names, 0, web)
	}
	services := map[string]fields{}
	for i, name := range names {
		extension, environment := fields{}, fields{}
		for name, value := range r.code.App.Platform.Env {
			environment[name] = value
		}
		s := fields{
			"environment": environment, "image": image.Image, "platform": "linux/" + image.Arch, "restart": "always",
			"deploy": fields{"labels": r.labels(name)}, "x-steppe": extension,
		}
		r.setCommand(s, name, processes[name])
		if i == 0 && processes[release] != "" {
			extension[release] = processes[release]
		}
		id := r.jobOf(name)
		if name == web {
			r.addRoute(extension, r.serve(s, image.Ports, port))
		} else {
			s["healthcheck"] = fields{"disable": true} // the image's is for the web process
		}
		if services[id] != nil {
			return nil, invalid("Procfile: two processes would be the job %s: rename %s", id, name)
		}
		services[id] = s
	}
	return services, nil
}

// setCommand says how the service of a process starts.
func (r *run) setCommand(s fields, name, command string) {
	if t, found := r.processTypes[name]; found {
		s["entrypoint"] = []string{t.entrypoint}
		if t.stopped {
			s["deploy"].(fields)["replicas"] = 0
		}
	} else if command != "" && (name != web || !r.imageStarts(command)) {
		command = apps.WithExec(command)
		if name == web && bytes.Contains(r.code.Dockerfile, []byte(apps.EnvBeforeStart)) { // it began as a written one
			command = apps.BeforeStart + command
		}
		s["entrypoint"] = []string{"/bin/sh", "-c", command}
	}
	// An image's own init may insist on being process 1.
	s["init"] = s["entrypoint"] != nil || r.code.Detected != nil || r.startsInWrapper()
}

// startsInWrapper reports whether the image starts a shell or a package manager, which keeps SIGTERM from the app as process 1.
func (r *run) startsInWrapper() bool {
	command := strings.Join(slices.Concat(r.image.Config.Entrypoint, r.image.Config.Cmd), " ")
	return wrapper().MatchString(command) && !ownInit().MatchString(command)
}

func (r *run) labels(process string) fields {
	if r.predatesPlatformFiles {
		return fields{apps.MetaProcess: process}
	}
	return fields{apps.MetaProcess: process, metaPlatformFiles: "true"}
}

// serve makes a service the web process, and returns its port. A chosen port stays out of the file's PORT, because a new
// value there would end the setting.
func (r *run) serve(s fields, exposed []int, chosen int) int {
	port := append(exposed, usualPort)[0]
	if slices.Contains(exposed, routing.DefaultHTTPPort) {
		port = routing.DefaultHTTPPort
	}
	if said := cmp.Or(r.code.App.Platform.Port, r.ownPort(exposed)); said != 0 {
		port = said
	} else if chosen == 0 && len(exposed) != 1 && r.code.Site == nil {
		r.say("  %-9s %d, as a guess. If the app does not listen at $PORT, deploy with -e PORT=NUMBER", "port", port)
	}
	s["environment"].(fields)[apps.EnvPort] = port
	if file, err := filepath.Abs(r.code.File); err == nil && r.code.File != "" { // for its HEALTHCHECK
		s["build"] = fields{"dockerfile": file, "target": r.Build.Input.Target, "args": r.Build.Input.Args}
	}
	s["expose"] = []int{port}
	return port
}

// ownPort returns the only port that the Dockerfile's last stage exposes itself, which goes before those of its base image, or 0.
// An app keeps the port at which it has worked.
func (r *run) ownPort(exposed []int) int {
	lines := exposeLine().FindAllStringSubmatch(lastStage(string(r.code.Dockerfile)), -1)
	if len(lines) != 1 {
		return 0
	}
	port, _ := strconv.Atoi(lines[0][1]) // 0 for a list
	works := r.web().Job != "" && r.web().Port != port && slices.Contains(exposed, r.web().Port)
	if works || port == routing.DefaultHTTPSPort || !slices.Contains(exposed, port) {
		return 0
	}
	return port
}

// addRoute gives the web process a name of its own, unless there is none that its namespace may use.
func (r *run) addRoute(extension fields, port int) {
	route := fields{"port": port}
	switch {
	case r.routes.Domain != "":
	case repos.OwnerOf(r.rules) != "": // admission replaces the app's own name with that of the preview
		route["host"] = r.Name + ".localhost"
	case r.rules.Capabilities != nil && len(r.rules.Capabilities.RouteHosts) > 0:
		r.say("The cluster has no domain, so the app is served only under those of -domain.")
		return
	default:
		route["host"] = r.host(r.Name)
	}
	extension["routes"] = []fields{route}
}
