//go:build linux

package doctor

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

func TestTryTunnels(t *testing.T) {
	srv := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	expect := func(want string) {
		t.Helper()
		if got := fmt.Sprint(tryTunnels(t.Context(), srv.Caller(), "a", "")); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	expect("[{tunnels warning not tried")

	status := &mesh.Status{Config: mesh.Config{Mode: mesh.Off, Port: 4650}}
	for _, id := range []string{"a", "b"} {
		status.Nodes = append(status.Nodes, &mesh.NodeStatus{ID: id, Name: id, Status: model.NodeStatusReady, Supported: true, Blocks: []string{""}})
	}
	link := mesh.Link{NodeID: "b", Problem: "no answer"}
	rpc.Handle(srv, msg.MeshStatus, func(context.Context, *msg.StatusRequest) (*msg.MeshStatusResponse, error) {
		return &msg.MeshStatusResponse{Status: status}, nil
	})
	rpc.Handle(srv, msg.ClientMeshProbe, func(context.Context, *msg.MeshProbeRequest) (*msg.MeshProbeResponse, error) {
		return &msg.MeshProbeResponse{Links: []mesh.Link{link}}, nil
	})
	expect("[]")
	status.Config.Mode = mesh.On
	expect("[{tunnels failed a does not reach b through the cluster's network (no answer): open 4650/udp")
	link.RoundTrip = 1
	expect("[{tunnels ok")
	link = mesh.Link{NodeID: "a", Blocked: true, Problem: "rejected"}
	expect("[{tunnels failed b does not reach a through the cluster's network: rejected}")
	link = mesh.Link{NodeID: "b"}
	status.Nodes[1].Problem = "a VPN"
	expect("[{tunnels failed a does not reach b through the cluster's network, which does not work there: a VPN}")
	status.Nodes[0].Problem = "a route overlaps"
	expect("[{tunnels failed the cluster's network does not work on a: a route overlaps")
}
