package remote

import (
	"context"
	"encoding/json"
	"io"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/api"
)

const maxDocumentBytes = 4 << 20

// Config returns the configuration of an image that the cluster has built, as JSON.
func Config(ctx context.Context, c *api.Client, image string) ([]byte, error) {
	read := func(digest string) ([]byte, error) {
		blob, err := c.Images().Blob(ctx, image, digest)
		if err != nil {
			return nil, err
		}
		defer blob.Close()
		return io.ReadAll(io.LimitReader(blob, maxDocumentBytes))
	}
	text, err := read("")
	if err != nil {
		return nil, err
	}
	var manifest v1.Manifest
	if err := json.Unmarshal(text, &manifest); err != nil {
		return nil, err
	}
	return read(manifest.Config.Digest.String())
}
