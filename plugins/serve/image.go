package serve

import (
	"context"
	"io"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/image"
)

// imageServer serves the image calls of a plugins.ImageKeeper.
type imageServer struct {
	image.UnimplementedImagesServer
	impl plugins.ImageKeeper
}

// Pull streams the progress, and finally the image.
func (s *imageServer) Pull(r *image.PullRequest, stream grpc.ServerStreamingServer[image.PullResponse]) error {
	img, err := s.impl.PullImage(stream.Context(), wire.FromImagePull(r), func(p plugins.ImageProgress) {
		// Ignore send errors: if the client disconnects, the stream's context is canceled, which ends the pull.
		_ = stream.Send(&image.PullResponse{Progress: wire.ToImageProgress(&p)})
	})
	if err != nil {
		return wire.ToError(err)
	}
	return stream.Send(&image.PullResponse{Image: wire.ToImage(img)})
}

// Load receives an archive in chunks.
func (s *imageServer) Load(stream grpc.ClientStreamingServer[image.LoadRequest, image.LoadResponse]) error {
	images, err := s.impl.LoadImage(stream.Context(), &archiveReader{stream: stream})
	if err != nil {
		return wire.ToError(err)
	}
	return stream.SendAndClose(&image.LoadResponse{Images: wire.ToImages(images)})
}

// archiveReader reads the image archive that a client streams in chunks.
type archiveReader struct {
	stream grpc.ClientStreamingServer[image.LoadRequest, image.LoadResponse]
	rest   []byte
}

// Read implements io.Reader.
func (a *archiveReader) Read(p []byte) (int, error) {
	for len(a.rest) == 0 {
		m, err := a.stream.Recv()
		if err == io.EOF { // do not wrap io.EOF, because callers compare it with ==
			return 0, io.EOF
		}
		if err != nil {
			return 0, wire.FromError(err)
		}
		a.rest = m.Data
	}
	n := copy(p, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

func (s *imageServer) List(ctx context.Context, _ *image.ListRequest) (*image.ListResponse, error) {
	images, err := s.impl.Images(ctx)
	return &image.ListResponse{Images: wire.ToImages(images)}, wire.ToError(err)
}

func (s *imageServer) Prune(ctx context.Context, r *image.PruneRequest) (*image.PruneResponse, error) {
	pruned, err := s.impl.PruneImages(ctx, wire.FromImagePrune(r))
	return wire.ToImagePruned(pruned), wire.ToError(err)
}
