package deploy

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/repos"
)

func TestDeletedPreviewsAreNamed(t *testing.T) {
	before := []*repos.Source{
		{App: "shop", Previews: []repos.Branch{{Name: "kept"}, {Name: "gone"}}},
		{App: "shop-admin", Previews: []repos.Branch{{Name: "other"}}},
	}
	var said strings.Builder
	sayDeleted(&base.IO{Err: &said}, before, &repos.Source{App: "shop", Previews: []repos.Branch{{Name: "kept"}}})
	if want := "The preview of \"gone\" is deleted with its data.\n"; said.String() != want {
		t.Errorf("said %q, want %q", said.String(), want)
	}
}
