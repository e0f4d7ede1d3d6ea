package job

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestDatabaseGoesAfterItsApp(t *testing.T) {
	groups := []*model.TaskGroup{{Name: "g"}}
	database := &model.Job{ID: "shop-db", TaskGroups: groups}
	app := &model.Job{ID: "shop", TaskGroups: groups, Settings: []*model.Setting{{Group: "g", Database: "shop-db"}}}
	if got := dependentsFirst([]*model.Job{database, app}); got[0] != app || got[1] != database {
		t.Errorf("%s goes before %s", got[0].ID, got[1].ID)
	}
}
