package httpapi

import (
	"cmp"
	"slices"

	"github.com/klauspost/compress/gzhttp"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// imageBlob breaks the connection unless the whole blob was intact.
func (s *Server) imageBlob(q *request) (any, error) {
	r := &msg.ImageExportRequest{QueryOptions: q.query, Name: q.param("image")}
	digest := q.param("digest")
	held, err := call(q, &msg.ImageOffered, r)
	if err != nil {
		return nil, err
	}
	img := append(held.Images, &images.Image{})[0]
	i := slices.IndexFunc(img.Blobs, func(b images.Blob) bool { return b.Digest == cmp.Or(digest, img.Digest) })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "the cluster holds no image %.100q, or not that part of it: see steppe image list -loaded", r.Name)
	}
	st, err := msg.ImageExport.Open(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	_ = st.Send(&msg.ImageExportRequest{QueryOptions: q.query, Name: r.Name, Blob: img.Blobs[i]}) // if this fails, Recv returns the reason
	return q.relayBlob(st.Recv, func() {}, q.flushed)
}

// relayBlob calls begin once a blob can be read, and then write with its data.
func (q *request) relayBlob(next func() (*msg.ImagePart, error), begin func(), write func([]byte) error) (any, error) {
	part, err := next()
	for err == nil && part.Again { // a node has failed before its first byte, and the next one is asked
		part, err = next()
	}
	if err != nil {
		return nil, err
	}
	q.w.Header().Set("Content-Type", "application/octet-stream")
	q.w.Header().Set("X-Content-Type-Options", "nosniff")
	q.w.Header().Set(gzhttp.HeaderNoCompression, "1")
	begin()
	for ; err == nil && !part.Again && write(part.Data) == nil; part, err = next() {
		if part.End {
			return nil, errDone
		}
	}
	return nil, errBroken
}
