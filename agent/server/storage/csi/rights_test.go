package csi

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestTeamGetsNoDataOfAnother(t *testing.T) {
	nfs := func(export string) model.CSIVolume {
		return model.CSIVolume{PluginID: model.NFSPlugin, ExternalID: export}
	}
	team := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: []acl.Capability{acl.CSIWriteVolume}}}}
	for name, c := range map[string]struct {
		volume  model.CSIVolume
		exports []string
		want    model.Code
	}{
		"its own clone":           {volume: model.CSIVolume{PluginID: plugin, CloneID: "own"}},
		"a foreign clone":         {volume: model.CSIVolume{PluginID: plugin, CloneID: "ext-data"}, want: model.CodeDenied},
		"its own snapshot":        {volume: model.CSIVolume{PluginID: plugin, SnapshotID: "of-own"}},
		"a foreign snapshot":      {volume: model.CSIVolume{PluginID: plugin, SnapshotID: "of-data"}, want: model.CodeDenied},
		"a free export":           {volume: nfs("nas:/export/bb")},
		"a foreign export":        {volume: nfs("192.0.2.1:/export/b/"), want: model.CodeDenied},
		"its parent":              {volume: nfs("nas:/"), want: model.CodeDenied},
		"a listed export":         {volume: nfs("nas:/export/b/x"), exports: []string{"nas:/export/b"}},
		"a way out of the listed": {volume: nfs("nas:/export/a/../c"), exports: []string{"nas:/export/a"}, want: model.CodeInvalid},
	} {
		play(t, func(s *stage) {
			s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team", Capabilities: &tenancy.Capabilities{NFSExports: c.exports}}})
			s.create(volume(model.AccessWriter))
			s.Must(&fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: "default", ID: "b", PluginID: model.NFSPlugin, ExternalID: "nas:/export/b"}})
			s.Must(&fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: "team", ID: "own", PluginID: plugin, ExternalID: "ext-own"}})
			r := &msg.CSIVolumeRequest{WriteOptions: msg.WriteOptions{Namespace: "team"}, Volume: c.volume}
			r.Volume.ID = "new"
			r.Volume.RequestedCapabilities = volume(model.AccessWriter).RequestedCapabilities
			if _, err := s.h.create(rpc.WithPrincipal(s.t.Context(), team), r); model.CodeOf(err) != c.want {
				t.Errorf("%s: got %v, want the code %q", name, err, c.want)
			}
		})
	}
}
