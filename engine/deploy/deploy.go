// Package deploy takes source code or a set of files to a release. It is the engine of steppe deploy, of the console's
// uploaded folders and of watched repositories.
//
// Contract and invariants:
//
//   - Like package apply, it knows no terminal, acts through the HTTP API, and opens any path that a local file names.
//   - Source code becomes a Compose project, so there is one way to plan and release.
//   - Domains, databases and variables become settings in the same release as the code. Asking for them again changes nothing.
//   - Databases and generated passwords are written before the release, so that taking it back never deletes them.
package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Options describe a deploy. Only Path is required.
type Options struct {
	// Path is a directory, a file, or the URL of a Compose file.
	Path string
	// Name is the app's. The default is that of the Compose project, the directory or the URL's file.
	Name, Reason string
	// Commit is the git commit of the files, and Repository what git.Identify makes of their place, if that is known.
	Commit, Repository string
	// Databases are written as apps.ParseDatabase reads them.
	Domains, Databases []string
	// Env and EnvFiles have settings for source code, and the values of a Compose file's variables.
	Env      map[string]string
	EnvFiles []string
	// Prune and Force are those of steppe apply. A process that has left the Procfile is always removed.
	Prune, Force bool
	// Stack, if set, says whether Compose files are for Swarm.
	Stack *bool
	// Dockerfile, if set, makes the directory count as source code.
	Dockerfile string
	// Start becomes the start command of source code.
	Start string
	// Volumes are directories that become volumes, which all instances share.
	Volumes []string
	// Top, if set, is the highest directory that may be the root of Path's workspace. The default is the top of its git checkout.
	Top string
	// Build has the options of all builds. Its Say and Log are not used.
	Build remote.Options
	// Say gets each line of the progress, which must be escaped for a terminal. Log gets the output of builds.
	Say func(text string)
	Log io.Writer
	// Rehearse, if set, has the release tried on a fork first, and says what that gets. With RehearseOnly, no release follows.
	// With AcceptLoss, the rehearsal may drop data.
	Rehearse                 *repos.ForkAccess
	RehearseOnly, AcceptLoss bool
	// Spread is set if the deploy goes to several regions. While it is rehearsing, nothing but the build is written.
	Spread *apply.Spread

	// awaitTurn is set for a commit of the app's repository. It is called between the builds and the first write.
	awaitTurn func(isCode bool) error
	// preview is set for a commit of another branch, whose data is not meant to last.
	preview bool
}

// run is one deploy.
type run struct {
	Options
	client    *api.Client
	namespace string
	set       *apply.Set
	routes    *routing.List
	// code is nil unless the directory is source code.
	code      *remote.Project
	rules     *tenancy.Namespace // of the code's namespace
	fromFiles map[string]string  // the values of EnvFiles
	generated generated
	databases []apps.NewDatabase
	// image is the configuration of the built image. It is empty if a recipe has made that.
	image v1.ConfigFile
	// processTypes has those processes that start as buildpacks have defined them.
	processTypes map[string]processType
	// before is the app that source code at Path would update, and asked is what its release brings besides the jobs.
	before *apps.App
	asked  apps.Deploy
	// predatesPlatformFiles is set if that app comes from a version that read no files of other platforms.
	predatesPlatformFiles bool
	// inherited has those of a preview's variables from its app that have been looked up.
	inherited []apps.Variable
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func notFound(err error) bool { return model.CodeOf(err) == model.CodeNotFound }

var notInName = lazy.Regexp(`[^a-z0-9]+`)

// NameFor returns the name of an app whose directory, file or repository has the given one. It may be empty.
func NameFor(text string) string {
	name := notInName().ReplaceAllString(strings.ToLower(text), "-")
	return strings.Trim(name[:min(len(name), apps.MaxName)], "-")
}

// Run deploys into the client's namespace, and returns once the release has begun. The result is never nil, and its Set is
// the app's name. If nothing changes, it has a Release only if the app's last one is in progress, or has failed with none serving.
func Run(ctx context.Context, client *api.Client, o Options) (*api.ApplyResult, error) {
	r := &run{Options: o, client: client, namespace: cmp.Or(client.Config().Namespace, model.DefaultNamespace)}
	r.asked = apps.Deploy{Commit: o.Commit, Force: o.Force, Start: o.Start, Volumes: o.Volumes}
	err := r.deploy(ctx)
	if r.set == nil {
		return &api.ApplyResult{Set: r.Name, Problems: []api.FileMessage{{Message: err.Error()}}}, err
	}
	result := r.set.Result(err)
	switch {
	case err != nil || result.Release != nil || r.Spread.Rehearsing() || r.RehearseOnly:
	case !slices.ContainsFunc(result.Steps, func(s api.ApplyStep) bool { return s.Verb != string(apply.VerbUnchanged) }):
		r.say("Nothing to change in %s.", result.Set)
		list, _, _ := client.Apps().Releases(ctx, result.Set, nil) // files need not make an app
		if len(list) > 0 && (list[0].Status.Active() || list[0].Status == apps.Failed && list[0].Serving == 0) {
			result.Release = list[0]
		} else if app, _, err := client.Apps().Status(ctx, result.Set, nil); err == nil && app.Standing.Word == standing.Degraded {
			r.say("Warning: %s is degraded: %s", result.Set, app.Standing.Cause)
		}
	default:
		r.say("The changes are written, and make no release. See: steppe status")
	}
	return result, err
}

func (r *run) say(format string, args ...any) {
	if r.Say != nil {
		r.Say(fmt.Sprintf(format, args...))
	}
}

func (r *run) warn(text string) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		r.say("Warning: %s", strings.TrimSpace(line))
	}
}

func (r *run) deploy(ctx context.Context) error {
	if err := r.prepare(ctx); err != nil {
		return err
	}
	bundle, err := r.read(ctx)
	if err == nil {
		err = r.report(bundle)
	}
	if err == nil && r.awaitTurn != nil {
		err = r.awaitTurn(r.code != nil)
	} else if err == nil && r.code == nil { // only now is the name known
		err = r.checkWatch(ctx, r.set.Name())
	}
	if err == nil {
		err = r.addSettings(ctx, bundle)
	}
	if err != nil {
		return err
	}
	steps, err := r.set.Plan(ctx)
	if err != nil || r.Spread.Rehearsing() {
		return err
	}
	if err := r.storeGenerated(ctx, bundle); err != nil {
		return err
	}
	if err := r.rehearse(ctx); err != nil || r.RehearseOnly {
		return err
	}
	for _, s := range steps {
		if s.Verb == apply.VerbStart {
			r.say("Warning: %s has failed, and is started again. This deploy does not check that it runs: see steppe status", s.What)
		} else if s.Verb == apply.VerbRemove || r.code == nil && s.Verb != apply.VerbUnchanged {
			r.say("  %-9s %s", s.Verb, s.What)
		}
	}
	return r.set.CarryOut(ctx)
}

// checkWatch keeps a directory that happens to have the name of a watched app from replacing that.
func (r *run) checkWatch(ctx context.Context, app string) error {
	s, _, err := r.client.Git().Get(ctx, app, nil)
	isUnwatched := notFound(err) || err == nil && !s.Watch
	mayReplace := r.Force || r.awaitTurn != nil
	if isUnwatched || mayReplace || r.RehearseOnly {
		return nil
	}
	if err == nil {
		err = conflict("the app %q follows %s: push there, choose another -name, or replace it until the next commit with -force", s.App, s.Repository)
	}
	return err
}

// prepare finds the mistakes in the options, so that none shows only after a long build.
func (r *run) prepare(ctx context.Context) (err error) {
	if r.namespace == model.AllNamespaces {
		return invalid(`an app needs one namespace, not "*"`)
	}
	r.Domains = seq.Map(strings.Fields(strings.ReplaceAll(strings.Join(r.Domains, " "), ",", " ")), model.CanonicalHost)
	for _, host := range r.Domains {
		if err := model.CheckHost(host); err != nil {
			return invalid("-domain: %v", err)
		}
	}
	for _, dir := range r.Volumes {
		if !path.IsAbs(dir) || strings.Contains(dir, ":") {
			return invalid("-volume %.80q: write a directory in the container, such as /app/media", dir)
		}
	}
	for _, text := range r.Databases {
		want, err := apps.ParseDatabase(text)
		if err != nil {
			return err
		}
		r.databases = append(r.databases, want)
		if databaseSuffixes[want.Engine] == "" {
			return invalid("%.40q is no kind of database: write one of %s", text, strings.Join(seq.SortedKeys(databaseSuffixes), ", "))
		}
	}
	files, err := envfile.ReadFiles(r.EnvFiles, envfile.Strict, nil)
	if err != nil {
		return invalid("%w", err)
	}
	r.fromFiles = files.Values
	given := r.Env
	r.Env = maps.Clone(r.fromFiles)
	maps.Copy(r.Env, given)
	for name, value := range r.Env {
		if err := apps.CheckEnv(name, value); err != nil {
			return err
		}
	}
	r.routes, err = r.client.Ingress().Summary(ctx)
	return err
}

// report passes on what differs from the files, and fails if a part of them is refused.
func (r *run) report(b *apply.Bundle) error {
	if r.code != nil { // the user has not written the Compose file
		for _, n := range b.Notes {
			if n.Verdict == convert.Refused {
				return errors.New(n.Text)
			}
		}
		b.Notes = nil
		return nil
	}
	for _, n := range b.Notes {
		if n.Verdict != convert.Mapped {
			r.say("  %-9s %s: %s", n.Verdict, n.Place, n.Text)
		}
	}
	if n := b.Count(convert.Refused); n > 0 && !r.Force {
		return invalid("%d refused, because the application would behave differently. Change those lines, or go on without them: -force", n)
	}
	if len(r.Env) > 0 && len(b.Sources[convert.Compose]) == 0 {
		return invalid("-e and -env-file are for source code and Compose files: for job files, use steppe apply -var")
	}
	if r.Env[apps.EnvBuildCommand]+r.Env[apps.EnvBuildOutput]+r.Env[apps.EnvBuilder]+r.Start != "" {
		return invalid("-start, -build, -output and -builder are for source code: write them into these files")
	}
	return b.CheckJobFiles()
}

// host returns a name below the cluster's domain. Without one, only a browser on a node can look it up.
func (r *run) host(label string) string {
	return routing.GeneratedHost(cmp.Or(r.routes.Domain, "localhost"), r.namespace, label)
}

// variable reads a variable. One that does not exist is empty.
func (r *run) variable(ctx context.Context, path string) (*model.Variable, error) {
	v, _, err := r.client.Variables().Get(ctx, path, nil)
	if notFound(err) {
		return &model.Variable{Namespace: r.namespace, Path: path, Items: map[string]string{}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the variable %s: %w", path, err)
	}
	return v, nil
}

// URLs returns the addresses at which the jobs of a deploy are served, by host.
func URLs(ctx context.Context, client *api.Client, r *api.ApplyResult) (urls []string, err error) {
	var routes []*routing.Status
	for _, job := range r.Jobs {
		own, _, err := client.Ingress().Routes(ctx, job.ID, &api.Query{Namespace: job.Namespace})
		if err != nil {
			return nil, err
		}
		routes = append(routes, own.Routes...)
	}
	slices.SortStableFunc(routes, func(a, b *routing.Status) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Route.Path, b.Route.Path))
	})
	for _, route := range routes {
		if route.Served() && route.PartOf == "" {
			seq.AddOnce(&urls, strings.TrimSuffix(route.URL, "/"))
		}
	}
	return urls, nil
}

// Upload deploys the uploaded files, which are in the working directory.
func Upload(client *api.Client, in *api.Upload) *api.ApplyResult {
	var said []api.FileMessage
	result, _ := Run(context.Background(), client, Options{ // the result has the error, and the agent kills this process
		Path: ".", Name: in.Set, Domains: in.Deploy.Domains, Databases: in.Deploy.Databases, Env: in.Vars, Prune: in.Prune, Force: in.Force,
		Reason: "uploaded folder", Say: func(text string) { said = append(said, api.FileMessage{Message: text}) },
	})
	result.Warnings = said
	return result
}
