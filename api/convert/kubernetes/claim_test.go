package kubernetes

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

func claimWith(spec string) string {
	return "{kind: PersistentVolumeClaim, metadata: {name: pg}, spec: {resources: {requests: {storage: 1Gi}}, " + spec + "}}\n---\n"
}

func persistent(name, spec string) string {
	return "{kind: PersistentVolume, metadata: {name: " + name + "}, spec: {accessModes: [ReadWriteMany], " + spec + "}}\n---\n"
}

const (
	nfsExport = "capacity: {storage: 5Gi}, mountOptions: [hard, nfsvers=4.1], nfs: {server: nas, path: /pg}"
	fastClass = "{kind: StorageClass, metadata: {name: fast}, provisioner: rbd.example.com, parameters: {csi.storage.k8s.io/fstype: xfs}}\n---\n"
)

var usesClaim = withVolume("persistentVolumeClaim: {claimName: pg}", "")

// withStorage returns the options of a cluster that has the plugin ceph, and these volumes of every name.
func withStorage(stored convert.Stored) convert.Options {
	return convert.Options{
		Plugins: func() []*model.CSIPlugin { return []*model.CSIPlugin{{ID: "ceph", Provider: "rbd.example.com"}} },
		Stored:  func(convert.VolumeQuery) convert.Stored { return stored },
	}
}

func TestClaimsChooseTheirVolumes(t *testing.T) {
	none, host := withStorage(convert.Stored{}), withStorage(convert.Stored{Host: true})
	gone := withStorage(
		convert.Stored{CSI: &model.CSIVolume{PluginID: "gone", RequestedCapabilities: []*model.CSIVolumeCapability{{AccessMode: model.AccessMultiWriter}}}})
	share := withStorage(convert.Stored{CSI: &model.CSIVolume{PluginID: model.NFSPlugin, ExternalID: "other:/x"}})
	templates := workloadOf("StatefulSet", "volumeClaimTemplates: [{metadata: {name: d}, spec: {storageClassName: ceph}}],",
		"", "volumeMounts: [{name: d, mountPath: /d}]")
	many := claimWith("accessModes: [ReadWriteMany]") + usesClaim
	for _, c := range []struct {
		cluster  convert.Options
		manifest string
		want     []string
	}{
		{none, withVolume("nfs: {server: 'fd00::1', path: /a/, readOnly: true}", ""), []string{`create = true nfs = "[fd00::1]:/a"`, `"/v" read_only = true`}},
		{none, claimWith("storageClassName: ceph, dataSource: {kind: PersistentVolumeClaim, name: old}") + usesClaim, []string{`clone_id = "old"`}},
		{none, claimWith("dataSource: {kind: PersistentVolumeClaim, name: old}") + usesClaim, []string{"# refused", "CSI plugin copies the claim"}},
		{none, claimWith("storageClassName: ceph, dataSource: {kind: VolumeSnapshot, name: old}") + usesClaim, []string{"# refused", "snapshot_id"}},
		{none, claimWith("storageClassName: ceph, volumeMode: Block") +
			strings.NewReplacer("volumeMounts", "volumeDevices", "mountPath", "devicePath").Replace(usesClaim),
			[]string{`attachment_mode = "block-device"`, `destination = "/v"`}},
		{none, claimWith("storageClassName: ceph, volumeMode: Block") + usesClaim, []string{"# refused", "volumeDevices are for"}},
		{none, withVolume("nfs: {server: nas}", ""), []string{"error f:5: Deployment web: nfs needs a server and an absolute path"}},
		{none, claimWith("storageClassName: ceph") + usesClaim, []string{`create = true plugin_id = "ceph" size = 1024 access_mode = "single-node-writer"`}},
		{none, claimWith("storageClassName: ceph, accessModes: [ReadWriteMany]") + usesClaim, []string{`"multi-node-multi-writer"`}},
		{none, claimWith("storageClassName: ceph, accessModes: [ReadOnlyMany]") + usesClaim, []string{`"multi-node-reader-only" read_only = true`}},
		{none, fastClass + claimWith("storageClassName: fast") + usesClaim, []string{`plugin_id = "ceph"`, `fs_type = "xfs"`}},
		{none, fastWith("pool: a, csi.storage.k8s.io/node-stage-secret-name: ceph"), []string{`pool = "a"`, `"secrets/ceph"`}},
		{none, fastWith("csi.storage.k8s.io/secret-name: a, csi.storage.k8s.io/secret-namespace: ceph"), []string{"not from ceph"}},
		{none, fastWith("csi.storage.k8s.io/secret-name: a, csi.storage.k8s.io/node-stage-secret-name: b"),
			[]string{"refused f:1: StorageClass fast: parameters"}},
		{none, claimWith("storageClassName: slow") + usesClaim, []string{`type = "host"`, `no CSI plugin with the id "slow"`}},
		{none, templates, []string{`source = "d-web" create = true plugin_id = "ceph" per_alloc = true`}},
		{none, persistent("a", nfsExport) + many, []string{`source = "pg" create = true nfs = "nas:/pg"`, `mount_flags = ["hard", "nfsvers=4.1"]`}},
		{none, persistent("a", nfsExport) + persistent("b", "capacity: {storage: 2Gi}, nfs: {server: nas, path: /b}") + many,
			[]string{`"nas:/b"`, "a: no claim is bound"}},
		{none, persistent("a", nfsExport+", claimRef: {name: another}") + many, []string{`type = "host"`}},
		{none, persistent("a", nfsExport+", storageClassName: manual") + many, []string{`type = "host"`}},
		{none, persistent("a", "csi: {driver: nfs.csi.k8s.io, volumeHandle: x, volumeAttributes: {server: nas, share: /s}}") +
			claimWith("volumeName: a") + usesClaim, []string{`nfs = "nas:/s"`}},
		{none, persistent("a", "csi: {driver: rbd.example.com, volumeHandle: vol-1}") + claimWith("volumeName: a") + usesClaim,
			[]string{`"external_id":"vol-1","id":"pg","namespace":"default","plugin_id":"ceph"`, `type = "csi" source = "pg" access_mode`}},

		// A volume that exists may hold data, and is kept.
		{host, claimWith("storageClassName: ceph") + usesClaim,
			[]string{`type = "host"`, "differs f:1: PersistentVolumeClaim pg: the claim stays the host volume"}},
		{host, templates, []string{`type = "host"`, "stays the host volume"}},
		{host, persistent("a", nfsExport) + many, []string{`type = "host"`, "stays the host volume"}},
		{gone, claimWith("storageClassName: gone") + usesClaim,
			[]string{`plugin_id = "gone"`, "stays the CSI volume", `access_mode = "single-node-multi-writer"`}},
		{gone, claimWith("storageClassName: ceph") + usesClaim, []string{`plugin_id = "gone"`, `stays with the plugin "gone"`}},
		{share, usesClaim, []string{`type = "csi" source = "pg" }`}},
		{share, persistent("a", nfsExport) + many, []string{`refused f:3: PersistentVolumeClaim pg: the volume "pg" exists, and is not nas:/pg`}},
	} {
		got := strings.Join(strings.Fields(outcomeWith(t, c.manifest, c.cluster)), " ")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s\nlacks %s:\n%s", c.manifest, want, got)
			}
		}
	}
}

func TestParametersOfAClassMatterOnlyForNewVolumes(t *testing.T) {
	files := strings.Replace(fastClass, "xfs", "xfs, pool: a", 1) + claimWith("storageClassName: fast") + usesClaim
	for _, stored := range []convert.Stored{{Host: true}, {CSI: &model.CSIVolume{PluginID: "ceph"}}} {
		if got := outcomeWith(t, files, withStorage(stored)); strings.Contains(got, "refused") {
			t.Errorf("%+v:\n%s", stored, got)
		}
	}
}

func TestVolumeAndClaimFileByFile(t *testing.T) {
	volume, claim := persistent("a", nfsExport), claimWith("accessModes: [ReadWriteMany]")
	want := applied(t, volume+claim+usesClaim)["web"]
	if !strings.Contains(want, "nas:/pg") {
		t.Fatal(want)
	}
	other := strings.Replace(claim, "name: pg", "name: other", 1)
	for _, files := range [][]string{{volume, claim, usesClaim}, {claim, volume, usesClaim}, {volume, claim, other, claim, usesClaim}} {
		if got := applied(t, files...)["web"]; got != want {
			t.Errorf("%q gives\n%s", files, got)
		}
	}
}

func TestClaimKeepsItsPluginWhileThatIsGone(t *testing.T) {
	m := &memory{}
	r, err := Apply([]convert.Source{{Name: "f", Data: []byte(fastClass + claimWith("storageClassName: fast"))}}, withStorage(convert.Stored{}), m)
	if err != nil {
		t.Fatal(err)
	}
	m.records = r.Records
	r, err = Apply([]convert.Source{{Name: "g", Data: []byte(usesClaim)}}, convert.Options{}, m)
	if err != nil {
		t.Fatal(err)
	}
	saysSo := slices.ContainsFunc(r.Notes, func(n convert.Note) bool { return strings.Contains(n.Text, `made by the plugin "ceph"`) })
	if !strings.Contains(string(r.Jobs[0].HCL), `"ceph"`) || !saysSo {
		t.Errorf("%v\n%s", r.Notes, r.Jobs[0].HCL)
	}
}

// fastWith returns a class with further parameters, and a claim of it.
func fastWith(parameters string) string {
	return strings.Replace(fastClass, "xfs", "xfs, "+parameters, 1) + claimWith("storageClassName: fast") + usesClaim
}
