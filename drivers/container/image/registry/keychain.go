package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
)

// DockerHub is the default registry, for image names without a host.
const DockerHub = "docker.io"

// dockerHubServer is Docker Hub's name in Docker's configuration.
const dockerHubServer = "https://index.docker.io/v1/"

const helperTimeout = 30 * time.Second

// Keychain looks up credentials in Docker's configuration. It replaces authn.DefaultKeychain, which cannot be
// given a file, has no timeout for credential helpers, and quotes their output in errors.
type Keychain struct {
	// Config is the path of Docker's config.json; "" = the user's own.
	Config string
	// Helper is asked last, for every registry: docker-credential-<Helper>.
	Helper string
}

// dockerConfig holds the credential settings of config.json.
type dockerConfig struct {
	Auths       map[string]json.RawMessage // an entry is decoded when it is needed
	CredsStore  string
	CredHelpers map[string]string
}

// Find returns the credentials for a repository, or nil if there are none.
func (k Keychain) Find(ctx context.Context, host, repository string) (*Credentials, error) {
	conf, path, err := k.read()
	if err != nil {
		return nil, err
	}
	if helper, ok := longest(conf.CredHelpers, host, repository); ok {
		return ask(ctx, helper, host)
	}
	if auth, ok := longest(conf.Auths, host, repository); ok {
		if c, err := decodeEntry(auth, path, host); c != nil || err != nil {
			return c, err
		}
	}
	for _, helper := range []string{conf.CredsStore, k.Helper} {
		if helper == "" {
			continue
		}
		if c, err := ask(ctx, helper, host); c != nil || err != nil {
			return c, err
		}
	}
	return nil, nil
}

// read reads Docker's configuration. A missing file is an error only if k.Config names it.
func (k Keychain) read() (dockerConfig, string, error) {
	var conf dockerConfig
	path := cmp.Or(k.Config, defaultConfig())
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && k.Config == "" {
		return conf, path, nil
	}
	if err != nil {
		return conf, path, fmt.Errorf("registry credentials: %w", err)
	}
	if err := json.Unmarshal(data, &conf); err != nil { // not wrapped: the error could quote secrets from the file
		return conf, path, fmt.Errorf("registry credentials: %s is not in the format of Docker's config.json", path)
	}
	return conf, path, nil
}

// defaultConfig is the file that docker login writes for this process's user. A systemd unit
// has no HOME, so the user database is asked too.
func defaultConfig() string {
	if dir := os.Getenv("DOCKER_CONFIG"); dir != "" {
		return filepath.Join(dir, "config.json")
	}
	home := os.Getenv("HOME")
	if home == "" {
		u, err := user.Current()
		if err != nil {
			return ""
		}
		home = u.HomeDir
	}
	return filepath.Join(home, ".docker", "config.json")
}

// decodeEntry decodes one entry of auths. It returns nil if the entry has no secret because a helper stores it.
func decodeEntry(entry json.RawMessage, path, host string) (*Credentials, error) {
	c := &Credentials{Source: path}
	if err := json.Unmarshal(entry, &c.AuthConfig); err != nil {
		return nil, fmt.Errorf("registry credentials: the entry of %s in %s is not base64 of name:password", host, path)
	}
	if c.Username == "" && c.IdentityToken == "" && c.RegistryToken == "" {
		return nil, nil
	}
	return c, nil
}

// longest returns the entry whose key is the longest prefix of host/repository.
func longest[T any](entries map[string]T, host, repository string) (found T, ok bool) {
	best := -1
	want := host + "/" + repository + "/"
	for key, entry := range entries {
		_, name, hasScheme := strings.Cut(key, "://")
		if !hasScheme {
			name = key
		}
		name = strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(name, "/"), "/v1"), "/v2")
		switch name {
		case "index.docker.io", "registry-1.docker.io":
			name = DockerHub
		}
		if strings.HasPrefix(want, name+"/") && len(name) > best {
			best = len(name)
			found = entry
			ok = true
		}
	}
	return found, ok
}

// ask runs a Docker credential helper. It returns nil if the helper has no credentials for the host.
func ask(ctx context.Context, helper, host string) (*Credentials, error) {
	program := "docker-credential-" + helper
	if strings.ContainsAny(helper, `/\`) {
		return nil, fmt.Errorf("registry credentials: %q is not a valid name for a credential helper", helper)
	}
	server := host
	if host == DockerHub {
		server = dockerHubServer
	}
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "get")
	cmd.Stdin = strings.NewReader(server)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) && bytes.Contains(append(out, exit.Stderr...), []byte("credentials not found")) {
		return nil, nil
	}
	if err != nil { // leave out the helper's output, which could contain secrets
		return nil, fmt.Errorf("registry credentials: %s get: %w; install or repair it, or take it out of credsStore and credHelpers in Docker's config.json",
			program, err)
	}
	var answer struct{ Username, Secret string }
	if err := json.Unmarshal(out, &answer); err != nil {
		return nil, fmt.Errorf("registry credentials: %s gave an answer that cannot be parsed", program)
	}
	if answer.Username == "<token>" {
		return &Credentials{AuthConfig: authn.AuthConfig{IdentityToken: answer.Secret}, Source: program}, nil
	}
	return Password(answer.Username, answer.Secret, program), nil
}
