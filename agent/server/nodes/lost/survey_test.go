package lost

import (
	"context"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

type noBackups struct{ Backups }

func (noBackups) HasBackup(context.Context, *model.HostVolume) bool { return false }

func TestOnlyDisposableDataIsGivenUp(t *testing.T) {
	preview := &tenancy.Namespace{Name: "preview-shop-fix", Meta: map[string]string{repos.MetaPreview: "default/shop"}}
	store := state.New()
	x := store.Begin(1)
	_ = x.Do(func() error {
		x.Put(preview)
		for _, namespace := range []string{preview.Name, model.DefaultNamespace} {
			x.Put(&model.HostVolume{ID: namespace, Namespace: namespace, Name: "data", NodeID: "n1", PluginID: model.VolumePlugin, State: model.VolumeReady})
		}
		return nil
	})
	x.Publish()

	h, plan := &Handlers{cfg: Config{Store: store, Backups: noBackups{}}}, &loss.Plan{NodeID: "n1"}
	if err := h.survey(t.Context(), store.Snapshot(), plan, false); err != nil || len(plan.Data) != 2 {
		t.Fatalf("the plan has %+v: %v", plan.Data, err)
	}
	for _, d := range plan.Data {
		if givenUp := d.Source == loss.Empty && d.Problem == ""; givenUp != (d.Namespace == preview.Name) {
			t.Errorf("the plan has %+v", d)
		}
	}
}
