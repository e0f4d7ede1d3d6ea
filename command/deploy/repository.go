package deploy

import (
	"cmp"
	"context"
	"flag"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/deploy"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

// repository has the options that only a repository takes.
type repository struct {
	fs                     *flag.FlagSet
	request                repos.Request
	watch, tokenFile       string
	previews, data, public bool
	most                   int
}

func (r *repository) flags(fs *flag.FlagSet) {
	r.fs = fs
	fs.StringVar(&r.watch, "watch", "", "Deploy this `branch` of the repository, now and after every push. tag:v* follows the highest version among such tags.")
	fs.StringVar(&r.request.Branch, "branch", "", "Deploy this `branch` of the repository once, or with tag:NAME a tag. Default: its default branch.")
	fs.StringVar(&r.request.Dir, "dir", "", "The app's directory or file, as a `path` in the repository.")
	fs.StringVar(&r.tokenFile, "git-token-file", "", "A `file` with TOKEN or USER:TOKEN for a private repository over https, or - for standard input.")
	fs.BoolVar(&r.request.NewHostKey, "new-host-key", false, "Accept that the repository's SSH server has another key now.")
	fs.BoolVar(&r.previews, "previews", false, "Give each other branch a preview with its own URL. -previews=false deletes them.")
	fs.IntVar(&r.most, "max-previews", repos.DefaultPreviews, "The highest `number` of previews. Those beyond it are deleted.")
	fs.BoolVar(&r.data, "preview-data", false, "Give each new preview the app's databases and volumes, like a fork. -preview-data=false deletes the previews.")
	fs.BoolVar(&r.public, "public-previews", false, "Serve previews to everybody, without the login for teammates.")
}

// refuse fails if one of the options was given.
func (r *repository) refuse(why string, names ...string) error {
	if i := slices.IndexFunc(names, func(name string) bool { return base.Given(r.fs, name) }); i >= 0 {
		return model.Errorf(model.CodeInvalid, "-%s %s", names[i], why)
	}
	return nil
}

// chosen reports whether the command's argument is a repository, and refuses the options that do not fit that.
func (r *repository) chosen(argument string) (bool, error) {
	if git.IsAddress(argument) && !deploy.IsFileURL(argument) {
		if err := r.refuse("is not stored with a repository: push a commit whose first line has "+apps.NoBackupTag, "no-backup"); err != nil {
			return true, err
		}
		if err := r.refuse("is not stored with a repository: push a commit whose first line has "+apps.NoWatchTag, "no-auto-rollback"); err != nil {
			return true, err
		}
		if err := r.refuse("is not stored with a repository: push a commit whose first line has "+deploy.AcceptLossTag, "accept-loss"); err != nil {
			return true, err
		}
		return true, r.refuse("does not work with a repository: run steppe deploy in a checkout", "build-arg", "secret", "no-cache", "arch", "reason", "force",
			"rehearse-only", "stack")
	}
	return false, r.refuse("needs a repository, such as git@git.example.com:acme/shop",
		"watch", "branch", "dir", "git-token-file", "new-host-key", "previews", "max-previews", "preview-data", "public-previews")
}

func (r *repository) read(o *base.IO, in *deploy.Options) error {
	q := &r.request
	q.Repository, q.Env = in.Path, in.Env
	q.Databases, q.Domains = in.Databases, in.Domains
	q.Dockerfile, q.Target, q.MemoryMB = in.Dockerfile, in.Build.Input.Target, in.Build.Request.MemoryMB
	if strings.HasPrefix(r.watch, "-") || r.watch != "" && q.Branch != "" {
		return model.Errorf(model.CodeInvalid, "name one branch, as in -watch main")
	}
	q.Branch, q.Watch = cmp.Or(r.watch, q.Branch), base.Given(r.fs, "watch")
	q.Start, q.Volumes = in.Start, in.Volumes
	if base.Given(r.fs, "prune") {
		q.Prune = &in.Prune
	}
	if base.Given(r.fs, "public-previews") {
		q.PublicPreviews = &r.public
	}
	if base.Given(r.fs, "preview-data") {
		q.CopyData = &r.data
	}
	if base.Given(r.fs, "previews") && !r.previews {
		q.MaxPreviews = new(0)
	} else if r.previews || base.Given(r.fs, "max-previews") {
		q.MaxPreviews = &r.most
	}
	files, err := envfile.ReadFiles(in.EnvFiles, envfile.Strict, nil)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%w", err)
	}
	q.EnvFile = files.Text
	q.Token, err = follow.GitToken(o, r.tokenFile)
	return err
}

// connect has the cluster deploy a repository.
func (d *deployer) connect(ctx context.Context, o *base.IO) error {
	origin, err := git.Parse(d.options.Path)
	if err != nil {
		return err
	}
	if err := d.repository.read(o, &d.options); err != nil {
		return err
	}
	app := cmp.Or(d.options.Name, deploy.NameFor(strings.TrimSuffix(path.Base(origin.URL.Path), ".git")), "app")
	before, _, _ := o.Client.Git().List(ctx, &api.Query{Prefix: app}) // connecting says what is wrong
	out, err := o.Client.Git().Connect(ctx, app, &d.repository.request)
	if err != nil {
		return err
	}
	s := out.Source
	sayDeleted(o, before, s)
	sayLeftOut(o, s)
	err = follow.Connected(ctx, o, out, d.detach)
	if err == nil && s.Main.Status == repos.Deployed && len(s.Main.URLs) > 0 {
		err = commentOnURLs(ctx, o, s.Main.URLs)
	}
	return printURLs(o, d.json, out, &s.Main, err)
}

// sayDeleted names the previews that a change of a repository's options has ended.
func sayDeleted(o *base.IO, before []*repos.Source, now *repos.Source) {
	for _, s := range before {
		for _, b := range s.Previews {
			if s.Key() == now.Key() && now.Branch(b.Name) == nil {
				o.Say("The preview of %q is deleted with its data.", b.Name)
			}
		}
	}
}

// printURLs prints the URLs of a deployed branch, or else all as JSON, and passes a failure on.
func printURLs(o *base.IO, asJSON bool, all any, b *repos.Branch, failure error) error {
	if asJSON {
		o.Answer(all)
		return failure
	}
	if failure == nil && b.Status == repos.Deployed {
		for _, url := range b.URLs {
			o.Print("%s", base.Clean(url))
		}
	}
	return failure
}
