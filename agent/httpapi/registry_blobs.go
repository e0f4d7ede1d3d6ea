package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

const digestHeader = "Docker-Content-Digest"

func checkDigest(digest string) error {
	if !images.IsDigest(digest) {
		return &registryError{http.StatusBadRequest, "DIGEST_INVALID", fmt.Sprintf("%.140q is not a SHA-256 digest, the only kind that is supported", digest)}
	}
	return nil
}

func (q *registryRequest) getBlob() error {
	if err := checkDigest(q.reference); err != nil {
		return err
	}
	blob, err := call(q.request, &msg.RegistryBlob, q.about(q.reference))
	if err != nil {
		return err
	}
	from, to, partial := byteRange(q.r.Header.Get("Range"), blob.Size)
	if partial && from >= to {
		q.w.Header().Set("Content-Range", fmt.Sprint("bytes */", blob.Size))
		return &registryError{http.StatusRequestedRangeNotSatisfiable, "SIZE_INVALID", "the range is outside the blob"}
	}
	begin := func() {
		h := q.w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Length", strconv.FormatInt(to-from, 10))
		h.Set("Accept-Ranges", "bytes")
		h.Set(digestHeader, blob.Digest)
		if partial {
			h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to-1, blob.Size))
			q.w.WriteHeader(http.StatusPartialContent)
		}
	}
	if q.r.Method == http.MethodHead {
		begin()
		return nil
	}
	release, err := q.beginDownload()
	if err != nil {
		return err
	}
	defer release()
	st, err := msg.RegistryRead.Open(q.r.Context(), q.servers())
	if err != nil {
		return err
	}
	defer st.Close()
	_ = st.Send(q.about(q.reference)) // if this fails, Recv returns the reason
	// A node checks a blob only as a whole, so it sends all of it.
	var at int64
	_, err = q.relayBlob(st.Recv, begin, func(data []byte) error {
		size := int64(len(data))
		wanted := data[min(max(from-at, 0), size):min(max(to-at, 0), size)]
		at += size
		return q.flushed(wanted)
	})
	return err
}

// byteRange returns the bytes that a Range header asks for. It ignores one that has several ranges or is malformed, as HTTP allows.
func byteRange(header string, size int64) (from, to int64, partial bool) {
	ranges, isBytes := strings.CutPrefix(header, "bytes=")
	first, last, _ := strings.Cut(ranges, "-")
	a, noFirst := strconv.ParseUint(first, 10, 62)
	b, noLast := strconv.ParseUint(last, 10, 62)
	switch {
	case !isBytes:
	case noFirst == nil && noLast == nil:
		return int64(a), min(int64(b)+1, size), true
	case noFirst == nil && last == "":
		return int64(a), size, true
	case first == "" && noLast == nil:
		return max(size-int64(b), 0), size, true
	}
	return 0, size, false
}

// beginUpload starts an upload, unless the namespace has the blob that the client offers to take from another repository.
func (q *registryRequest) beginUpload() error {
	if digest := q.param("mount"); images.IsDigest(digest) {
		_, err := call(q.request, &msg.RegistryBlob, q.about(digest))
		if err == nil {
			return q.created("blobs", digest)
		}
		if model.CodeOf(err) != model.CodeNotFound {
			return err
		}
	}
	q.reference = ""
	if q.param("digest") != "" {
		return q.finishUpload()
	}
	return q.uploadStep(msg.UploadAsk, http.StatusAccepted)
}

func (q *registryRequest) continueUpload() error {
	return q.uploadStep(msg.UploadAppend, http.StatusAccepted)
}

func (q *registryRequest) askUpload() error { return q.uploadStep(msg.UploadAsk, http.StatusNoContent) }

func (q *registryRequest) cancelUpload() error {
	return q.uploadStep(msg.UploadCancel, http.StatusNoContent)
}

func (q *registryRequest) uploadStep(op string, status int) error {
	err := q.upload(op, "")
	if err == nil {
		q.w.WriteHeader(status)
	}
	return err
}

func (q *registryRequest) finishUpload() error {
	digest := q.param("digest")
	if err := checkDigest(digest); err != nil {
		return err
	}
	if err := q.upload(msg.UploadAppend, digest); err != nil {
		return err
	}
	q.w.Header().Del("Range")
	return q.created("blobs", digest)
}

// upload passes the request on, and sets the headers that say where the upload stands.
func (q *registryRequest) upload(op, digest string) error {
	if q.reference == "" && q.r.Method != http.MethodPost {
		return model.Errorf(model.CodeNotFound, "the path names no upload")
	}
	first := &msg.UploadPart{WriteOptions: q.writeOptions(), Op: op, ID: q.reference, Offset: -1, Digest: digest}
	if header := q.r.Header.Get("Content-Range"); header != "" {
		var last int64
		_, err := fmt.Sscanf(strings.TrimPrefix(header, "bytes "), "%d-%d", &first.Offset, &last)
		if err != nil || first.Offset < 0 || q.r.ContentLength > 0 && q.r.ContentLength != last-first.Offset+1 {
			return &registryError{http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID", "Content-Range does not describe the body"}
		}
	}
	st, err := msg.RegistryUpload.Open(q.r.Context(), q.servers())
	if err != nil {
		return err
	}
	defer st.Close()
	if st.Send(first) == nil { // otherwise Recv returns the reason
		if err := q.sendChunk(st); err != nil {
			return &registryError{http.StatusBadRequest, "BLOB_UPLOAD_INVALID", "the upload broke off: " + err.Error()}
		}
	}
	status, err := st.Recv()
	if err != nil {
		return err
	}
	q.w.Header().Set("Location", q.pathOf("blobs/uploads/"+status.ID))
	q.w.Header().Set("Docker-Upload-Uuid", status.ID)
	q.w.Header().Set("Range", fmt.Sprint("0-", max(status.Size-1, 0)))
	if status.OutOfOrder {
		return &registryError{http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID", fmt.Sprint("the next chunk begins at byte ", status.Size)}
	}
	return nil
}

// sendChunk streams the request's body. It fails only if that cannot be read: if the stream ends early, Recv says why.
func (q *registryRequest) sendChunk(st *rpc.Stream[msg.UploadPart, msg.UploadStatus]) error {
	for q.r.ContentLength != 0 {
		buf := make([]byte, msg.ImagePartBytes) // a new buffer each time, because in-process messages are not copied
		n, err := fill(buf, q.r.Body)
		if n > 0 && st.Send(&msg.UploadPart{Data: buf[:n]}) != nil {
			return nil
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	_ = st.CloseSend() // a broken stream shows in Recv
	return nil
}
