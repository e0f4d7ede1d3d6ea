package stats

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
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
	printAdvice(o, []*usage.Group{{Group: "fits"}})
	if out.Len() > 0 {
		t.Errorf("without advice: %q", out.String())
	}
	printAdvice(o, []*usage.Group{{Group: "g\x1b", Advice: []*usage.Advice{{Task: "t", Memory: &usage.Change{Requested: 2048, Used: 180, Advised: 288}}}}})
	if got := out.String(); !strings.Contains(got, `group g\x1b asks for 2048 MB`) || !strings.HasSuffix(got, "write memory = 288.\n") {
		t.Error(got)
	}
}
