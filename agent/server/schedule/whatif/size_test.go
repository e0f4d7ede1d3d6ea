package whatif_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

func TestSizeIsCheckedBeforeTheWork(t *testing.T) {
	tier.CI(t)
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 2)
		defer c.stop()
		c.run(service("web", 1, 250))
		add := []*insight.Addition{{Count: 20_000, Like: insight.Selection{Node: nodes[0].ID}}}
		scale := []*insight.Scaling{{JobID: "web", Count: 100_000}}
		// The work would end at the missing job, with another error.
		missing := []*model.NamespacedID{{ID: "missing"}}
		for _, q := range []*insight.Question{
			{Add: add, Scale: scale, Stop: missing},
			{Add: add, Jobs: []*model.Job{service("new", 100_000, 250)}, Stop: missing},
		} {
			if _, err := c.ask(q); err == nil || !strings.Contains(err.Error(), "too many for a forecast") {
				t.Error(err)
			}
		}
		c.mustAsk(&insight.Question{Scale: scale}) // few of them have room
	})
}
