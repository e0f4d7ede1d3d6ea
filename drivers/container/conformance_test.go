package container

import (
	"fmt"
	"os"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
	"github.com/steppe-project/steppe/plugins/suite"
)

func newAsPlugin() plugins.Driver {
	d, _ := newFake(nil)
	return d
}

func TestMain(m *testing.M) {
	if serve.Launched() {
		suite.Main(m, newAsPlugin)
		return
	}
	dir, err := os.MkdirTemp("", "layer")
	if err == nil {
		err = buildLayer(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "no image for the tests:", err)
		os.Exit(1)
	}
	os.Setenv(layerVar, dir)
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

func TestConformance(t *testing.T) {
	tier.CI(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	suite.All(t, newAsPlugin, suite.Options{PluginConfig: map[string]any{"data_dir": t.TempDir()}, Config: func(p suite.Program) map[string]any {
		if p.Missing {
			return map[string]any{"image": "test:1", "command": "/no/such/program"}
		}
		return map[string]any{"image": "test:1", "command": "/bin/sh", "args": []string{"-c", p.Shell()}}
	}})
}
