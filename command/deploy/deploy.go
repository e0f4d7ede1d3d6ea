// Package deploy implements "deploy", which takes source code or files to a running app.
package deploy

import (
	"cmp"
	"context"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/build"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/deploy"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// Deploy is "deploy".
var Deploy = &base.Command{
	Name: "deploy", Synopsis: "Build and release your code, and print its URL", Args: "[DIRECTORY|FILE|URL|REPOSITORY]", MaxArgs: 1,
	Long: "Builds the source code in a directory, with or without a Dockerfile, and releases it as an app. The app listens at $PORT. " +
		"A Procfile names its web process, its release command and its workers. If the build or the release fails, the app returns to the old release.\n" +
		"Compose, job and Kubernetes files are applied instead. So is the URL of a Compose file, which may be one of Coolify's templates.\n" +
		"The cluster fetches a git repository itself, and with -watch deploys every push. See also steppe git and steppe preview.\n" +
		"Domains, databases, volumes, and the variables, -start, -build, -output and -builder of source code are settings, so later deploys keep them.",
	Example: "steppe deploy\nsteppe deploy -db postgres -domain shop.example.com -env-file .env.production\nsteppe deploy -rehearse\n" +
		"steppe deploy -regions eu,us\nsteppe deploy https://example.com/templates/umami.yaml\n" +
		"steppe deploy git@git.example.com:acme/shop -watch main -previews",
	New: func() base.Runner { return &deployer{} },

	WarnsOfRisks: true,
}

type deployer struct {
	options                deploy.Options
	build                  build.Options
	repository             repository
	env                    base.Strings
	regions                region.Names
	access                 base.ForkAccess
	rehearse, detach, json bool
}

func (d *deployer) Flags(fs *flag.FlagSet) {
	o := &d.options
	d.build.Flags(fs, "build-memory")
	d.repository.flags(fs)
	d.regions.Flag(fs)
	fs.Lookup("f").Usage = "Build the directory with this Docker`file`, even if it has a Compose file."
	fs.StringVar(&o.Name, "name", "", "The app's `name`. Default: that of the Compose project, the directory or the URL's file.")
	fs.Var((*base.Strings)(&o.Domains), "domain", "Serve the app under this `host` name. Can be repeated.")
	fs.Var((*base.Strings)(&o.Databases), "db", "Give the app a database of this `engine`, unless it has one: postgres, mariadb or valkey, "+
		"or with a version, as in postgres:18. postgres,parts also gives PGHOST and its like, and postgres,variable=NAME names the URL. Can be repeated.")
	fs.Var((*base.Strings)(&o.Volumes), "volume", "Keep this `directory` in a volume that all instances share, as steppe set does. Can be repeated.")
	fs.Var(&d.env, "e", "A `variable` KEY=value, or KEY for the value it has here. Can be repeated.")
	base.StackFlag(fs, &o.Stack)
	fs.Var((*base.Strings)(&o.EnvFiles), "env-file", "A `file` of KEY=value lines. It is read like Compose's .env, "+
		"so put single quotes around a value with $ or #.")
	fs.StringVar(&o.Reason, "reason", "", "A `text` for the list of releases.")
	fs.BoolVar(&o.Prune, "prune", false, "Remove the app's jobs, variables and network policies that its files no longer have.")
	fs.BoolVar(&o.Force, "force", false, "Deploy even if a safety check fails. The check's message says whether this option overrides it.")
	fs.BoolVar(&d.rehearse, "rehearse", false, "First run the release command and the new code on a fork of the app, and stop if that fails. "+
		"A repository keeps this as a setting, until -rehearse=false.")
	fs.BoolVar(&o.RehearseOnly, "rehearse-only", false, "Like -rehearse, but release nothing.")
	fs.BoolVar(&o.AcceptLoss, "accept-loss", false, "Let the rehearsal pass although it drops tables or columns that have data.")
	d.access.Flags(fs)
	fs.BoolVar(&d.detach, "detach", false, "Return once the release has begun.")
	fs.BoolVar(&d.json, "json", false, "Print the steps, the release and the URLs as JSON.")
}

// outcome is what -json prints.
type outcome struct {
	*api.ApplyResult
	URLs []string
}

func (d *deployer) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	if err := d.read(o, append(args, ".")[0]); err != nil {
		return err
	}
	isRepository, err := d.repository.chosen(d.options.Path)
	if err != nil {
		return err
	}
	if err := d.readRehearsal(); err != nil {
		return err
	}
	o.AwaitAgent(ctx)
	switch {
	case isRepository && d.regions != nil:
		return model.Errorf(model.CodeInvalid, "each region fetches a repository by itself: deploy it with -region in each, or deploy a checkout with -regions")
	case isRepository:
		return d.connect(ctx, o)
	case d.regions != nil:
		return d.spread(ctx, o)
	}
	out, err := d.release(ctx, o, nil)
	if d.json {
		o.Answer(out)
	}
	return err
}

func (d *deployer) readRehearsal() error {
	access := d.access.Value()
	if base.Given(d.repository.fs, "rehearse") {
		d.repository.request.Rehearse, d.repository.request.Access = &d.rehearse, access
	}
	switch {
	case !d.rehearse && !d.options.RehearseOnly:
		return d.repository.refuse("is for the fork of a rehearsal: add -rehearse", "with-secret", "with-secrets", "allow", "accept-loss")
	case d.options.RehearseOnly && (d.regions != nil || len(d.options.Databases) > 0):
		return model.Errorf(model.CodeInvalid, "-rehearse-only changes nothing, so it takes neither -regions nor -db")
	}
	d.options.Rehearse = &access
	return nil
}

// release deploys in the region of o, and prints the URLs unless they go into the JSON.
func (d *deployer) release(ctx context.Context, o *base.IO, spread *apply.Spread) (out outcome, err error) {
	options := d.options
	options.Spread, options.Log, options.Commit = spread, o.Err, headOf(ctx, options.Path)
	if options.Commit != "" {
		options.Repository = originOf(ctx, options.Path)
	}
	options.Say = func(text string) { o.Say("%s", base.Clean(text)) }
	if out.ApplyResult, err = deploy.Run(ctx, o.Client, options); err == nil && !spread.Rehearsing() && !options.RehearseOnly {
		err = d.follow(ctx, o, &out)
	}
	for _, url := range out.URLs {
		if !d.json {
			o.Print("%s", base.Clean(url))
		}
	}
	return out, err
}

// headOf returns the commit that a directory has checked out, or "" if it is no checkout that may be read, or git is not installed.
func headOf(ctx context.Context, dir string) string {
	out, err := exec.CommandContext(ctx, "git", "-C", dir, "rev-parse", "--git-common-dir", "--verify", "HEAD").Output()
	repository, commit, _ := strings.Cut(string(out), "\n")
	if !filepath.IsAbs(repository) {
		repository = dir + "/" + repository
	}
	if err != nil || confine.Check(repository) != nil {
		return ""
	}
	return strings.TrimSpace(commit)
}

// originOf identifies a directory of a checkout by the remote origin. It returns "" if there is none.
func originOf(ctx context.Context, dir string) string {
	ask := func(args ...string) string {
		out, _ := exec.CommandContext(ctx, "git", append([]string{"-C", dir}, args...)...).Output()
		return strings.TrimSpace(string(out))
	}
	return git.Identify(ask("remote", "get-url", "origin"), ask("rev-parse", "--show-prefix"))
}

// spread deploys in one region after the other.
func (d *deployer) spread(ctx context.Context, o *base.IO) error {
	results, home := map[string]outcome{}, o.Client
	rollout := &region.Rollout{Only: d.regions, Namespace: cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace), Detach: d.detach}
	err := rollout.Run(ctx, o, func(ctx context.Context, o *base.IO, spread *apply.Spread) error {
		out, err := d.release(ctx, o, spread)
		if !spread.Rehearsing() {
			results[o.Client.Config().Region] = out
		} else if err == nil {
			err = checkLogin(ctx, home, o.Client.Config().Region, out.Set)
		}
		return err
	})
	for _, name := range seq.SortedKeys(results) {
		warnOfMissingSettings(ctx, o, name, results[name].Set)
	}
	if d.json {
		o.Answer(results)
	}
	return err
}

// read completes the options.
func (d *deployer) read(o *base.IO, path string) (err error) {
	in := &d.options
	in.Path, in.Dockerfile = path, d.build.File()
	in.Start = d.build.Guesses.Start
	in.Env = map[string]string{apps.EnvBuildCommand: d.build.Guesses.Build, apps.EnvBuildOutput: d.build.Guesses.Output, apps.EnvBuilder: d.build.Builder}
	maps.DeleteFunc(in.Env, func(_, value string) bool { return value == "" })
	for _, text := range d.env {
		key, value, given := strings.Cut(text, "=")
		if !given {
			value, given = os.LookupEnv(key)
		}
		if !given {
			return model.Errorf(model.CodeInvalid, "-e %.40s: it is not in the environment: write KEY=value", key)
		}
		in.Env[key] = value
	}
	in.Build, err = d.build.Read(o, "")
	return err
}

func (d *deployer) follow(ctx context.Context, o *base.IO, out *outcome) (err error) {
	if r := out.Release; r != nil && d.detach && r.Status.Active() {
		o.Say("v%d has begun. See: steppe releases %s", r.Number, base.Clean(out.Set))
		return nil
	}
	if out.Release != nil {
		if err := follow.Release(ctx, o, out.Release); err != nil {
			return err
		}
	}
	out.URLs, err = deploy.URLs(ctx, o.Client, out.ApplyResult)
	if public := slices.DeleteFunc(slices.Clone(out.URLs), route.IsForMachines); len(public) > 0 {
		out.URLs = public
	} else if len(out.URLs) > 0 {
		o.Say("This address works on the cluster's own machines. For others, deploy with -domain HOST.")
		if out.Release != nil && out.Release.Number == 1 {
			o.Say("For HTTPS there that browsers trust: steppe ingress set -email you@example.com")
		}
	}
	if len(out.URLs) == 0 {
		return err
	}
	return commentOnURLs(ctx, o, out.URLs)
}

// commentOnURLs says how URLs get HTTPS, and why they may not answer. A release does not notice that, because it asks its instances directly.
func commentOnURLs(ctx context.Context, o *base.IO, urls []string) error {
	all, err := o.Client.Ingress().RoutesOfHosts(ctx, seq.Map(urls, route.HostOf), nil)
	if err != nil {
		return err
	}
	own := seq.Select(all.Routes, func(s *routing.Status) bool {
		return s.Served() && slices.Contains(urls, strings.TrimSuffix(s.URL, "/"))
	})
	route.AdviseHTTPS(o, own, all.ACME)
	for _, problem := range route.NodeProblems(&all.Nodes) {
		o.Say("Warning: the address may not answer. %s", base.Clean(problem))
	}
	return nil
}
