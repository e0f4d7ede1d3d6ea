package image

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// List is "image list".
var List = &base.Command{
	Name: "image list", Synopsis: "List the images of the nodes and of the cluster",
	Long: "Lists each image once for all nodes that have the same digest. Size is the total size of the image's files. Layers that " +
		"several images share are stored only once on a node.\n" +
		"A second table has the loaded images, with the nodes that hold them for the cluster.",
	Example: "steppe image list\nsteppe image list -node worker-3",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	target
	base.DataOptions
	onlyLoaded bool
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.target.Flags(fs)
	l.DataFlags(fs)
	fs.BoolVar(&l.onlyLoaded, "loaded", false, "List only the loaded images that the cluster holds.")
}

const (
	// askedAtOnce limits the concurrent requests to nodes for cheap operations.
	askedAtOnce = 16
	// shortDigest is the length of an abbreviated digest.
	shortDigest = len("sha256:") + 12
	// maxNodes is how many nodes are named in a table.
	maxNodes = 3
)

// entry is an image together with the nodes that have it.
type entry struct {
	*api.Image
	Nodes []string
}

func (l *list) Run(ctx context.Context, o *base.IO, _ []string) error {
	if l.onlyLoaded {
		return l.runLoaded(ctx, o)
	}
	nodes, err := l.nodes(ctx, o)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	images := map[string]*entry{}
	failed := each(ctx, nodes, askedAtOnce, func(n *node) error {
		got, err := o.Client.Images().List(ctx, n.id)
		mu.Lock()
		defer mu.Unlock()
		for _, i := range got {
			merge(images, i, n.name)
		}
		return err
	})
	all := make([]*entry, 0, len(images))
	for _, digest := range seq.SortedKeys(images) {
		slices.Sort(images[digest].Nodes)
		all = append(all, images[digest])
	}
	slices.SortStableFunc(all, func(a, b *entry) int {
		return strings.Compare(known(a.Names, a.Digest), known(b.Names, b.Digest))
	})
	done, err := o.Data(l.DataOptions, all)
	if !done && (len(all) > 0 || failed == nil) {
		l.table(o, all)
	}
	if !done && len(l.names) == 0 {
		held := loaded(ctx, o)
		o.Section("Loaded", loadedColumns, base.Rows(held, l.loadedRow))
		warnOfProblems(o, held)
	}
	return cmp.Or(err, failed)
}

func (l *list) runLoaded(ctx context.Context, o *base.IO) error {
	if len(l.names) > 0 {
		return model.Errorf(model.CodeInvalid, "loaded images belong to the whole cluster: give either -loaded or -node")
	}
	held, err := o.Client.Images().Loaded(ctx)
	if err != nil {
		return err
	}
	if done, err := o.Data(l.DataOptions, held); done {
		return err
	}
	o.TableOr("No loaded images", loadedColumns, base.Rows(held, l.loadedRow))
	warnOfProblems(o, held)
	return nil
}

var loadedColumns = []string{"Name", "Digest", "Size", "Held By", "In Backups", "Jobs"}

func (l *list) loadedRow(i *images.Status) []string {
	name := cmp.Or(strings.Join(i.Names, ", "), "formerly "+strings.Join(i.FormerNames, ", "))
	if len(i.Names)+len(i.FormerNames) == 0 {
		name = strings.Join(i.Repositories, ", ") + ", untagged"
	}
	if i.Pushed || len(i.Repositories) > 0 {
		name += " (in " + i.Namespace + ")"
	} else if i.Namespace != "" {
		name += " (built in " + i.Namespace + ")"
	}
	digest, saved := i.Digest, "no"
	if !l.Verbose {
		digest = digest[:min(len(digest), shortDigest)]
	}
	if i.BackedUp {
		saved = "yes"
	}
	return []string{name, digest, base.Bytes(i.Size), base.Dash(holdersOf(i)), saved, base.Dash(jobsOf(i))}
}

func warnOfProblems(o *base.IO, held []*images.Status) {
	for _, i := range held {
		if i.Problem != "" {
			o.Say("Warning: %s", base.Clean(i.Problem))
		}
	}
}

// merge adds one node's image to the list of images by digest.
func merge(images map[string]*entry, i *api.Image, node string) {
	e := images[i.Digest]
	if e == nil {
		e = &entry{Image: i}
		images[i.Digest] = e
	} else {
		e.Names = append(e.Names, i.Names...)
		slices.Sort(e.Names)
		e.Names = slices.Compact(e.Names)
		e.Tasks = append(e.Tasks, i.Tasks...)
		e.HiddenTasks += i.HiddenTasks
		if i.LastUsed.After(e.LastUsed) {
			e.LastUsed = i.LastUsed
		}
	}
	e.Nodes = append(e.Nodes, node)
}

func (l *list) table(o *base.IO, all []*entry) {
	var rows [][]string
	for _, e := range all {
		digest, where := e.Digest, strings.Join(e.Nodes, ", ")
		if !l.Verbose {
			digest = digest[:min(len(digest), shortDigest)]
			if len(e.Nodes) > maxNodes {
				where = fmt.Sprintf("%d nodes", len(e.Nodes))
			}
		}
		used, tasks := "now", len(e.Tasks)+e.HiddenTasks
		if tasks == 0 {
			used = base.Age(time.Since(e.LastUsed)) + " ago"
		}
		names := e.Names
		if len(names) == 0 {
			names = []string{"-"}
		}
		rows = append(rows, []string{names[0], digest, base.Bytes(e.Size), fmt.Sprint(tasks), used, where})
		for _, name := range names[1:] {
			rows = append(rows, []string{name, "", "", "", "", ""})
		}
	}
	o.TableOr("No images", []string{"Name", "Digest", "Size", "Tasks", "Used", "Nodes"}, rows)
}
