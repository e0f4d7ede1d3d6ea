package stats

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

func TestChart(t *testing.T) {
	for want, values := range map[string]usage.Values{"▁▂ ▅█": {0, 10, usage.Gap(), 40, 70}, "▁▁": {0, 0}, " ": {usage.Gap()}, "": nil} {
		if got := chart(values); got != want {
			t.Errorf("%v: %q, want %q", values, got, want)
		}
	}
}

func TestAdviceIsOneCleanLine(t *testing.T) {
	var out strings.Builder
	o := &base.IO{Out: &out}
	printAdvice(o, []*usage.Group{{Group: "fits"}}, nil)
	if out.Len() > 0 {
		t.Errorf("without advice: %q", out.String())
	}
	advice := []*usage.Advice{{Task: "t", Memory: &usage.Change{Requested: 2048, Used: 180, Advised: 288}}}
	printAdvice(o, []*usage.Group{{Group: "g\x1b", Advice: advice}}, func(string) *model.Job { return nil })
	if got := out.String(); !strings.Contains(got, `group g\x1b asks for 2048 MB`) || !strings.HasSuffix(got, "write memory = 288.\n") {
		t.Error(got)
	}
	job := &model.Job{ID: "web", Meta: map[string]string{base.SetMeta: "shop"}, TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{{Name: "t"}}}}}
	got := setCommand(job, &usage.Group{Namespace: "team", Group: "g"}, advice[0])
	if got != " Or run: steppe set -namespace team shop/web -reserve-memory 288m" {
		t.Error(got)
	}
}
