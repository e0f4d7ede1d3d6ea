package build

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
)

// The commands for builds that have been started.
var (
	List = &base.Command{
		Name: "build list", Synopsis: "List the builds of images, newest first",
		Long:    "Lists the builds in progress, and the last 100 that have ended. The note says why a build waits or has failed.",
		Example: "steppe build list", New: base.WithData(list),
	}
	Logs = &base.Command{
		Name: "build logs", Synopsis: "Print the log of a build, until it ends", Args: "BUILD", MinArgs: 1, MaxArgs: 1,
		Long: "Give a build's ID, or an image's name for its newest build. " +
			"The command fails unless the build is complete. Nodes keep a log for up to a day.",
		Example: "steppe build logs web", New: base.Plain(logs),
	}
	Cancel = &base.Command{
		Name: "build cancel", Synopsis: "End a build", Args: "BUILD", MinArgs: 1, MaxArgs: 1,
		Long:    "Give a build's ID, or an image's name for its newest build. The steps that it has finished stay in the cache.",
		Example: "steppe build cancel web", New: base.Plain(cancel),
	}
)

func list(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, _, err := o.Client.Builds().List(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No builds", []string{"ID", "Image", "Status", "Node", "By", "Started", "Took", "Note"}, base.Rows(all, func(b *builds.Build) []string {
		took := "-"
		if b.Ended() {
			took = base.Age(time.Duration(b.EndTime - b.CreateTime))
		}
		return []string{b.ID, o.Name(b.Namespace, b.Name), b.Status, base.Dash(b.NodeName), base.Dash(b.By), base.Ago(b.CreateTime), took, base.Dash(b.Reason)}
	}))
	return nil
}

func find(ctx context.Context, o *base.IO, name string) (*builds.Build, error) {
	all, _, err := o.Client.Builds().List(ctx, nil)
	if err != nil {
		return nil, err
	}
	b := seq.Find(slices.Values(all), func(b *builds.Build) bool { return b.ID == name || images.Canonical(b.Name) == images.Canonical(name) })
	if b == nil { // steppe deploy builds localhost/APP
		b = seq.Find(slices.Values(all), func(b *builds.Build) bool {
			return slices.Contains([]string{images.Repository(name), "localhost/" + name}, images.Repository(b.Name)) && !strings.Contains(path.Base(name), ":")
		})
	}
	if b == nil {
		return nil, model.Errorf(model.CodeNotFound, "there is no build %q: see steppe build list", name)
	}
	return b, nil
}

func logs(ctx context.Context, o *base.IO, args []string) error {
	b, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	_, err = remote.Follow(ctx, o.Client, b, cleanly(o), o.Out)
	return err
}

func cancel(ctx context.Context, o *base.IO, args []string) error {
	b, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	if err := o.Client.WithNamespace(b.Namespace).Builds().Cancel(ctx, b.ID); err != nil {
		return err
	}
	o.Say("Cancelled build %s of %s", b.ID, base.Clean(b.Name))
	return nil
}
