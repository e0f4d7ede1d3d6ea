package files

import (
	"cmp"
	"context"
	"flag"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/deploy"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// Watch has the options with which apply has the cluster follow a repository.
type Watch struct {
	fs        *flag.FlagSet
	request   repos.Request
	heal      bool
	tokenFile string
}

var (
	watchOptions = []string{"path", "branch", "heal", "git-token-file", "new-host-key"}
	// localOptions are those of apply that no watch stores.
	localOptions = []string{
		"dry-run", "plan", "force", "reset", "var", "var-file", "regions", "reason", "profile", "env-file", "project", "stack",
		"preserve-counts", "preserve-resources", "reset-counts", "no-backup", "no-auto-rollback",
	}
)

// Flags adds the options.
func (w *Watch) Flags(fs *flag.FlagSet) {
	w.fs = fs
	fs.StringVar(&w.request.Repository, "watch", "", "Have the cluster apply each commit of this git `repository`.")
	fs.StringVar(&w.request.Dir, "path", "", "With -watch: the `directory` in the repository.")
	fs.StringVar(&w.request.Branch, "branch", "", "With -watch: the `branch`, or tag:v* for the highest such tag. Default: the repository's.")
	fs.BoolVar(&w.heal, "heal", false, "With -watch: take back what is changed by hand, instead of only raising an alert.")
	fs.StringVar(&w.tokenFile, "git-token-file", "", "With -watch: a `file` with TOKEN or USER:TOKEN for https, or - for standard input.")
	fs.BoolVar(&w.request.NewHostKey, "new-host-key", false, "With -watch: accept that the SSH server has another key now.")
}

// Chosen reports whether the command is to watch a repository, and refuses what does not fit that.
func (w *Watch) Chosen(args []string) (bool, error) {
	isGiven := func(name string) bool { return w.fs != nil && base.Given(w.fs, name) }
	if !isGiven("watch") {
		if i := slices.IndexFunc(watchOptions, isGiven); i >= 0 {
			return false, model.Errorf(model.CodeInvalid, "-%s needs -watch with a repository", watchOptions[i])
		}
		if len(args) == 0 {
			return false, model.Errorf(model.CodeInvalid, "Too few arguments: apply takes DIR|FILE|- ..., or -watch with a repository.")
		}
		return false, nil
	}
	if i := slices.IndexFunc(localOptions, isGiven); i >= 0 {
		return true, model.Errorf(model.CodeInvalid, "-%s does not work with -watch: apply a checkout with it", localOptions[i])
	}
	if len(args) > 0 {
		return true, model.Errorf(model.CodeInvalid, "-watch takes no files: name the directory in the repository with -path")
	}
	return true, nil
}

// Connect sets the watch up. Without a name, it is called after its repository and its directory.
func (w *Watch) Connect(ctx context.Context, o *base.IO, name string, prune, detach, asJSON bool) error {
	r := &w.request
	origin, err := git.Parse(r.Repository)
	if err != nil {
		return err
	}
	if r.Token, err = follow.GitToken(o, w.tokenFile); err != nil {
		return err
	}
	r.Watch, r.Prune = true, &prune
	r.Files = &repos.FilesRequest{OnlyNamespace: o.Client.Config().Namespace != "", Heal: w.heal}
	words := strings.TrimSuffix(path.Base(origin.URL.Path), ".git") + " " + strings.Trim(path.Base(r.Dir), ".")
	out, err := o.Client.Git().Connect(ctx, cmp.Or(name, deploy.NameFor(words), "cluster")+repos.FilesSuffix, r)
	if err != nil {
		return err
	}
	scope := "only the namespace " + base.Clean(out.Source.Namespace)
	if out.Source.IsOfCluster() {
		scope = "the whole cluster"
	}
	o.Say("The watch %s may change %s.", out.Source.Name(), scope)
	err = follow.Connected(ctx, o, out, detach)
	if asJSON {
		o.Answer(out)
	}
	return err
}
