package base

import (
	"context"
	"flag"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/trash"
)

// TrashOptions are for the commands that move something to the trash.
type TrashOptions struct{ Forever bool }

// TrashFlags registers -forever.
func (t *TrashOptions) TrashFlags(fs *flag.FlagSet) {
	fs.BoolVar(&t.Forever, "forever", false, "Erase it at once, with what the trash has under its name, instead of keeping it for steppe undo.")
}

// TrashQuery returns the query for the deletion. q may be nil.
func (t *TrashOptions) TrashQuery(q *api.Query) *api.Query {
	if t.Forever {
		return api.Forever(q)
	}
	return q
}

// SayTrashed tells the user whether a deleted item is in the trash.
func (t *TrashOptions) SayTrashed(ctx context.Context, o *IO, ref trash.Ref) {
	entries, _, err := o.Client.Trash().List(ctx, &api.Query{Namespace: ref.Namespace, Prefix: ref.Name})
	i := slices.IndexFunc(entries, func(e trash.Entry) bool { return e.Kind == ref.Kind && e.Name == ref.Name })
	switch {
	case i >= 0:
		e := entries[i]
		kind, how := e.Kind, ""
		if kind == trash.Variable {
			kind, how = "var", ", still encrypted,"
		}
		kind = InNamespace(e.Namespace, kind)
		if region := o.Client.Config().Region; region != "" {
			kind = "-region " + Clean(region) + " " + kind
		}
		o.Say("The %s is in the trash%s until %s. To bring it back: steppe undo %s %s", e.Label(), how, Time(time.Unix(0, e.ExpireTime)), kind, Clean(e.Name))
		warnOfFullTrash(ctx, o, e.Namespace)
	case t.Forever && err != nil:
		o.Say("Warning: the agent cannot confirm that the trash has no copy (%v): check with steppe undo on a server", err)
	case t.Forever:
		o.Say("The %s is erased, and cannot be brought back from the trash. Earlier snapshots and backups still have it.", ref.Label())
		if ref.Kind == trash.Job {
			o.Say("So does the history, for job inspect -at: replace any password that was in its env or config.")
		}
	}
}

// warnOfFullTrash says so if a namespace's trash is about to erase items before their time, or does already.
func warnOfFullTrash(ctx context.Context, o *IO, namespace string) {
	entries, _, _ := o.Client.Trash().List(ctx, &api.Query{Namespace: namespace}) // the deletion has succeeded anyway
	used := 0
	for _, e := range entries {
		if e.Namespace == namespace && !e.Collected {
			used += e.Weight()
		}
	}
	if used > trash.MaxBytes*3/4 {
		o.Say("Warning: the trash has %s of its %s, and erases its oldest items early to make room. See steppe undo",
			Bytes(int64(used)), Bytes(trash.MaxBytes))
	}
}
