package httpapi

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestCSISecretsArriveIntact(t *testing.T) {
	var got msg.CSIVolumeIDRequest
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.CSIVolumeDelete, func(_ context.Context, r *msg.CSIVolumeIDRequest) (*msg.WriteMeta, error) {
			got = *r
			return &msg.WriteMeta{Index: 3}, nil
		})
	})
	c, err := api.New(api.Config{Address: h.URL})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"key": "a,b=c\nd", "user": "me"}
	err = c.CSI().Delete(t.Context(), "team", "pg[0]", want)
	if err != nil || got.ID != "pg[0]" || got.Namespace != "team" || !maps.Equal(got.Secrets, want) {
		t.Errorf("own client: %+v, %v", got, err)
	}

	const path = "/v1/volume/csi/pg[1]/delete"
	_, err = c.Delete(t.Context(), path, &api.Query{Header: http.Header{"X-Nomad-Csi-Secrets": {"key=YQ==,mons=a,b"}}}, nil)
	if err != nil || got.ID != "pg[1]" || !maps.Equal(got.Secrets, map[string]string{"key": "YQ==", "mons": "a,b"}) {
		t.Errorf("existing clients: %+v, %v", got, err)
	}
	_, err = c.Delete(t.Context(), path, &api.Query{Header: http.Header{"X-Nomad-Csi-Secrets": {"hunter2"}}}, nil)
	if model.CodeOf(err) != model.CodeInvalid || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a header without a key: %v", err)
	}
}

func TestCSIVolumeOfAnOldClient(t *testing.T) {
	var got msg.CSIVolumeRequest
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.CSIVolumeRegister, func(_ context.Context, r *msg.CSIVolumeRequest) (*msg.CSIVolumeResponse, error) {
			got = *r
			return &msg.CSIVolumeResponse{Volume: &model.CSIVolumeStatus{CSIVolume: r.Volume}}, nil
		})
	})
	resp, body := do(t, "PUT", h.URL+"/v1/volume/csi/pg", `{"Volumes":[{"Namespace":"team","AccessMode":"single-node-writer","AttachmentMode":"file-system"}]}`)
	if resp.StatusCode != http.StatusOK || got.Volume.ID != "pg" || got.Namespace != "team" {
		t.Fatalf("%d %s: %+v", resp.StatusCode, body, got)
	}
	if all := got.Volume.RequestedCapabilities; len(all) != 1 || all[0].AccessMode != model.AccessWriter {
		t.Errorf("capabilities %+v", all)
	}
	if resp, body := do(t, "PUT", h.URL+"/v1/volume/csi/pg", `{"ID":"pg"}`); resp.StatusCode != http.StatusBadRequest {
		t.Errorf("a body without Volumes: %d %s", resp.StatusCode, body)
	}
}
