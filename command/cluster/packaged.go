//go:build linux

package cluster

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/internal/durable"
)

const packageHeader = "# Keeps the machine's other users out of its agent. The first management token is in the file " + config.TokenFile + ".\n" +
	"# steppe init and steppe join remove both files. Any other file here overrides this one.\n"

// closePackaged gives the package's agent access control, and a key without which its other ports would stay open to every user.
// It leaves alone an agent that has decided on access control, or that may have peers.
func (m *machine) closePackaged() error {
	if err := m.locate(); err != nil {
		return err
	}
	settings := filepath.Join(m.configDir, config.PackageFile)
	cfg := config.Default()
	if err := config.Load(m.configFiles(), cfg); err != nil {
		return err
	}
	alone := cfg.Server.Enabled && cfg.Server.BootstrapExpect == 1 && net.ParseIP(cfg.BindAddr).IsLoopback() &&
		cfg.Addresses.HTTP+cfg.Addresses.RPC+cfg.Addresses.Serf == ""
	if !alone || cfg.ChoosesACL() || durable.Exists(settings) || durable.Exists(filepath.Join(cfg.DataDir, repair.GuardedFile)) {
		return nil
	}
	text := packageHeader
	if cfg.Key() == "" && !cfg.TLS.RPC {
		key := make([]byte, authority.KeyBytes)
		_, _ = rand.Read(key) // never fails
		text += `encrypt = "` + base64.StdEncoding.EncodeToString(key) + "\"\n"
	}
	// The token comes first, so that access control is never on while anybody could claim it.
	if err := durable.WriteFile(filepath.Join(m.configDir, config.TokenFile), []byte(uuid.NewString()+"\n"), 0o600); err != nil {
		return err
	}
	return durable.WriteFile(settings, []byte(text+"acl {\n  enabled = true\n}\n"), 0o600)
}

// dropPackaged removes the package's key and token. If the state is kept, its server replaces that token by the new cluster's.
func (m *machine) dropPackaged(dir *datadir.Dir) error {
	path := filepath.Join(m.configDir, config.TokenFile)
	if !durable.Exists(filepath.Join(m.configDir, config.PackageFile)) {
		return nil
	}
	token, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if m.token != "" && durable.Exists(m.dir().Path("server/raft")) {
		if err := dir.Write(trust.ReplacedFile, "replaces "+strings.TrimSpace(string(token))); err != nil {
			return err
		}
	}
	return errors.Join(durable.Remove(path), durable.Remove(filepath.Join(m.configDir, config.PackageFile)))
}
