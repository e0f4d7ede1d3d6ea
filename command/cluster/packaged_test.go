//go:build linux

package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/packaging"
)

func TestPackageClosesAnAgentThatIsAlone(t *testing.T) {
	for more, closes := range map[string]bool{
		"": true, `log_level = "debug"`: true,
		`acl { enabled = false }`: false, `acl { enabled = true }`: false, `bind_addr = "192.0.2.1"`: false, `server { bootstrap_expect = 3 }`: false,
	} {
		m := &machine{configDir: t.TempDir(), options: options{dataDir: t.TempDir()}}
		token := filepath.Join(m.configDir, config.TokenFile)
		for name, text := range map[string]string{configFile: packaging.Config, "with.hcl": `data_dir = "` + m.dataDir + "\"\n" + more} {
			if err := os.WriteFile(filepath.Join(m.configDir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.closePackaged(); err != nil || durable.Exists(token) != closes {
			t.Fatalf("%q: there is a token: %v; %v", more, !closes, err)
		}
		if !closes {
			continue
		}
		cfg := config.Default()
		if err := config.Load([]string{m.configDir}, cfg); err != nil || !cfg.ACL.Enabled || cfg.Key() == "" {
			t.Errorf("%q: the agent stays open: %v", more, err)
		}
		for _, name := range []string{config.TokenFile, config.PackageFile} {
			if info, err := os.Stat(filepath.Join(m.configDir, name)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("others can read %s: %v", name, err)
			}
		}
		first, _ := os.ReadFile(token)
		err := m.closePackaged()
		if second, _ := os.ReadFile(token); err != nil || string(first) != string(second) {
			t.Errorf("an upgrade has changed the token: %v", err)
		}
		if err := m.dropPackaged(nil); err != nil || durable.Exists(token) || len(m.configFiles()) != 2 {
			t.Errorf("a join leaves the token: %v", err)
		}
	}
}
