package job

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestAutoscaleEditsTheScalingBlock(t *testing.T) {
	g := &model.TaskGroup{Name: "g", Count: 3}
	for _, c := range []struct{ args, want string }{
		{"-off", "is not autoscaled"},
		{"-cpu 70", "give -max"},
		{"-max 9 -cpu 70", "3 of 3 to 9, true: cpu 70"},
		{"-min 4 -in-flight 2.5", "4 of 4 to 9, true: cpu 70 in_flight 2.5"},
		{"-off", "4 of 4 to 9, false: cpu 70 in_flight 2.5"},
		{"-cpu 0", "4 of 4 to 9, true: in_flight 2.5"},
		{"-in-flight NaN", "take a number"},
		{"-in-flight 0", "would have no target"},
	} {
		a, flags := &autoscaling{}, flag.NewFlagSet("", flag.ContinueOnError)
		a.Flags(flags)
		if err := flags.Parse(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}
		err := a.edit(g, a.settings())
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%d of %d to %d, %t:", g.Count, g.Scaling.Min, g.Scaling.Max, g.Scaling.Enabled)
			for _, m := range g.Scaling.AllMetrics() {
				got += fmt.Sprint(" ", m.Name, " ", float64(m.Percent)+m.Average)
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.args, got, c.want)
		}
	}
}
