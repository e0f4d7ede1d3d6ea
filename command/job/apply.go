package job

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Apply is "apply".
var Apply = &base.Command{
	Name: "apply", Synopsis: "Run the jobs that the files in a directory describe", Args: "DIR|FILE|- ...", MinArgs: 1, MaxArgs: -1,
	Long: `Reads job files, variables (*.nv.hcl, *.nv.json), network policies (*.network-policy.json), Kubernetes manifests and Compose files, ` +
		`including those in subdirectories. Nothing is written unless all files are valid and all jobs together fit their namespaces' rules and ` +
		`quotas. The command then creates missing namespaces, writes the network policies and variables, ` +
		`submits the jobs in the order of their dependencies, and follows the jobs that changed. Applying the same files again changes nothing.
The jobs, variables and network policies form a set, which is named after the Compose project or the directory. ` +
		`Each job records its set in the meta key steppe.set, and the variable steppe/sets/NAME lists the set's variables. ` +
		`-prune lists and then removes the members of the set that are no longer in the files. Volumes and namespaces are never pruned.
Several Compose projects can run side by side. If a job with a service's name already exists, the new job is called PROJECT-SERVICE, ` +
		`and the project's containers still reach it by the plain name.
The exit codes are those of job run.`,
	Example: "steppe apply shop/\nsteppe apply -dry-run -prune shop/\nsteppe apply compose.yaml compose.prod.yaml\n" +
		"helm template shop | steppe apply -set shop -",
	New: func() base.Runner { return &apply{} },
}

type apply struct {
	following
	bundleOptions
	file               File
	keep               keepOptions
	set                string
	prune, dryRun, yes bool
	setGiven           bool // the set was named with -set
	whole              bool // the arguments name all files of the set
	changed            bool // set by Run
}

func (a *apply) Flags(fs *flag.FlagSet) {
	a.following.Flags(fs)
	fs.Lookup("detach").Usage = "Return once everything is registered."
	a.bundleOptions.register(fs)
	fs.Lookup("force").
		Usage += " It also allows three things: taking over jobs and network policies of another set (except when applying a Compose project), " +
		"replacing or removing containers whose data is not in a volume, and, with -prune, removing jobs that may belong to another project."
	a.file.Register(fs)
	a.keep.register(fs)
	fs.StringVar(&a.set, "set", "", "The set's `name`. Default: that of the Compose project, or of the first argument's directory.")
	fs.BoolVar(&a.prune, "prune", false, "Remove the set's jobs, variables and network policies that the files do not have.")
	fs.BoolVar(&a.dryRun, "dry-run", false, "Show the difference, and change nothing.")
	fs.BoolVar(&a.yes, "yes", false, "Prune without asking at a terminal.")
}

// prunesAll reports whether -prune also removes the jobs of the set that may belong to another Compose project.
func (a *apply) prunesAll() bool { return a.prune && a.force }

var notInSetName = regexp.MustCompile(`[^a-zA-Z0-9_-]`)

// maxSetName is short enough for a set's name to fit in a variable's path.
const maxSetName = 100

const nothingChanged = "Nothing was changed."

func setOfDir(dir string) string {
	return notInSetName.ReplaceAllStringFunc(filepath.Base(dir), func(c string) string { return fmt.Sprintf("_%x", []rune(c)[0]) })
}

// nameSet names the set after the directory of path, unless -set was given.
func (a *apply) nameSet(path string) error {
	a.whole, a.setGiven = true, a.set != ""
	if !a.setGiven {
		dir, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			dir = filepath.Dir(dir)
			a.whole = false
			if a.prune {
				return model.Errorf(model.CodeInvalid, "-prune needs a directory, or -set: otherwise it would remove the jobs of the other files next to %s",
					path)
			}
		}
		a.set = setOfDir(dir)
	}
	return checkSetName(a.set)
}

func checkSetName(name string) error {
	if notInSetName.MatchString(name) || len(name) > maxSetName {
		return model.Errorf(model.CodeInvalid, "%q cannot name a set: give -set up to %d letters, digits, - and _", name, maxSetName)
	}
	return nil
}

func (a *apply) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := a.nameSet(args[0]); err != nil {
		return err
	}
	o.AwaitAgent(ctx)
	set := a.openSet(ctx, o)
	a.pull, a.into = !a.dryRun, set
	b, err := a.read(ctx, o, a.file.options, args)
	if err != nil {
		return err
	}
	if err := b.check(o, a.force); err != nil {
		return err
	}
	if err := set.compare(ctx, b); err != nil {
		return err
	}
	if err := set.checkData(); err != nil {
		return err
	}
	if err := set.checkAdmission(ctx, b); err != nil {
		return err
	}
	a.show(o, set.steps)
	if a.dryRun {
		return nil
	}
	if !a.agreed(ctx, o, set.steps) {
		return &base.Exit{Code: base.ExitError, Text: nothingChanged}
	}
	if err := set.carryOut(ctx); err != nil || a.detach {
		return err
	}
	return a.follow(ctx, o, set.steps)
}

var stepColors = map[verb]string{verbCreate: base.Green, verbStart: base.Green, verbUpdate: base.Yellow, verbRemove: base.Red}

func (a *apply) show(o *base.IO, steps []*step) {
	for _, s := range steps {
		if s.hidden {
			continue
		}
		word := fmt.Sprintf("%-10s", s.verb)
		if color, changes := stepColors[s.verb]; changes {
			word = o.Paint(color, word)
			a.changed = true
		}
		o.Print("%s %s", word, base.Clean(s.what))
		if a.dryRun && s.diff != "" {
			o.Print("    %s", strings.ReplaceAll(strings.TrimSpace(s.diff), "\n", "\n    "))
		}
	}
	if !a.changed {
		o.Say("Nothing to change in the set %q.", a.set)
	} else if a.dryRun {
		o.Say("Nothing was changed: this is a dry run.")
	}
}

// agreed asks for confirmation before anything is removed, if stdin is a terminal.
func (a *apply) agreed(ctx context.Context, o *base.IO, steps []*step) bool {
	in := base.Terminal(o.In)
	if a.yes || in == nil || !slices.ContainsFunc(steps, func(s *step) bool { return s.verb == verbRemove && !s.hidden }) {
		return true
	}
	return confirm(ctx, o, bufio.NewReader(in), "Go on, and remove these?")
}

// follow follows the jobs that changed, and returns the first failure.
func (a *apply) follow(ctx context.Context, o *base.IO, steps []*step) error {
	var first error
	for _, s := range steps {
		switch {
		case s.registered == nil || ctx.Err() != nil:
		case s.job.IsTemplate():
			registered(o, s.job)
		default:
			if first == nil && len(needs(s.job)) > 0 {
				awaitPlacement(ctx, s.io, s.job)
			}
			err := a.end(ctx, s.io, s.registered, s.job.ID, s.job.Namespace)
			if exit := new(base.Exit); err != nil && first != nil && (!errors.As(err, &exit) || exit.Text != "") {
				o.Say("%v", err)
			}
			first = cmp.Or(first, err)
		}
	}
	return first
}

// awaitPlacement gives the servers a moment to see that a job's dependencies are met.
func awaitPlacement(ctx context.Context, o *base.IO, job *model.Job) {
	ctx, cancel := context.WithTimeout(ctx, nodesPatience)
	defer cancel()
	for ; ctx.Err() == nil; wake.Sleep(ctx, 50*time.Millisecond) {
		if allocs, _, err := o.Client.Jobs().Allocations(ctx, job.ID, false, &api.Query{Namespace: job.Namespace}); err != nil ||
			slices.ContainsFunc(allocs, standing.Live) {
			return
		}
	}
}
