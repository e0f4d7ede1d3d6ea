package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/model/operation"
)

// VolumeArchiveTrailer is the HTTP trailer of an export that has its VolumeArchive as JSON.
const VolumeArchiveTrailer = "X-Steppe-Archive"

// VolumeArchive describes an export or import of a host volume.
type VolumeArchive struct {
	// Files counts all entries but directories, and Size the bytes of files.
	Files, Size int64
	// SetAside is where on the volume's node an import has put the data that it replaced.
	SetAside string `json:",omitempty"`
	// Warnings names what was left out.
	Warnings []string
	// Operation follows an import, and ends when the volume's services serve again. It is nil if no job mounts the volume.
	Operation *operation.Operation `json:",omitempty"`
}

// VolumeExport is a streaming tar archive. Read fails if the transfer breaks. The caller must close it.
type VolumeExport struct {
	io.ReadCloser
	response *http.Response
}

// Summary describes the archive once Read has returned io.EOF. It is nil if a proxy has dropped the trailer.
func (e *VolumeExport) Summary() *VolumeArchive {
	var summary *VolumeArchive
	if json.Unmarshal([]byte(e.response.Trailer.Get(VolumeArchiveTrailer)), &summary) != nil {
		return nil
	}
	return summary
}

// Export streams a consistent, point-in-time archive of a volume.
func (v Volumes) Export(ctx context.Context, namespace, id string) (*VolumeExport, error) {
	resp, err := v.c.Do(ctx, http.MethodGet, "/v1/volume/host/"+esc(id)+"/archive", &Query{Namespace: namespace}, nil)
	if err != nil {
		return nil, err
	}
	return &VolumeExport{ReadCloser: resp.Body, response: resp}, nil
}

// Import replaces the data of a volume with a tar archive, which may be compressed with gzip or zstd. It removes the
// first strip elements of each name. Nothing changes unless the whole archive arrives.
func (v Volumes) Import(ctx context.Context, namespace, id string, archive io.Reader, strip int) (*VolumeArchive, error) {
	path := "/v1/volume/host/" + esc(id) + "/archive"
	q := &Query{Namespace: namespace, Params: map[string]string{"strip": strconv.Itoa(strip)}}
	resp, err := v.c.Do(ctx, http.MethodPut, path, q, struct{ io.Reader }{archive}) // hide Close: the caller closes the archive
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var out VolumeArchive
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		return nil, answerFault(ctx, path, err)
	}
	return &out, nil
}
