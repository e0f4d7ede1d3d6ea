//go:build linux

package cluster

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
)

// withNames are the names under which the file given with -with, here or to init, may be copied into the configuration directory.
var withNames = []string{"with.hcl", "with.json", config.SharedFile}

// configFiles returns the files of the configuration directory, in the order in which the agent reads them. It leaves out
// config.PackageFile, which is no setting of the operator, and which init and join remove.
func (m *machine) configFiles() []string {
	var out []string
	entries, _ := os.ReadDir(m.configDir) // a new machine has none
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); !e.IsDir() && e.Name() != config.PackageFile && (ext == ".hcl" || ext == ".json") {
			out = append(out, filepath.Join(m.configDir, e.Name()))
		}
	}
	return out
}

// settings returns the configuration file that an earlier init or join wrote, or nil if there is none. It keeps the operator's
// edits, but removes the settings that are specific to the old cluster.
func (m *machine) settings() (*hclwrite.File, error) {
	path := filepath.Join(m.configDir, configFile)
	if m.configDir == "" || !config.IsManaged(path) {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f, faults := hclwrite.ParseConfig(text, path, hcl.InitialPos)
	if faults.HasErrors() {
		return nil, refuse("%w\nCorrect that file, or move it away", faults)
	}
	f.Body().RemoveAttribute("encrypt")
	for _, block := range f.Body().Blocks() {
		switch block.Type() {
		case "server":
			block.Body().RemoveAttribute("bootstrap_expect")
			block.Body().RemoveAttribute("retry_join")
		case "client":
			block.Body().RemoveAttribute("servers")
		}
	}
	return f, nil
}

// forgetCluster takes the cluster's key and addresses out of the configuration.
func (m *machine) forgetCluster() error {
	if m.configDir == "" {
		return nil
	}
	if err := durable.Remove(filepath.Join(m.configDir, unfinishedFile)); err != nil {
		return err
	}
	f, _ := m.settings() // error ignored: no agent can start with a broken file, and join reports it
	if f == nil {
		return nil
	}
	if server := f.Body().FirstMatchingBlock("server", nil); server != nil {
		server.Body().RemoveAttribute("retry_join_wan")
	}
	return durable.WriteFile(filepath.Join(m.configDir, configFile), f.Bytes(), 0o600)
}

// recall reuses the settings of an earlier init or join, except where options override them.
func (m *machine) recall(namedDataDir bool) error {
	f, err := m.settings()
	if f == nil {
		return err
	}
	m.before = config.Default()
	if err := config.Load(m.configFiles(), m.before); err != nil {
		return err
	}
	if !namedDataDir && m.before.DataDir != "" {
		m.dataDir = m.before.DataDir
	}
	if m.server && !base.Given(m.flags, "client") {
		m.client = m.before.Client.Enabled
	}
	return nil
}

// settingsLost reports whether the file that init or join wrote is missing or empty, and the remaining files, such as
// the copy of the file given with -with, do not configure an agent by themselves.
func (m *machine) settingsLost() bool {
	own := filepath.Join(m.configDir, configFile)
	text, err := os.ReadFile(own)
	if m.configDir == "" || len(bytes.TrimSpace(text)) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	additions := slices.DeleteFunc(m.configFiles(), func(path string) bool {
		return path == own || slices.Contains(withNames, filepath.Base(path))
	})
	cfg := config.Default()
	return config.Load(additions, cfg) == nil && cfg.DataDir == "" && !cfg.Server.Enabled && !cfg.Client.Enabled
}
