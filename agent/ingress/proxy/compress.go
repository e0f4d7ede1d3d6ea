package proxy

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/net/http/httpguts"
)

// minCompressBytes is the smallest body that is compressed. A smaller one fits into one packet anyway.
const minCompressBytes = 1024

// compress changes a response to gzip, if that helps and the client accepts it.
func (x *exchange) compress(response *http.Response) {
	h := response.Header
	small := response.ContentLength >= 0 && response.ContentLength < minCompressBytes
	fixed := h["Content-Encoding"] != nil || h["Content-Range"] != nil || httpguts.HeaderValuesContainsToken(h["Cache-Control"], "no-transform")
	status := response.StatusCode
	if small || fixed || status < http.StatusOK || status == http.StatusNoContent || !compressible(h.Get("Content-Type")) {
		return
	}
	vary(h, "Accept-Encoding")
	if x.request.Method == http.MethodHead || status == http.StatusNotModified || !acceptsGzip(x.request.Header["Accept-Encoding"]) {
		return
	}
	h.Set("Content-Encoding", "gzip")
	for _, name := range []string{"Content-Length", "Accept-Ranges", "Content-Digest", "Repr-Digest"} {
		delete(h, name)
	}
	if tag := h.Get("Etag"); strings.HasPrefix(tag, `"`) { // a strong ETag promises identical bytes, so it must become weak
		h.Set("Etag", "W/"+tag)
	}
	body := &gzipBody{ReadCloser: response.Body}
	// Use stateless compression. Other levels hold almost a megabyte per response until the client has read it.
	body.writer, _ = gzip.NewWriterLevel(&body.ready, gzip.StatelessCompression) // the level is valid
	response.Body = body
	response.ContentLength = -1
}

func compressible(contentType string) bool {
	kind, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	kind = strings.TrimSpace(kind)
	if kind == "text/event-stream" || strings.HasPrefix(kind, "application/grpc") {
		return false
	}
	switch kind[strings.LastIndexAny(kind, "/+")+1:] {
	case "json", "xml", "yaml", "javascript", "x-javascript", "wasm", "ttf", "otf":
		return true
	}
	return strings.HasPrefix(kind, "text/")
}

func acceptsGzip(header []string) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.Join(header, ",")), ",") {
		if name, weight, _ := strings.Cut(strings.ReplaceAll(item, " ", ""), ";q="); name == "gzip" {
			q, _ := strconv.ParseFloat(weight, 64)
			return weight == "" || q > 0
		}
	}
	return false
}

// gzipBody compresses each part of a body as it arrives, and holds nothing back.
type gzipBody struct {
	io.ReadCloser
	writer *gzip.Writer // writes to the in-memory buffer ready, so it never fails
	ready  bytes.Buffer
	err    error
}

func (b *gzipBody) Read(data []byte) (n int, err error) {
	if b.ready.Len() == 0 && b.err == nil {
		n, b.err = b.ReadCloser.Read(data)
		_, _ = b.writer.Write(data[:n])
		if b.err == io.EOF {
			_ = b.writer.Close()
		}
	}
	if b.ready.Len() == 0 {
		return 0, b.err
	}
	return b.ready.Read(data)
}
