package alloc

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// List is "alloc list".
var List = &base.Command{
	Name: "alloc list", Synopsis: "List allocations",
	Long:    "Lists the allocations of a namespace, including those that have ended. For those of one job, see steppe job allocs.",
	Example: "steppe alloc list",
	New:     base.WithPages(list),
}

func list(ctx context.Context, o *base.IO, _ []string, data base.DataOptions, page base.ListOptions) error {
	all, meta, err := o.Client.Allocations().List(ctx, page.Query())
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No allocations", []string{"ID", "Name", "Node", "Status", "Created"}, base.Rows(all, func(a *model.AllocListStub) []string {
		return []string{base.ShortID(a.ID, data.Verbose), o.Name(a.Namespace, a.Name), a.NodeName, standing.OfAlloc(a).Word, base.Ago(a.CreateTime)}
	}))
	return nil
}
