package app

import (
	"cmp"
	"context"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Promote is "promote".
var Promote = &base.Command{
	Name: "promote", Synopsis: "Release the code that another app runs, without building it again",
	Args: "[NAMESPACE/]FROM [NAMESPACE/]TO", MinArgs: 2, MaxArgs: 2,
	Long: "The app TO gets exactly the images of the live release of FROM, and the commands of its Procfile. " +
		"It keeps its own variables, domains, databases and sizes, and its release command runs first. " +
		"If it has had no release, it gets the processes of FROM. You need the permission to submit jobs in both namespaces.",
	Example: "steppe promote staging/shop production/shop\nsteppe promote shop-staging shop",
	New:     func() base.Runner { return &promote{} },
}

type promote struct{ changing }

// splitApp returns the parts of NAMESPACE/APP. Without a namespace, that of the command counts.
func splitApp(o *base.IO, text string) (namespace, app string) {
	if namespace, app, found := strings.Cut(text, "/"); found {
		return namespace, app
	}
	return o.Client.Config().Namespace, text
}

func (p *promote) Run(ctx context.Context, o *base.IO, args []string) error {
	from := &apps.Promotion{Reason: p.change.Reason, Force: p.change.Force, DryRun: p.change.DryRun}
	from.Namespace, from.App = splitApp(o, args[0])
	from.Namespace = cmp.Or(from.Namespace, model.DefaultNamespace)
	namespace, app := splitApp(o, args[1])
	o.Client = o.Client.WithNamespace(namespace)
	out, err := o.Client.Apps().Promote(ctx, app, from, nil)
	if err != nil {
		return err
	}
	if out.Release == nil && !from.DryRun {
		out.Notes = []string{args[1] + " runs that code already."}
		return follow.Change(ctx, o, out, p.detach)
	}
	return p.follow(ctx, o, out)
}
