package apply

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// askedNodes bounds the nodes whose images are listed.
const askedNodes = 5

// ImageIndex looks up images on the nodes, lazily. Without an agent or the necessary permission, it finds nothing.
type ImageIndex struct {
	ctx   context.Context
	o     *Session
	pull  bool // allow pulling an image that no node has yet
	quiet bool // do not report failures to the user

	listed bool
	denied error // set if the token lacks permission to list nodes
	nodes  []string
	images []*api.Image
	loaded []*images.Status
	found  map[string]*api.Image
}

// Images returns an index of the cluster's images. If pull is true, looking up an image that no node has may make a node pull it.
func (o *Session) Images(ctx context.Context, pull bool) *ImageIndex {
	return &ImageIndex{ctx: ctx, o: o, pull: pull}
}

func (x *ImageIndex) list() {
	x.listed, x.found = true, map[string]*api.Image{}
	if x.o.Client == nil {
		return
	}
	ctx, cancel := context.WithTimeout(x.ctx, nodesPatience)
	defer cancel()
	all, _, err := x.o.Client.Nodes().List(ctx, nil)
	if model.CodeOf(err) == model.CodeDenied {
		x.denied = err
	}
	if err == nil {
		x.loaded, _ = x.o.Client.Images().LoadedBriefly(ctx) // without them, only the nodes' images are known
	}
	for _, n := range all {
		if d := n.Drivers["docker"]; n.Status == model.NodeStatusReady && d != nil && d.Healthy && len(x.nodes) < askedNodes {
			if more, err := x.o.Client.Images().List(ctx, n.ID); err == nil {
				x.nodes, x.images = append(x.nodes, n.ID), append(x.images, more...)
			}
		}
	}
}

// find returns nil for an image that is not known.
func (x *ImageIndex) find(ref string) *api.Image {
	if !x.listed {
		x.list()
	}
	if image, tried := x.found[ref]; tried {
		return image
	}
	x.found[ref] = nil
	if spread := x.o.Spread; spread != nil {
		if x.found[ref] = spread.inspect(x.ctx, x.o, ref); x.found[ref] != nil {
			return x.found[ref]
		}
	}
	name := images.Canonical(ref)
	if slices.ContainsFunc(x.loaded, func(i *images.Status) bool { return i.Digest == name || slices.Contains(i.Names, name) }) {
		x.found[ref], _ = x.o.Client.Images().Inspect(x.ctx, ref, false) // on failure, fall back to asking the nodes
	}
	if image := x.found[ref]; image != nil && image.VolumesKnown {
		return image
	}
	if i := slices.IndexFunc(x.images, func(i *api.Image) bool { return isCalled(i, ref) }); i >= 0 {
		x.found[ref] = x.images[i]
	} else if x.denied != nil || x.found[ref] != nil {
		x.found[ref] = x.inspect(ref)
	} else if len(x.nodes) > 0 {
		// A node lists only the images of the caller's own tasks, unless the caller looks after nodes.
		if x.found[ref], _ = x.o.Client.Images().Inspect(x.ctx, ref, false); x.found[ref] == nil && x.pull {
			x.found[ref] = x.fetch(ref)
		}
	}
	return x.found[ref]
}

// inspect looks up an image through the servers, for a token that may not read nodes.
func (x *ImageIndex) inspect(ref string) *api.Image {
	image, err := x.o.Client.Images().Inspect(x.ctx, ref, false)
	if err != nil && !x.quiet {
		x.o.note("The ports and volumes of %s cannot be read, so only those in the files count: %v", ref, err)
		return nil
	}
	if image == nil && x.pull {
		return x.fetch(ref)
	}
	return image
}

// fetch makes a node pull an image. If that fails, the task that uses the image will report the reason later.
func (x *ImageIndex) fetch(ref string) *api.Image {
	x.o.note("Pulling %s to read its ports and volumes", ref)
	if len(x.nodes) > 0 {
		image, err := x.o.Client.Images().Pull(x.ctx, x.nodes[0], ref, nil)
		if model.CodeOf(err) != model.CodeDenied {
			return image
		}
	}
	image, err := x.o.Client.Images().Inspect(x.ctx, ref, true)
	if model.CodeOf(err) == model.CodeDenied {
		x.o.note("%s cannot be pulled for that: %v", ref, err)
	}
	return image
}

// Ports returns the ports that an image exposes.
func (x *ImageIndex) Ports(ref string) (ports []int, known bool) {
	image := x.find(ref)
	if image == nil {
		return nil, false
	}
	return convert.PortNumbers(image.Ports), true
}

// TCPPorts is like Ports for TCP alone.
func (x *ImageIndex) TCPPorts(ref string) (ports []int, known bool) {
	image := x.find(ref)
	return convert.TCPPorts(cmp.Or(image, &api.Image{}).Ports), image != nil
}

func (x *ImageIndex) volumes(ref string) (paths []string, known bool) {
	image := x.find(ref)
	if image == nil {
		return nil, false
	}
	return image.Volumes, image.VolumesKnown
}

// isCalled reports whether ref, which may omit the default registry and tag, is one of the image's names.
func isCalled(image *api.Image, ref string) bool {
	return slices.ContainsFunc(image.Names, func(name string) bool {
		short := strings.TrimPrefix(name, "docker.io/")
		return slices.ContainsFunc([]string{name, short, strings.TrimPrefix(short, "library/")}, func(n string) bool { return n == ref || n == ref+":latest" })
	})
}
