package server_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestDroppedVolumeIsNamedAndComesBack(t *testing.T) {
	bubble(t, testDroppedVolumeIsNamedAndComesBack)
}

func testDroppedVolumeIsNamedAndComesBack(t *testing.T) {
	s := newShop(t, 1)
	s.addData()
	site := withData(web("a"))
	site.TaskGroups[0].Count, site.TaskGroups[0].Volumes["data"].AccessMode = 0, model.AccessSingleWriter
	s.await(s.begin(deploy("one", site)), apps.Live)
	site = web("b")
	site.TaskGroups[0].Count = 0
	out, err := msg.ObjectsWrite.Call(t.Context(), s.call, deploy("one", site))
	s.must(out, err)
	if got := strings.Join(out.Warnings, "\n"); !strings.Contains(got, "web no longer mounts the volume data") {
		t.Errorf("got the warnings %q, want one of the volume", got)
	}
	s.await(out.Release.Number, apps.Live)
	s.must(s.rollBack(0))
	s.want("the volumes", len(s.job("web").TaskGroups[0].Volumes), 1)
}

func TestReleaseCommandOnAVolumeThatCannotBeCopied(t *testing.T) {
	bubble(t, testReleaseCommandOnAVolumeThatCannotBeCopied)
}

func testReleaseCommandOnAVolumeThatCannotBeCopied(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	files := model.CSIVolume{Namespace: model.DefaultNamespace, ID: "files", PluginID: model.NFSPlugin, State: model.VolumeReady}
	s.must(s.host.Propose(t.Context(), proposal.Of(&fsm.PutCSIVolume{Volume: files})))
	write := func(backup *bool) (*msg.ObjectsWriteResponse, error) {
		site := web("b")
		site.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"files": {
			Name: "files", Type: model.VolumeTypeCSI, Source: "files", AccessMode: "multi-node-multi-writer", AttachmentMode: "file-system", Backup: backup,
		}}
		return msg.ObjectsWrite.Call(t.Context(), s.call, withCommand(deploy("one", site)))
	}
	_, err := write(nil)
	s.wantText(err, "may change the CSI or NFS volume files")
	out, err := write(new(false))
	s.must(out, err)
	s.wantText(strings.Join(out.Release.Steps, "\n"), "excluded from backups")
}

func TestNoServiceHidesADatabase(t *testing.T) { bubble(t, testNoServiceHidesADatabase) }

func testNoServiceHidesADatabase(t *testing.T) {
	s := newShop(t, 1)
	plain, other := web("a"), worker("other", "a")
	plain.Meta[model.MetaSearch] = "shop_default"
	other.TaskGroups[0].Services = []*model.Service{{Name: "db.shop_default"}}
	attached := plain.Copy()
	apps.Units(attached)[0].SetSecret("DATABASE_URL", "db")
	s.await(s.begin(deploy("one", plain, other)), apps.Live)
	_, err := msg.ObjectsWrite.Call(t.Context(), s.call, deploy("one", attached))
	s.wantText(err, `its database db would lead to the job "other"`)

	s.await(s.begin(deploy("one", attached, worker("other", "a"))), apps.Live)
	_, err = msg.ObjectsWrite.Call(t.Context(), s.call, deploy("one", other))
	s.wantText(err, `its database db would lead to the job "other"`)

	s.register(other) // a clash that exists stops no release
	s.await(s.begin(deploy("two", attached, other)), apps.Live)
}
