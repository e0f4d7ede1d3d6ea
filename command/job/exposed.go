package job

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// askedNodes bounds the nodes whose images are listed.
const askedNodes = 5

// exposedPorts asks nodes for the ports of images, when the first is needed. Without an
// agent, or without the right to ask, they are not known.
func exposedPorts(ctx context.Context, o *base.IO, pull bool) func(string) ([]int, bool) {
	if o.Client == nil {
		return nil
	}
	list := sync.OnceValues(func() (nodes []string, images []*api.Image) {
		ctx, cancel := context.WithTimeout(ctx, nodesPatience)
		defer cancel()
		all, _, err := o.Client.Nodes().List(ctx, nil)
		if model.CodeOf(err) == model.CodeDenied {
			o.Say("The images' ports cannot be read, so only those in the files count: %v", err)
		}
		for _, n := range all {
			if d := n.Drivers["docker"]; n.Status == model.NodeStatusReady && d != nil && d.Healthy && len(nodes) < askedNodes {
				if more, err := o.Client.Images().List(ctx, n.ID); err == nil {
					nodes, images = append(nodes, n.ID), append(images, more...)
				}
			}
		}
		return nodes, images
	})
	found := map[string]*api.Image{}
	return func(ref string) ([]int, bool) {
		nodes, images := list()
		if i := slices.IndexFunc(images, func(i *api.Image) bool { return isCalled(i, ref) }); i >= 0 {
			found[ref] = images[i]
		} else if _, tried := found[ref]; !tried && pull && len(nodes) > 0 {
			o.Say("Pulling %s to read its ports", base.Clean(ref))
			found[ref], _ = o.Client.Images().Pull(ctx, nodes[0], ref, nil) // its task says why this fails
		}
		if found[ref] == nil {
			return nil, false
		}
		var ports []int
		for _, text := range found[ref].Ports {
			number, _, _ := strings.Cut(text, "/")
			if port, err := strconv.Atoi(number); err == nil {
				ports = append(ports, port)
			}
		}
		slices.Sort(ports)
		return slices.Compact(ports), true
	}
}

// isCalled compares a name as people write it with an image's full ones.
func isCalled(image *api.Image, ref string) bool {
	return slices.ContainsFunc(image.Names, func(name string) bool {
		short := strings.TrimPrefix(name, "docker.io/")
		return slices.ContainsFunc([]string{name, short, strings.TrimPrefix(short, "library/")}, func(n string) bool { return n == ref || n == ref+":latest" })
	})
}
