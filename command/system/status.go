package system

import (
	"cmp"
	"context"
	"flag"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/alerts"
	"github.com/steppe-project/steppe/command/alloc"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/eval"
	"github.com/steppe-project/steppe/command/job"
	"github.com/steppe-project/steppe/command/node"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/model"
)

// Status is "status". It shows whichever kind of object an id belongs to.
var Status = &base.Command{
	Name: "status", Synopsis: "List jobs, or show a job, allocation, node or evaluation", Args: "[ID]", MaxArgs: 1,
	Long: "Without ID, the command lists jobs and the alerts that fire. ID is the name or id of a job, allocation, node or evaluation, or a prefix of one. " +
		"For more options, see job status, alloc status, node status and eval status.",
	Example: "steppe status\nsteppe status web\nsteppe status 8f3a",
	New:     func() base.Runner { return &status{} },
}

type status struct{ base.DataOptions }

func (s *status) Flags(fs *flag.FlagSet) { s.DataFlags(fs) }

// kinds lists the kinds of objects that status can show, each with its search context.
var kinds = []struct {
	context string
	show    *base.Command
}{
	{"jobs", job.Status}, {"allocs", alloc.Status}, {"nodes", node.Status}, {"evals", eval.Status},
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	warn(ctx, o)
	if len(args) == 0 {
		err := s.as(ctx, o, job.Status, args)
		if err == nil && !s.JSON && s.Template == "" {
			nameOtherNamespaces(ctx, o)
			alerts.Summary(ctx, o, s.Verbose)
		}
		return err
	}
	found, err := o.Client.Cluster().Search(ctx, args[0], "all")
	if err != nil {
		return err
	}
	for _, k := range kinds {
		if slices.Contains(found[k.context], args[0]) {
			return s.as(ctx, o, k.show, args)
		}
	}
	var rows [][]string
	var only *base.Command
	for _, k := range kinds {
		for _, id := range found[k.context] {
			rows = append(rows, []string{k.context, id})
			only = k.show
		}
	}
	switch len(rows) {
	case 0:
		if region.Elsewhere(ctx, o, args[0]) != nil {
			return s.as(ctx, o, job.Status, args)
		}
		return model.Errorf(model.CodeNotFound, "nothing has an id that begins with %q", args[0])
	case 1:
		return s.as(ctx, o, only, args)
	}
	return base.Ambiguous("id", args[0], rows)
}

// nameOtherNamespaces keeps a cluster from looking empty whose teams all have a namespace. It reads one job of each, so that its
// cost does not grow with the jobs.
func nameOtherNamespaces(ctx context.Context, o *base.IO) {
	const maxNamed = 10
	own, q := cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace), &api.Query{Namespace: model.AllNamespaces, PerPage: 1}
	var others []string
	for own != model.AllNamespaces && len(others) <= maxNamed {
		jobs, meta, err := o.Client.Jobs().List(ctx, q)
		if err != nil || len(jobs) == 0 { // the token may be for one namespace only
			break
		}
		if jobs[0].Namespace != own {
			others = append(others, jobs[0].Namespace)
		}
		if meta.NextToken == "" {
			break
		}
		q.NextToken = jobs[0].Namespace + "." + string(unicode.MaxRune) // after its last job
	}
	if len(others) > maxNamed {
		others[maxNamed] = "and more"
	}
	if len(others) > 0 {
		o.Say("\nOther namespaces with jobs: %s. To see all: steppe status -namespace '*'", base.Clean(strings.Join(others, ", ")))
	}
}

// as runs another command with this one's options.
func (s *status) as(ctx context.Context, o *base.IO, c *base.Command, args []string) error {
	r := c.New()
	fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	r.Flags(fs)
	for name, value := range map[string]string{"json": base.YesNo(s.JSON), "t": s.Template, "verbose": base.YesNo(s.Verbose)} {
		if err := fs.Set(name, value); err != nil {
			return err
		}
	}
	return r.Run(ctx, o, args)
}

// warn prints the agent's warning, if it has one. It ignores an agent that does not answer, because the command's own request reports that.
func warn(ctx context.Context, o *base.IO) {
	var health struct{ Server, Client struct{ Warning string } }
	_, _ = o.Client.Get(ctx, "/v1/agent/health", nil, &health)
	if text := cmp.Or(health.Server.Warning, health.Client.Warning); text != "" {
		o.Say("Warning: %s", base.Clean(text))
	}
}
