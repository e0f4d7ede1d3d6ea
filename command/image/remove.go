package image

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Remove is "image delete".
var Remove = &base.Command{
	Name: "image delete", Synopsis: "Remove a loaded image from the cluster", Args: "NAME|DIGEST...", MinArgs: 1, MaxArgs: -1,
	Long: "Removes a name that steppe image load or steppe build has given, unless a job uses it. " +
		"The image itself goes once it has no name left, and no kept version of a job needs it.",
	Example: "steppe image delete web:dev\nsteppe image delete -force sha256:01f5bf3e7c00",
	New:     func() base.Runner { return &remove{} },
}

type remove struct{ force bool }

func (r *remove) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.force, "force", false, "Delete the image although jobs or their earlier versions need it. Running tasks go on.")
}

func (r *remove) Run(ctx context.Context, o *base.IO, args []string) error {
	for _, name := range args {
		out, err := o.Client.Images().Remove(ctx, name, r.force)
		if err != nil {
			return err
		}
		for _, digest := range out.Deleted {
			o.Say("Deleted %s (%.*s)", base.Clean(name), shortDigest, digest)
		}
		for _, i := range out.Kept {
			why := "as " + strings.Join(i.Names, ", ")
			if len(i.Names) == 0 {
				why = "for versions of " + jobsOf(i) + "; -force deletes it now"
			}
			o.Say("Removed the name %s. The image %.*s stays %s", base.Clean(name), shortDigest, i.Digest, base.Clean(why))
		}
	}
	return nil
}

func jobsOf(i *images.Status) string {
	const most = 3
	names := seq.Map(i.Jobs[:min(len(i.Jobs), most)], func(job string) string { return strings.TrimPrefix(job, model.DefaultNamespace+"/") })
	if more := len(i.Jobs) - len(names) + i.HiddenJobs; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}

func holdersOf(i *images.Status) string {
	return strings.Join(seq.Map(i.Holders, func(h images.Holder) string {
		if h.Status != model.NodeStatusReady {
			return h.Name + " (" + h.Status + ")"
		}
		return h.Name
	}), ", ")
}

// loaded returns the images that were loaded into the cluster. A failure is only a warning, because the commands that act on
// nodes also work without a leader.
func loaded(ctx context.Context, o *base.IO) []*images.Status {
	list, err := o.Client.Images().Loaded(ctx)
	if err != nil {
		o.Say("Warning: cannot read which images the cluster holds: %v", err)
	}
	return list
}

// called returns the image with a name or digest, or nil.
func called(list []*images.Status, name string) *images.Status {
	name = images.Canonical(name)
	return seq.Find(slices.Values(list), func(i *images.Status) bool { return i.Digest == name || slices.Contains(i.Names, name) })
}
