package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/model"
)

// wayBack is the advice for an agent that has lost its cluster membership.
const wayBack = "To bring the machine back with its volumes, run steppe join ADDRESS TOKEN here (steppe join-token create prints that line). " +
	"If no server is left, run steppe reset -force and steppe init, and restore a snapshot"

// checkCertified stops an agent set up by init or join from starting without its certificate, because it would
// serve plain HTTP. It runs before anything is opened.
func (a *Agent) checkCertified() error {
	if a.cfg.Dev || a.cfg.TLS.RPC || !a.cfg.Managed() {
		return nil
	}
	path := trust.Dir(a.cfg.DataDir).Path(trust.AgentFile)
	if _, err := os.Stat(path); os.IsNotExist(err) {
		return model.Errorf(model.CodeInvalid, "this agent belongs to no cluster: its certificate %s is missing. %s", path, wayBack)
	}
	return nil
}

// checkFounding keeps a server that was set up by `steppe init` or `steppe join` from accidentally bootstrapping a new cluster,
// in which the first caller could claim the management token. Bootstrapping is allowed only while the file with the operator's
// token exists. `steppe init` writes that file, and the bootstrap removes it.
func (a *Agent) checkFounding() error {
	if err := a.seedToken(); err != nil {
		return err
	}
	if a.srv.host.Bootstrapped() || a.cfg.Dev || !a.cfg.Managed() {
		return nil
	}
	if token, err := a.dir.Read(trust.FoundingFile); token != "" || err != nil {
		return err
	}
	if len(a.joinAddrs()) == 0 {
		return model.Errorf(model.CodeInvalid, "this server's log is missing from %s, and it does not found a second cluster. %s", a.cfg.DataDir, wayBack)
	}
	a.cfg.Server.BootstrapExpect = 0
	return nil
}

// seedToken hands the package's token to a server that is about to turn access control on, also after a reset. Otherwise the first
// caller could claim the management token.
func (a *Agent) seedToken() error {
	i := slices.IndexFunc(a.cfg.Files, func(path string) bool { return filepath.Base(path) == config.PackageFile })
	if i < 0 || a.cfg.Dev || !a.cfg.ACL.Enabled || a.srv.host.Bootstrapped() && a.guarded.IsSet() {
		return nil
	}
	token, err := os.ReadFile(filepath.Join(filepath.Dir(a.cfg.Files[i]), config.TokenFile))
	if err != nil {
		return fmt.Errorf("the first management token cannot be read: %w. Write a new UUID into that file, which only root should read", err)
	}
	return a.dir.Write(trust.FoundingFile, strings.TrimSpace(string(token)))
}
