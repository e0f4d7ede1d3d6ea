package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

const benchedApp = `app "app-%[1]d" {
  namespace = "team-%[2]d"
  image     = "nginx:1"
  count     = 0
  env { MODE = "normal" }
  secrets { KEY = "key-of-%[1]d" }
  domain "app-%[1]d.test" {}
}
`

// BenchmarkFiles plans the export of a cluster with many apps, of which none has instances.
func BenchmarkFiles(b *testing.B) {
	const teams = 10
	c := &appCluster{repairs: newInitialized(b, ""), figures: map[string][]float64{}}
	written, exported := b.TempDir(), b.TempDir()
	write := func(name, text string) {
		must(0, os.WriteFile(filepath.Join(written, name+".hcl"), []byte(text), 0o600))
	}
	write("set", `set "cluster" {}`)
	for team := range teams {
		write(fmt.Sprint("team-", team), fmt.Sprintf(`namespace "team-%d" {}`, team))
	}
	for i := range *manyApps {
		write(fmt.Sprint("app-", i), fmt.Sprintf(benchedApp, i, i%teams))
	}
	c.timeCommand("ms/apply", "apply", "-detach", written)
	settle()
	c.timeCommand("ms/export", "export", exported)
	for b.Loop() {
		c.timeCommand("ms/plan", "plan", exported)
	}
	for unit, figures := range c.figures {
		b.ReportMetric(middle(figures), unit)
	}
}
