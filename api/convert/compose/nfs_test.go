package compose

import (
	"os"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

func TestNFSVolumes(t *testing.T) {
	inProject(t, nil)
	const usual = "driver_opts: {type: nfs, o: 'addr=10.0.0.1,rw,nolock', device: ':/export/a'}"
	share := convert.Stored{CSI: &model.CSIVolume{PluginID: model.NFSPlugin, ExternalID: "nas:/b"}}
	for _, c := range []struct {
		stored convert.Stored
		volume string
		want   []string
	}{
		{volume: usual, want: []string{`type = "csi" source = "p_vv" create = true nfs = "10.0.0.1:/export/a"`, `mount_flags = ["rw", "nolock"]`}},
		{volume: "driver_opts: {type: nfs4, device: 'nas:/a'}", want: []string{`nfs = "nas:/a"`, `["nfsvers=4"]`}},
		{volume: "driver_opts: {type: nfs4, o: 'addr=fd00::1, vers=4.2', device: /a}", want: []string{`nfs = "[fd00::1]:/a"`, `["vers=4.2"]`}},
		{volume: "driver_opts: {type: nfs, o: 'addr=', device: ':/a'}",
			want: []string{"refused c.yaml:4: volume vv: driver_opts: an NFS volume needs o: addr=SERVER"}},
		{volume: "driver_opts: {type: cifs, device: //nas/a}", want: []string{"refused c.yaml:4: volume vv: driver_opts: only NFS"}},
		{convert.Stored{Host: true}, usual, []string{"refused c.yaml:4: volume vv: driver_opts: p_vv is a host volume, which may hold data"}},
		{share, usual, []string{"refused c.yaml:4: volume vv: driver_opts: the volume p_vv exists, and is not 10.0.0.1:/export/a"}},
		{share, "external: true", []string{`type = "csi" source = "vv" }`}},
		{share, "", []string{`type = "csi" source = "p_vv" }`, "differs c.yaml:4: volume vv: the cluster's CSI or NFS volume"}},
	} {
		must(t, os.WriteFile("c.yaml", []byte("services:\n  a: {image: app, volumes: ['vv:/d']}\nvolumes:\n  vv: {"+c.volume+"}\n"), 0o600))
		o := convert.Options{Project: "p", Stored: func(convert.VolumeQuery) convert.Stored { return c.stored }}
		contains(t, outcome(t, o, "c.yaml"), c.want...)
	}
}
