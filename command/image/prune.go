package image

import (
	"context"
	"errors"
	"flag"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Prune is "image prune".
var Prune = &base.Command{
	Name: "image prune", Synopsis: "Remove images that no task uses", Args: "[NAME...]", MaxArgs: -1,
	Long: "Removes the named images from the nodes, or all that no task uses. Nodes remove old ones by themselves, and sooner when their disk fills up.\n" +
		"The cluster keeps its loaded images all the same: steppe image delete deletes those.",
	Example: "steppe image prune\nsteppe image prune -unused-for 24h\nsteppe image prune -node worker-3 redis:6",
	New:     func() base.Runner { return &prune{} },
}

type prune struct {
	target
	unusedFor time.Duration
}

func (p *prune) Flags(fs *flag.FlagSet) {
	p.target.Flags(fs)
	fs.DurationVar(&p.unusedFor, "unused-for", 0, "Keep images that were used within this `time`, such as 24h.")
}

func (p *prune) Run(ctx context.Context, o *base.IO, args []string) error {
	if p.unusedFor < 0 {
		return model.Errorf(model.CodeInvalid, "-unused-for must not be negative")
	}
	nodes, err := p.nodes(ctx, o)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var rows [][]string
	var freed int64
	found := map[string]bool{}
	failed := each(ctx, nodes, askedAtOnce, func(n *node) error {
		var errs []error
		for _, names := range requests(args) {
			got, err := o.Client.Images().Prune(ctx, n.id, names, p.unusedFor)
			if len(names) > 0 && model.CodeOf(err) == model.CodeNotFound {
				continue // other nodes may have the image
			}
			mu.Lock()
			if len(names) > 0 {
				found[names[0]] = true
			}
			if err == nil {
				freed += got.Freed
				for _, i := range got.Images {
					rows = append(rows, []string{n.name, known(i.Names, i.Digest), base.Bytes(i.Size)})
				}
			}
			mu.Unlock()
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
	if len(rows) > 0 {
		o.Table([]string{"Node", "Removed", "Size"}, rows)
	}
	o.Say("%d images removed, %s freed", len(rows), base.Bytes(freed))
	held := sync.OnceValue(func() []*images.Status { return loaded(ctx, o) })
	for _, name := range args {
		if called(held(), name) != nil {
			o.Say("The cluster still holds %s. To delete it, run: steppe image delete %[1]s", base.Clean(name))
		}
		if !found[name] && failed == nil {
			failed = model.Errorf(model.CodeNotFound, "no node has an image %q", name)
		}
	}
	return failed
}

// requests splits names into one request each, since a node may lack some of them. Without names it returns one
// request for all images.
func requests(names []string) [][]string {
	if len(names) == 0 {
		return [][]string{nil}
	}
	return slices.Collect(slices.Chunk(names, 1))
}
