package base

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
)

// DefaultDataDir is where init and join keep the state of a machine's agent.
const DefaultDataDir = "/var/lib/steppe"

// DefaultConfigDir is the configuration directory of an agent that runs as root.
const DefaultConfigDir = "/etc/steppe.d"

const credentialsFile = "credentials.json"

// packageToken is the file with the token of the package's agent. Root and the group steppe can read it.
var packageToken = DefaultConfigDir + "/token"

// isPackageAgent reports whether a client calls the address at which the package's agent listens.
func isPackageAgent(cfg api.Config) bool {
	return cfg.Dial == nil && addressKey(cfg.Address) == addressKey("")
}

// credentials holds a user's saved tokens and CA certificates, by agent address.
type credentials struct {
	Default   string            `json:",omitempty"` // the address when none is named
	DataDir   string            `json:",omitempty"` // data directory of the agent at Default, if it is on this machine
	Tokens    map[string]string `json:",omitempty"`
	Authority map[string]string `json:",omitempty"` // paths of CA certificate files
}

// addressKey normalizes an address. It keeps the scheme, so that a token saved for https is never sent in the
// clear.
func addressKey(address string) string {
	if address = cmp.Or(address, api.DefaultAddress); !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	host := strings.ToLower(u.Host)
	if port, ok := strings.CutPrefix(host, "localhost:"); ok {
		host = "127.0.0.1:" + port
	}
	return u.Scheme + "://" + host + strings.TrimSuffix(u.Path, "/")
}

// UserDir returns the directory of the user's own files.
func UserDir() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil { // boot scripts have no HOME
		if u, lookup := user.Current(); lookup == nil && u.HomeDir != "" {
			dir = filepath.Join(u.HomeDir, ".config")
			err = nil
		}
	}
	return filepath.Join(dir, "steppe"), err
}

func readCredentials(dir string) (*credentials, error) {
	c := new(credentials)
	path := filepath.Join(dir, credentialsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil && json.Unmarshal(text, c) != nil {
		err = fmt.Errorf("%s is damaged: repair or remove it", path)
	}
	return c, err
}

// WithSaved fills in, from the user's saved credentials, the settings that neither options nor the environment
// have set.
func (o *IO) WithSaved(cfg api.Config) api.Config {
	c := new(credentials)
	if dir, err := UserDir(); err == nil {
		if c, err = readCredentials(dir); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.ENOTDIR) {
			o.Say("Warning: saved tokens are not used: %v", err)
		}
	}
	cfg.Address = cmp.Or(cfg.Address, c.Default)
	key := addressKey(cfg.Address)
	if cfg.TLS.CACert == "" && cfg.TLS.CAPath == "" && strings.HasPrefix(key, "https:") {
		cfg.TLS.CACert = c.authorityOf(key)
		// Also trust the other saved CAs: the address may be that of another agent of a known cluster.
		for _, path := range with(c.Authority, "", filepath.Join(DefaultDataDir, "cluster-ca.pem")) {
			if pem, err := os.ReadFile(path); err == nil {
				cfg.TLS.MoreCAs += string(pem) + "\n" // an empty line ends a cluster's certificates
			}
		}
	}
	cfg.Token = cmp.Or(cfg.Token, o.contextToken(cfg.Address), c.Tokens[key])
	if cfg.Token == "" && isPackageAgent(cfg) {
		text, _ := os.ReadFile(packageToken) // explainSavedToken tells a user who may not read it
		cfg.Token = strings.TrimSpace(string(text))
	}
	return cfg
}

// with sets a key, or deletes it for an empty value.
func with(m map[string]string, key, value string) map[string]string {
	seq.Put(&m, key, value)
	if value == "" {
		delete(m, key)
	}
	return m
}

// SaveToken saves the user's token for one address, and returns the path of the file. An empty token deletes the saved one.
func SaveToken(address, token string) (path string, err error) {
	dir, err := save(func(_ string, c *credentials) error {
		c.Tokens = with(c.Tokens, addressKey(address), token)
		return nil
	})
	return filepath.Join(dir, credentialsFile), err
}

// SaveAuthority saves a CA certificate (PEM) that the user's commands will trust for an address, and returns its
// path.
func SaveAuthority(address string, pem []byte) (path string, err error) {
	name := authorityFile(pem)
	dir, err := save(func(dir string, c *credentials) error {
		key := addressKey(address)
		file := filepath.Join(dir, name)
		if before := c.Authority[key]; before != "" && before != file {
			delete(c.Tokens, key) // the address now belongs to another cluster, so drop the old token
		}
		c.Authority = with(c.Authority, key, file)
		return durable.WriteFile(file, pem, 0o644)
	})
	return filepath.Join(dir, name), err
}

func authorityFile(pem []byte) string {
	sum := sha256.Sum256(pem)
	return fmt.Sprintf("ca-%x.pem", sum[:8])
}

// SaveDefault sets the address that the user's commands use by default. It overwrites an existing one only if
// replace is true.
func SaveDefault(address string, replace bool) error {
	_, err := save(func(_ string, c *credentials) error {
		if replace || c.Default == "" {
			c.Default = addressKey(address)
		}
		return nil
	})
	return err
}

// save modifies the user's credentials file. Under sudo it also modifies the file of the user who ran sudo.
func save(change func(dir string, c *credentials) error) (dir string, err error) {
	if dir, err = UserDir(); err != nil {
		return "", err
	}
	named := os.Getenv("XDG_CONFIG_HOME") != ""
	return AlsoForSudoCaller(dir, filepath.Join(".config", "steppe"), named, func(dir string) error { return saveIn(dir, change) })
}

// AlsoForSudoCaller calls write for path. Under sudo, unless named is set, it also calls write for inHome, a path relative to
// the home directory of the user who ran sudo. Writes in that home directory use that user's permissions. It returns the last
// path written.
func AlsoForSudoCaller(path, inHome string, named bool, write func(path string) error) (string, error) {
	caller, err := user.LookupId(os.Getenv("SUDO_UID"))
	if err != nil || !savesForSudoCaller || os.Geteuid() != 0 || caller.Uid == "0" {
		return path, write(path)
	}
	if !subpath.Below(path, caller.HomeDir) {
		if err := write(path); err != nil || named {
			return path, err
		}
		path = filepath.Join(caller.HomeDir, inHome)
	}
	return path, asUser(caller, func() error { return write(path) })
}

func saveIn(dir string, change func(dir string, c *credentials) error) error {
	return rewrite(filepath.Join(dir, credentialsFile), func() (any, error) {
		c, err := readCredentials(dir)
		if err != nil {
			return nil, err
		}
		return c, change(dir, c)
	})
}

// rewrite replaces a JSON file that only its owner may read. It calls content under a lock, so that no other command can write
// the file meanwhile.
func rewrite(path string, content func() (any, error)) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	unlock, err := LockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := content()
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(text, '\n'), 0o600)
}

// WithoutSecrets removes the variables that may contain tokens from an agent's environment, because its tasks may
// inherit it.
func WithoutSecrets(env []string) []string {
	return slices.DeleteFunc(env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains([]string{"STEPPE_BACKUP_KEY", "STEPPE_JOIN_TOKEN", "STEPPE_TOKEN", MCPTokenVariable,
			"NOMAD_TOKEN", "SUDO_COMMAND", "SSH_ORIGINAL_COMMAND"}, name)
	})
}
