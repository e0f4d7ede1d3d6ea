// Package undo implements "undo", which lists the trash and brings things back from it or from a backup.
package undo

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

// Command is "undo".
var Command = &base.Command{
	Name: "undo", Synopsis: "List what was deleted, or bring it back", Args: "[KIND NAME]", MaxArgs: 2,
	Long: `Deleted apps, jobs, variables, volumes, namespaces and Kubernetes objects stay in the trash for seven days.
Without arguments, the command lists it, and with -verbose also the parts of apps.
KIND is app, job, var, volume, namespace, or a Kubernetes kind such as deployment or secret. The item comes back with its versions, unless its name is taken.
A job that was running starts again, and is followed like job run. A volume comes back with its data, and an app with all that app delete took.
With -from, the item is taken out of a snapshot or a backup, and nothing else changes. That needs a management token.`,
	Example: "steppe undo\nsteppe undo app shop\nsteppe undo job web\nsteppe undo volume pgdata\nsteppe undo job web -from s3://backups/prod -at " +
		"2026-12-26\nsteppe undo -erase var db/main",
	New: func() base.Runner { return &undo{} },
}

type undo struct {
	flags         *flag.FlagSet
	data          base.DataOptions
	source        source.Options
	at            source.Moment
	from, key     string
	index         uint64
	erase, detach bool
	yes           bool
}

func (u *undo) Flags(fs *flag.FlagSet) {
	u.flags = fs
	u.data.DataFlags(fs)
	fs.Uint64Var(&u.index, "index", 0, "The `index` in the list, if the name was deleted several times. Default: the newest, and for -erase all.")
	fs.BoolVar(&u.erase, "erase", false, "Erase the item from the trash for good, instead of bringing it back.")
	fs.BoolVar(&u.yes, "yes", false, "Do not ask before -erase erases the data of a volume or an app.")
	fs.BoolVar(&u.detach, "detach", false, "Do not wait for a job to start.")
	fs.StringVar(&u.from, "from", "", "Take the item from this `source` instead of the trash: a snapshot's file, or the address of backups.")
	fs.StringVar(&u.key, "key", "", "For a variable in another cluster's snapshot, the `file` that var key export wrote there.")
	u.at.Flag(fs)
	u.source.Flags(fs)
}

// refuse returns an error if one of the named options was given.
func (u *undo) refuse(why string, names ...string) error {
	for _, name := range names {
		if base.Given(u.flags, name) {
			return model.Errorf(model.CodeInvalid, "-%s %s", name, why)
		}
	}
	return nil
}

func (u *undo) fromFile() bool {
	info, err := os.Stat(u.from)
	return err == nil && !info.IsDir()
}

func (u *undo) check(args []string) (err error) {
	switch len(args) {
	case 0:
		err = u.refuse("needs a kind and a name, as in: steppe undo job web", "index", "erase", "detach", "from")
	case 1:
		err = model.Errorf(model.CodeInvalid, "give a kind and a name, as in steppe undo job web or steppe undo var db/main; steppe undo lists them")
	}
	if err == nil && u.from != "" {
		err = u.refuse("is for the trash, and cannot go with -from", "index", "erase")
	}
	if err == nil && (u.from == "" || u.fromFile()) {
		err = u.refuse("needs -from with the address of backups", "at", "key-file", "endpoint", "s3-endpoint", "s3-region", "s3-ca-cert")
	}
	if err == nil && !u.fromFile() {
		err = u.refuse("needs -from with a snapshot's file; the key of backups goes to -key-file", "key")
	}
	return err
}

// shortKinds are the other names of kinds, mostly kubectl's.
var shortKinds = map[string]string{
	"var": trash.Variable, "ns": trash.Namespace, "deploy": "Deployment", "sts": "StatefulSet", "ds": "DaemonSet", "svc": "Service",
	"cm": "ConfigMap", "pvc": "PersistentVolumeClaim", "crd": "CustomResourceDefinition",
}

func (u *undo) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := u.check(args); err != nil {
		return err
	}
	if len(args) == 0 {
		return u.list(ctx, o)
	}
	kind := strings.ToLower(args[0])
	ref := trash.Ref{Kind: cmp.Or(shortKinds[kind], kind), Name: args[1], Index: u.index}
	if ref.Kind == trash.Variable {
		ref.Name = strings.Trim(ref.Name, "/")
	}
	if u.erase {
		return u.eraseItem(ctx, o, ref)
	}
	out, err := u.bringBack(ctx, o, ref)
	if err != nil {
		return err
	}
	if done, err := o.Data(u.data, out); done {
		return err
	}
	if out.Entry.Versions > 1 {
		o.Say("Brought back %s with its %d versions", out.Entry.Label(), out.Entry.Versions)
	} else {
		o.Say("Brought back %s", out.Entry.Label())
	}
	for _, note := range out.Notes {
		o.Say("Note: %s", base.Clean(note))
	}
	if out.Entry.Kind == trash.App {
		o.Say("What was running starts again: see steppe app status %s", base.InNamespace(out.Entry.Namespace, out.Entry.Name))
	}
	if out.EvalID == "" || u.detach || out.Incomplete {
		return nil
	}
	if job, _, _ := o.Client.Jobs().Get(ctx, out.Entry.Name, &api.Query{Namespace: out.Entry.Namespace}); apps.Replicated(job) {
		o.Say("It starts again, and then gets a new replica: see steppe db list") // until then, its second instance has no place
		return nil
	}
	return follow.Job(ctx, o, out.Entry.Name, out.Entry.Namespace, out.EvalID, u.data.Verbose)
}

func (u *undo) eraseItem(ctx context.Context, o *base.IO, ref trash.Ref) error {
	if ref.Kind == trash.HostVolume || ref.Kind == trash.App {
		effect := "This erases the data of every deleted " + ref.Label() + " for good."
		if ref.Index != 0 {
			effect = "This erases the data of that " + ref.Label() + " for good."
		}
		if err := o.ConfirmErasure(ctx, u.yes, effect); err != nil {
			return err
		}
	}
	if err := o.Client.Trash().Erase(ctx, ref); err != nil {
		return err
	}
	o.Say("Erased %s from the trash", ref.Label())
	if ref.Kind == trash.HostVolume {
		o.Say("Its node removes the data now, or when it is back.")
	}
	return nil
}

func (u *undo) bringBack(ctx context.Context, o *base.IO, ref trash.Ref) (*trash.Restored, error) {
	switch {
	case u.from == "":
		return o.Client.Trash().Undo(ctx, ref)
	case u.fromFile():
		return u.takeFromFile(ctx, o, ref)
	}
	opened, err := u.source.Open(ctx, o, u.from)
	if err != nil {
		return nil, err
	}
	saved, err := opened.State(ctx, o, u.at)
	if err != nil {
		return nil, err
	}
	defer saved.Snapshot.Close()
	o.Say("Reading the backup of %s", base.Time(time.Unix(0, saved.Run.Started)))
	var keys []string
	for _, key := range saved.Keys {
		keys = append(keys, strings.TrimSpace(string(key)))
	}
	return o.Client.Trash().Take(ctx, ref, saved.Snapshot, keys...)
}

func (u *undo) takeFromFile(ctx context.Context, o *base.IO, ref trash.Ref) (*trash.Restored, error) {
	archive, err := os.Open(u.from)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	key := ""
	if u.key != "" {
		if key, err = o.ReadKey(u.key); err != nil {
			return nil, err
		}
	}
	return o.Client.Trash().Take(ctx, ref, archive, key)
}

func (u *undo) list(ctx context.Context, o *base.IO) error {
	entries, _, err := o.Client.Trash().List(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(u.data, entries); done {
		return err
	}
	if !u.data.Verbose {
		entries = withoutParts(entries)
	}
	header := []string{"Kind", "Name", "Namespace", "Versions", "Deleted", "Kept Until", "Index", "Note"}
	o.TableOr("The trash is empty", header, base.Rows(entries, func(e trash.Entry) []string {
		note := "-"
		if e.PartOf != "" {
			note = "part of app " + e.PartOf
		} else if e.Collected {
			note = "finished"
		} else if e.NodeName != "" {
			note = "on node " + e.NodeName
		} else if e.ObjectKey != nil && e.Kind != trash.KindOf(*e.ObjectKey) {
			note = e.ObjectKey.Kind + " " + e.ObjectKey.Name
		}
		until := base.Time(time.Unix(0, e.ExpireTime))
		return []string{e.Kind, e.Name, base.Dash(e.Namespace), fmt.Sprint(e.Versions), base.Ago(e.DeleteTime), until, fmt.Sprint(e.Index), note}
	}))
	return nil
}

// withoutParts leaves out the parts of the apps that are listed themselves. A token may see a part, and not its app.
func withoutParts(entries []trash.Entry) []trash.Entry {
	listed := map[trash.Ref]bool{}
	for _, e := range entries {
		listed[trash.Ref{Namespace: e.Namespace, Kind: e.Kind, Name: e.Name}] = true
	}
	return slices.DeleteFunc(entries, func(e trash.Entry) bool {
		return listed[trash.Ref{Namespace: e.Namespace, Kind: trash.App, Name: e.PartOf}]
	})
}
