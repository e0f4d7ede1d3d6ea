package timeline

import (
	"cmp"
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/timeline"
)

// Audit is `steppe audit`.
var Audit = &base.Command{
	Name: "audit", Synopsis: "List the requests in the audit logs of all servers",
	Long: "The logs have every write, read of a secret and exec, also those that were denied. They are kept while access control is on. " +
		"Reading them needs a management token.\n\nEach server has its own records, so those of a lost server are gone. " +
		"The authors of changes are also in steppe timeline, which every server keeps.",
	Example: "steppe audit\nsteppe audit -who ci -since 7d\nsteppe audit -object shop -action purge",
	New:     func() base.Runner { return &audit{} },
}

type audit struct {
	span
	query timeline.AuditQuery
}

func (a *audit) Flags(fs *flag.FlagSet) {
	a.flags(fs)
	fs.StringVar(&a.query.Who, "who", "", "Show only the requests of the token with this `name`, or whose accessor ID begins so.")
	fs.StringVar(&a.query.Object, "object", "", "Show only the requests whose object has this `text`, such as a job's name.")
	fs.StringVar(&a.query.Action, "action", "", "Show only the actions that have this `text`, such as purge or exec.")
}

func (a *audit) Run(ctx context.Context, o *base.IO, _ []string) (err error) {
	if a.query.Range, err = a.read(); err != nil {
		return err
	}
	a.query.Namespace = o.Client.Config().Namespace
	out, err := o.Client.Audit(ctx, a.query)
	if err != nil {
		return err
	}
	if done, err := o.Data(a.DataOptions, out); done {
		return err
	}
	header := []string{"Time", "Who", "Action", "Object", "Result"}
	if a.Verbose {
		header = append(header, "From", "Token", "Server", "Call")
	}
	none := "No record matches. To look further back, give -since 7d."
	if ns := a.query.Namespace; ns != "" && ns != model.AllNamespaces {
		none += " Only the namespace " + base.Clean(ns) + " was searched: for all, give -namespace '*'."
	}
	o.TableOr(none, header, base.Rows(out.Records, func(r timeline.Record) []string {
		action := r.Action
		if r.DryRun {
			action += " (dry run)"
		}
		who := cmp.Or(r.Name, strings.TrimSpace(r.Kind+" "+base.ShortID(r.ID, false)))
		return []string{stamp(r.Time), who, action, base.Dash(object(r)), r.Result, base.Dash(r.From), base.Dash(r.ID), r.Server, r.Call}[:len(header)]
	}))
	sayCut(o, out.CutAt)
	for _, m := range out.Missing {
		o.Say("Warning: server %s %s.", base.Clean(m.Server), base.Clean(m.Reason))
	}
	if len(out.Missing) > 0 {
		o.Say("The authors of changes are also in: steppe timeline")
	}
	return nil
}

func object(r timeline.Record) string {
	if r.Namespace == "" || r.Namespace == model.DefaultNamespace {
		return r.Object
	}
	return strings.TrimSpace(r.Object + " in " + r.Namespace)
}
