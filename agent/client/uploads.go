package client

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/model"
)

func tenantKey(u msg.Uploader) string {
	return image.Tenant{Namespace: u.Namespace, Index: u.NamespaceIndex}.Key()
}

// takeUpload carries out one request of a blob's upload.
func (c *Client) takeUpload(_ context.Context, st *rpc.Stream[msg.UploadStatus, msg.UploadPart]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	if r.Target == nil {
		return model.Errorf(model.CodeInvalid, "protocol error: an upload without a namespace")
	}
	uploads, tenant, out := c.held.uploads, tenantKey(r.Target.Uploader), &msg.UploadStatus{ID: r.ID}
	if out.ID == "" {
		if out.ID, err = uploads.Begin(tenant); err != nil {
			return uploadError(err)
		}
	}
	data := &msg.PartReader{Next: func() ([]byte, error) {
		part, err := st.Recv()
		if err != nil {
			return nil, err
		}
		return part.Data, nil
	}}
	_, found := uploads.Size(tenant, out.ID)
	switch r.Op {
	case msg.UploadAppend:
		out.Size, err = uploads.Append(tenant, out.ID, image.Chunk{Data: data, Offset: r.Offset, Digest: r.Digest, Room: r.Target.Room})
	case msg.UploadCancel:
		uploads.Remove(tenant, out.ID)
	default:
		out.Size, found = uploads.Size(tenant, out.ID)
	}
	out.OutOfOrder, out.NoRoom = errors.Is(err, image.ErrOffset), errors.Is(err, image.ErrNoRoom)
	switch {
	case !found:
		return uploadError(image.ErrNoUpload)
	case err != nil && !out.OutOfOrder && !out.NoRoom:
		return uploadError(err)
	}
	return st.Send(out)
}

func uploadError(err error) error {
	switch {
	case errors.Is(err, image.ErrNoUpload):
		return model.Errorf(model.CodeNotFound, "%w", err)
	case errors.Is(err, image.ErrWrongDigest):
		return model.Errorf(model.CodeInvalid, "%w", err)
	case errors.Is(err, image.ErrManyUploads):
		return model.Errorf(model.CodeConflict, "%w", err)
	}
	return err
}

func (c *Client) listUploaded(_ context.Context, r *msg.UploadedRequest) (*msg.UploadedResponse, error) {
	out := &msg.UploadedResponse{Sizes: map[string]int64{}}
	for _, digest := range r.Digests {
		if size, found := c.held.uploads.Size(tenantKey(r.Uploader), digest); found {
			out.Sizes[digest] = size
		}
	}
	return out, nil
}
