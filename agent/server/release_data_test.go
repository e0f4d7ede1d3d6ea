package server_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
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
