package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Images is the API for the container images stored on nodes. Its methods take a full node id, or "" for the node
// of the answering agent.
type Images struct{ c *Client }

// Images returns the API for images.
func (c *Client) Images() Images { return Images{c} }

// Image is one image on a node.
type Image struct {
	Digest            string
	Names             []string
	Size              int64 // bytes
	Created, LastUsed time.Time
	Tasks             []string // ids of the tasks that use it
	HiddenTasks       int      `json:",omitempty"` // how many more do, which the caller may not read
	Ports             []string // from its EXPOSE instructions, such as "80/tcp"
	// Volumes are the paths of its VOLUME instructions. If VolumesKnown is false, they could not be read.
	Volumes      []string
	VolumesKnown bool
}

// PrunedImages is the result of Prune.
type PrunedImages struct {
	Images []*Image
	Freed  int64 // bytes
}

// List lists the images of a node.
func (i Images) List(ctx context.Context, node string) ([]*Image, error) {
	return withoutMeta(get[[]*Image](ctx, i.c, "/v1/client/images", params("node_id", node)))
}

// Inspect returns an image as a job of the namespace would get it, or nil if no node has it. If pull is true, a
// node pulls a missing image. The call needs the submit-job capability, but no permissions on nodes.
func (i Images) Inspect(ctx context.Context, ref string, pull bool) (*Image, error) {
	var out *Image
	_, err := i.c.Put(ctx, "/v1/client/images/inspect", nil, map[string]any{"Ref": ref, "Pull": pull}, &out)
	return out, err
}

// Pull makes a node pull an image. report, if not nil, is called with the progress in bytes; total is 0 while it
// is unknown.
func (i Images) Pull(ctx context.Context, node, ref string, report func(done, total int64)) (*Image, error) {
	body, err := jsonBody(map[string]string{"Ref": ref})
	if err != nil {
		return nil, err
	}
	const path = "/v1/client/images/pull"
	resp, err := i.c.Do(ctx, http.MethodPut, path, params("node_id", node), body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	for lines := json.NewDecoder(resp.Body); ; {
		var line struct {
			Done, Total int64
			Image       *Image
			Error       string
		}
		switch err := lines.Decode(&line); {
		case errors.Is(err, io.EOF):
			return nil, model.Errorf(model.CodeUnavailable, "the node ended the pull without an image")
		case err != nil:
			return nil, answerFault(ctx, path, err)
		case line.Error != "":
			return nil, model.Errorf(model.CodeInternal, "%s", line.Error)
		case line.Image != nil:
			return line.Image, nil
		case report != nil:
			report(line.Done, line.Total)
		}
	}
}

// Prune removes images that no task uses: those with the given names or digests, or all if names is empty. Images
// used within the last unusedFor are kept.
func (i Images) Prune(ctx context.Context, node string, names []string, unusedFor time.Duration) (*PrunedImages, error) {
	return put[PrunedImages](ctx, i.c, "/v1/client/images/prune", params("node_id", node), map[string]any{"Names": names, "UnusedFor": unusedFor})
}

// Loaded lists the images that the cluster holds.
func (i Images) Loaded(ctx context.Context) ([]*images.Status, error) {
	return withoutMeta(get[[]*images.Status](ctx, i.c, "/v1/images", nil))
}

// LoadedBriefly is like Loaded, but may leave out the jobs that use each image.
func (i Images) LoadedBriefly(ctx context.Context) ([]*images.Status, error) {
	return withoutMeta(get[[]*images.Status](ctx, i.c, "/v1/images", with(nil, "brief", "true")))
}

// Remove removes a name, or all names of a digest, from a loaded image. It fails with CodeConflict if a job uses the name, and
// the image is kept while an earlier job version needs it. force overrides both.
func (i Images) Remove(ctx context.Context, name string, force bool) (*images.Removal, error) {
	return put[images.Removal](ctx, i.c, "/v1/images/remove", nil, map[string]any{"Name": name, "Force": force})
}

// Load uploads an image archive to a node. It accepts the output of docker save or a tar of an OCI layout,
// optionally compressed. The cluster then holds its images, provided that it has a leader: see Loaded.
func (i Images) Load(ctx context.Context, node string, archive io.Reader) ([]*Image, error) {
	const path = "/v1/client/images/load"
	resp, err := i.c.Do(ctx, http.MethodPut, path, params("node_id", node), struct{ io.Reader }{archive}) // hide Close: the caller closes the archive
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var out []*Image
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		return nil, answerFault(ctx, path, err)
	}
	return out, nil
}
