package deployment

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
)

// List is "deployment list".
var List = &base.Command{
	Name: "deployment list", Synopsis: "List deployments",
	Long: "Lists deployments, newest first. A deployment is the rolling update of a job to a new version. " +
		"A filter is an expression on the fields of the API's JSON.",
	Example: "steppe deployment list\nsteppe deployment list -filter 'Status == \"running\"'",
	New:     base.WithPages(list),
}

func list(ctx context.Context, o *base.IO, _ []string, data base.DataOptions, page base.ListOptions) error {
	q := page.Query()
	q.Reverse = true
	all, meta, err := o.Client.Deployments().List(ctx, q)
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(data, all); done {
		return err
	}
	Table(o, all, "No deployments", data.Verbose)
	return nil
}
