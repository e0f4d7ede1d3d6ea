package agent

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/agent"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/repair"
)

// A dev agent works below the directories it is given and removes only its own.
func TestDevKeepsGivenDirectories(t *testing.T) {
	data, allocs := t.TempDir(), filepath.Join(t.TempDir(), "new")
	if err := os.Mkdir(filepath.Join(data, "client"), 0o700); err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.SetDev(data)
	cfg.Client.AllocDir = allocs
	remove, err := devDirs(cfg)
	if err != nil || filepath.Dir(cfg.DataDir) != data || filepath.Dir(cfg.Client.AllocDir) != allocs || cfg.PluginDir != data+"/plugins" {
		t.Fatalf("%v: %s, %s, %s", err, cfg.DataDir, cfg.Client.AllocDir, cfg.PluginDir)
	}
	remove()
	for dir, want := range map[string]int{data: 1, data + "/client": 0, allocs: 0} {
		if left, err := os.ReadDir(dir); err != nil || len(left) != want {
			t.Errorf("%s holds %v: %v", dir, left, err)
		}
	}
}

// A volume that could not be unmounted loses no file when a dev agent ends.
func TestDevRemovesNothingThroughAMount(t *testing.T) {
	cfg := config.Default()
	cfg.SetDev(t.TempDir())
	remove, err := devDirs(cfg)
	volume := t.TempDir()
	target := filepath.Join(cfg.DataDir, "mount")
	if err := errors.Join(err, os.Mkdir(target, 0o700), os.WriteFile(volume+"/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount(volume, target, "", syscall.MS_BIND, ""); err != nil {
		t.Skip("mounts need root: ", err)
	}
	defer syscall.Unmount(target, 0)
	remove()
	if _, err := os.Stat(volume + "/file"); err != nil {
		t.Error(err)
	}
}

// Options lie over the configuration, also those that switch something off.
func TestGivenOptionsCount(t *testing.T) {
	conf := func() *config.Config {
		c := config.Default()
		c.Server.Enabled = true
		c.Client.Enabled = true
		c.LogJSON = true
		c.Server.BootstrapExpect = 3
		c.Client.NodeClass = "big"
		return c
	}
	for args, want := range map[string]func(*config.Config){
		"":                    func(*config.Config) {},
		"-server=false":       func(c *config.Config) { c.Server.Enabled = false },
		"-client=false":       func(c *config.Config) { c.Client.Enabled = false },
		"-log-json=false":     func(c *config.Config) { c.LogJSON = false },
		"-bootstrap-expect=0": func(c *config.Config) { c.Server.BootstrapExpect = 0 },
		"-node-class=":        func(c *config.Config) { c.Client.NodeClass = "" },
		"-node-class=small":   func(c *config.Config) { c.Client.NodeClass = "small" },
	} {
		r, fs := &run{}, flag.NewFlagSet("agent", flag.ContinueOnError)
		r.Flags(fs)
		got, wanted := conf(), conf()
		want(wanted)
		if err := fs.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if err := r.apply(got); err != nil {
			t.Fatal(err)
		}
		if got.Server.Enabled != wanted.Server.Enabled || got.Client.Enabled != wanted.Client.Enabled || got.LogJSON != wanted.LogJSON ||
			got.Server.BootstrapExpect != wanted.Server.BootstrapExpect || got.Client.NodeClass != wanted.Client.NodeClass {
			t.Errorf("%q was not taken", args)
		}
	}
}

func TestAnOpenAgentMustBeAskedFor(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"base.hcl":                      "server { enabled = true }\nadvertise {\nhttp = \"192.0.2.1\"\nrpc = \"192.0.2.1\"\nserf = \"192.0.2.1\"\n}",
		"on.hcl":                        "acl { enabled = true }",
		"off.hcl":                       "acl { enabled = false }",
		"off.json":                      `{"acl": {"enabled": false}}`,
		"ttl.hcl":                       `acl { token_ttl = "1s" }`,
		"http.hcl":                      `addresses { http = "127.0.0.1" }`,
		"guarded/" + repair.GuardedFile: "true",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for args, starts := range map[string]bool{
		"":                   false,
		"-config ttl.hcl":    false,
		"-config http.hcl":   false, // the RPC port is still open, and not encrypted
		"-data-dir fresh":    false,
		"-dev":               true,
		"-bind 127.0.0.1":    true,
		"-config on.hcl":     true,
		"-config off.hcl":    true,
		"-config off.json":   true,
		"-acl-enabled":       true,
		"-acl-enabled=false": true,
		"-data-dir guarded":  true,
	} {
		r, fs := &run{}, flag.NewFlagSet("agent", flag.ContinueOnError)
		r.Flags(fs)
		if err := fs.Parse(strings.Fields("-config base.hcl " + args)); err != nil {
			t.Fatal(err)
		}
		cfg, err := r.configuration()
		if err != nil {
			t.Fatal(err)
		}
		if err := agent.CheckClosed(cfg); starts && err != nil || !starts && !strings.Contains(fmt.Sprint(err), "acl { enabled = true }") {
			t.Errorf("%q: got %v, want a start: %v", args, err, starts)
		}
	}
}

func TestOptionsOfOtherAgents(t *testing.T) {
	for args, want := range map[string]string{
		"-vault-enabled=false": "[] <nil>", "-consul-token secret": "[-consul-token has no effect",
	} {
		fs := flag.NewFlagSet("agent", flag.ContinueOnError)
		(&run{}).Flags(fs)
		if err := fs.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(checkOthers(fs)); !strings.HasPrefix(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %s", args, got)
		}
	}
}
