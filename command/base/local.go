package base

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// The values of Command.Local: API paths that are probed to see whether the cluster would answer the command.
const (
	LocalTasks = "/v1/allocations"
	LocalAgent = "/v1/agent/servers"
)

// clusterPatience is how long a command waits for the cluster before it falls back to the local agent. It is long
// enough for an election.
const clusterPatience = 3 * time.Second

// useLocal switches the client to the socket of the machine's agent if the cluster does not answer, or if it wants a
// token and the user has none. Only root can use that socket.
func (o *IO) useLocal(probe string) {
	if probe == "" {
		return
	}
	cfg := o.Client.Config()
	if cfg.Token != "" && cfg.Token == os.Getenv(MCPTokenVariable) { // a coding agent does not get root's rights
		return
	}
	o.OnlyLocal = strings.HasPrefix(cfg.Address, "unix://") && filepath.Base(cfg.Address) == api.LocalSocket
	if cfg.Region != "" || o.Tunnel != nil || !isThisMachine(cfg.Address) {
		return
	}
	socket := filepath.Join(DataDir(), api.LocalSocket)
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	_ = conn.Close() // it was opened only to check that the user may connect
	ctx, cancel := context.WithTimeout(context.Background(), clusterPatience)
	defer cancel()
	why := "The cluster does not answer"
	switch _, err := o.Client.Get(ctx, probe, &api.Query{PerPage: 1}, nil); {
	case err == nil:
		return
	case model.CodeOf(err) == model.CodeDenied && cfg.Token == "":
		why = "You have no token"
	case ctx.Err() == nil && (!retry.NotRefused(err) || isRefused(err)):
		return
	}
	local, err := api.New(api.Config{Address: "unix://" + socket, Namespace: cfg.Namespace, NoBackup: cfg.NoBackup, NoWatch: cfg.NoWatch})
	if err != nil {
		return
	}
	o.Client = local
	o.OnlyLocal = true
	if probe == LocalTasks {
		o.Say("%s, so only this machine's tasks are seen.", why)
	}
}

// explainLocal adds to "not found" that only this machine was searched.
func (o *IO) explainLocal(err error) error {
	if o.OnlyLocal && model.CodeOf(err) == model.CodeNotFound {
		return fmt.Errorf("%w (only this machine was searched: if it runs on another, run the command there)", err)
	}
	return err
}

// isRefused reports whether nothing listens at the address, in which case it cannot be the local agent's.
func isRefused(err error) bool { return errors.Is(err, api.ErrNoAgent) }

// isThisMachine reports whether an address is the user's default, and one of this machine.
func isThisMachine(address string) bool {
	key := addressKey(address)
	if key != addressKey(saved().Default) && key != addressKey("") {
		return false
	}
	u, err := url.Parse(key)
	if err != nil {
		return false
	}
	addrs, _ := net.InterfaceAddrs()
	ip := net.ParseIP(u.Hostname())
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip.String()+"/") })
}

// saved returns the user's saved credentials. It ignores an unreadable file, because WithSaved reports that.
func saved() *credentials {
	dir, err := UserDir()
	if err != nil {
		return new(credentials)
	}
	c, _ := readCredentials(dir)
	return c
}

// DataDir returns the data directory of the user's default agent on this machine.
func DataDir() string { return cmp.Or(saved().DataDir, DefaultDataDir) }

// SaveDataDir saves the data directory of the agent at address, if that is the user's default agent.
func SaveDataDir(address, dir string) error {
	_, err := save(func(_ string, c *credentials) error {
		if c.Default == addressKey(address) {
			c.DataDir = dir
		}
		return nil
	})
	return err
}

// explainSavedToken tells the user which file a token came from, if the cluster rejected a saved one, or how to get the package's.
func (o *IO) explainSavedToken(err error) {
	if o.Client == nil || o.client.Token != "" || model.CodeOf(err) != model.CodeDenied {
		return
	}
	const replace = "That token is saved in %s. Put a valid one there, or set STEPPE_TOKEN, which takes precedence."
	cfg := o.Client.Config()
	packaged, unread := os.ReadFile(packageToken)
	switch dir, dirErr := UserDir(); {
	case cfg.Token == "" && isPackageAgent(cfg) && errors.Is(unread, fs.ErrPermission):
		o.Say("Only root and the group steppe may use this machine's agent. Use sudo, or run sudo usermod -aG steppe $USER and log in again.")
	case cfg.Token == "" || !errtext.Token.In(err):
	case o.ContextName != "":
		o.Say("To give the context a valid token: steppe login -with-token -context %s", Clean(o.ContextName))
	case cfg.Token == strings.TrimSpace(string(packaged)):
		o.Say(replace, packageToken)
	case dirErr == nil:
		o.Say(replace, filepath.Join(dir, credentialsFile))
	}
}
