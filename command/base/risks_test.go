package base

import (
	"testing"

	"github.com/steppe-project/steppe/model/loss"
)

func TestOnlyWorseRisksAreNew(t *testing.T) {
	on := func(name string, r loss.Risk) *loss.Outlook {
		return &loss.Outlook{Machines: []loss.Machine{{Name: name, Risks: []loss.Risk{r}}}}
	}
	total, recent := loss.Risk{App: "shop", Harm: loss.Total, Down: true}, loss.Risk{App: "shop", Harm: loss.Recent, Down: true}
	promoted := loss.Risk{App: "shop", Harm: loss.Recent}
	for name, c := range map[string]struct {
		before, after *loss.Outlook
		want          int
	}{
		"a first volume":          {&loss.Outlook{}, on("m1", total), 1},
		"it has moved":            {on("m1", total), on("m2", total), 0},
		"it gets a copy":          {on("m1", total), on("m1", promoted), 0},
		"it loses its copy":       {on("m1", recent), on("m1", total), 1},
		"auto_promote is off":     {on("m1", promoted), on("m1", recent), 1},
		"an app on a lone server": {&loss.Outlook{}, on("m1", loss.Risk{App: "shop", Harm: loss.NoLeader, Down: true}), 0},
	} {
		if got := newRisks(c.before, c.after); len(got) != c.want {
			t.Errorf("%s: got %q, want %d", name, got, c.want)
		}
	}
}
