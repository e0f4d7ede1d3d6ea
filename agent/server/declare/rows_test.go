package declare

import (
	"testing"

	"github.com/steppe-project/steppe/model/kinds"
)

func TestEveryKindHasARow(t *testing.T) {
	for _, kind := range kinds.All[1:] {
		r, exists := rows[kind.Name]
		if !exists || r.reads == nil || r.writes == nil || r.list == nil {
			t.Errorf("the kind %s lacks its rights or its list in rows", kind.Name)
		}
		if (r.remove == nil) == (r.stays == "") {
			t.Errorf("the kind %s must either be pruned, or say why it stays", kind.Name)
		}
		checkDocs(t, kind.Name, kind.Block())
	}
	if len(rows) != len(kinds.All)+1 { // jobs and Compose projects have a row, and sets have none
		t.Errorf("there are %d rows for %d kinds", len(rows), len(kinds.All))
	}
}

func checkDocs(t *testing.T, path string, b *kinds.Block) {
	for _, a := range b.Attributes {
		if a.Name == "" || a.Doc == "" || a.Type == "" {
			t.Errorf("an attribute of %s lacks its name, text or type: %+v", path, a)
		}
		if a.Block != nil {
			checkDocs(t, path+"."+a.Name, a.Block)
		}
	}
}
