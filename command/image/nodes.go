// Package image has the commands for images: list, pull, load, remove, prune.
//
// Contract: without -node a command is for all ready nodes that run containers. Nodes are
// asked a few at a time, and one that fails does not keep the others from their work.
//
// Example:
//
//	steppe image load web.tar
//	steppe image pull -node worker-3 redis:7
package image

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// drivers lists the task drivers that run containers from images.
var drivers = []string{"container", "docker", "podman"}

// target holds the -node option, which selects the nodes that a command acts on.
type target struct{ names base.Strings }

func (t *target) Flags(fs *flag.FlagSet) {
	fs.Var(&t.names, "node", "A `node` by its name or id; the option may be given several times. Without it: all ready nodes that run containers.")
}

func (t *target) nodes(ctx context.Context, o *base.IO) ([]*node, error) {
	var out []*node
	for _, name := range t.names {
		n, err := o.Node(ctx, name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(out, func(other *node) bool { return other.id == n.ID }) {
			out = append(out, &node{id: n.ID, name: n.Name})
		}
	}
	if len(t.names) > 0 {
		return out, nil
	}
	all, _, err := o.Client.Nodes().List(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, n := range all {
		runs := slices.ContainsFunc(drivers, func(d string) bool { return n.Drivers[d] != nil && n.Drivers[d].Healthy })
		if n.Status == model.NodeStatusReady && runs {
			out = append(out, &node{id: n.ID, name: n.Name})
		}
	}
	if o.OnHold(ctx) {
		out = connected(ctx, o, out)
	}
	if len(out) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "no ready node can run containers: see steppe node status")
	}
	slices.SortFunc(out, func(a, b *node) int { return strings.Compare(a.name+a.id, b.name+b.id) })
	return out, nil
}

// probedAtOnce limits how many nodes the function connected probes concurrently.
const probedAtOnce = 16

// connected leaves out the nodes that are listed only because another cluster's snapshot was restored, and that are not
// connected to this cluster.
func connected(ctx context.Context, o *base.IO, nodes []*node) []*node {
	_ = each(ctx, nodes, probedAtOnce, func(n *node) error { // error ignored: each node's error is stored in its entry
		_, err := o.Client.Images().List(ctx, n.id)
		return err
	})
	all := len(nodes)
	nodes = slices.DeleteFunc(nodes, func(n *node) bool { return n.err != nil && model.CodeOf(n.err) == model.CodeUnavailable })
	if len(nodes) < all {
		o.Say("Note: this cluster was restored, and only %d of its %d nodes are connected. The others are left out.", len(nodes), all)
	}
	return nodes
}

// node is a node to call, with the result of the call.
type node struct {
	id, name string
	err      error
}

// each calls ask for every node, with limited concurrency. The error names the nodes that failed; if all failed
// alike, it is that one error.
func each(ctx context.Context, nodes []*node, most int, ask func(*node) error) error {
	var all sync.WaitGroup
	slots := make(chan struct{}, most)
	for _, n := range nodes {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if n.err = ctx.Err(); n.err == nil {
				n.err = ask(n)
			}
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return failures(nodes)
}

func failures(nodes []*node) error {
	failed := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n.err == nil })
	if len(failed) == 0 {
		return nil
	}
	first := failed[0].err
	same := !slices.ContainsFunc(failed, func(n *node) bool { return n.err.Error() != first.Error() })
	if same && len(failed) == len(nodes) {
		return first
	}
	lines := seq.Map(failed, func(n *node) string { return fmt.Sprintf("  %s: %v", base.Clean(n.name), n.err) })
	return model.Errorf(model.CodeOf(first), "%d of %d nodes failed:\n%s", len(failed), len(nodes), strings.Join(lines, "\n"))
}

// known returns an image's names for display, or its digest if it has none.
func known(names []string, digest string) string {
	if len(names) == 0 {
		return digest
	}
	return strings.Join(names, ", ")
}
