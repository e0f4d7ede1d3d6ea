package query

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestAlertsOfAnEarlierNamespaceAreHidden(t *testing.T) {
	store := state.New()
	x := store.Begin(9)
	x.Put(&tenancy.Namespace{Name: "team", CreateIndex: 5})
	x.Put(&alert.Alert{ID: "old", Namespace: "team", EndedAt: 1, CreateIndex: 4})
	x.Put(&alert.Alert{ID: "new", Namespace: "team", EndedAt: 1, CreateIndex: 6})
	x.Publish()
	reader := rpc.WithPrincipal(t.Context(), &acl.Principal{
		Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: []acl.Capability{acl.ReadJob}}},
	})
	q := New(Config{Store: store, Consensus: memlog.New()})
	out, err := q.alertList(reader, &msg.AlertQuery{QueryOptions: msg.QueryOptions{Namespace: "team"}, All: true})
	if err != nil || len(out.Alerts) != 1 || out.Alerts[0].ID != "new" {
		t.Errorf("got %+v, %v; want only the new alert", out, err)
	}
}

func TestFullDiskNamesOnlyTheReadersVolumes(t *testing.T) {
	store := state.New()
	x := store.Begin(9)
	x.Put(&model.HostVolume{ID: "1", Namespace: "team", Name: "uploads"})
	x.Put(&model.HostVolume{ID: "2", Namespace: "other", Name: "merger"})
	x.Put(&alert.Alert{ID: "a", Kind: alert.DiskFull, NodeID: "n", Cause: "volume 1 is large, and volume 2 grows"})
	x.Publish()
	reader := rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{
		{Resource: acl.Node, Capabilities: []acl.Capability{acl.Read}},
		{Resource: acl.Namespace, Name: "team", Capabilities: msg.VolumeList.Needs.AnyOf},
	}})
	out, err := New(Config{Store: store, Consensus: memlog.New()}).alertList(reader, &msg.AlertQuery{})
	const want = `volume "uploads" of namespace "team" is large, and volume 2 grows`
	if err != nil || len(out.Alerts) != 1 || out.Alerts[0].Cause != want {
		t.Errorf("got %+v, %v; want the cause %q", out, err, want)
	}
}
