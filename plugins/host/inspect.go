//go:build linux

package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-version"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
)

// Candidate is a program in a plugin folder.
type Candidate struct{ Name, Path string }

// Scan lists the programs in a plugin directory whose names, without ".exe", are among the configured names. The
// warnings cover programs without a configuration block, and blocks without a program. A missing directory counts
// as empty.
func Scan(dir string, names []string) (found []Candidate, warnings []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return nil, nil, fmt.Errorf("plugin folder: %w", err)
	}
	seen := map[string]bool{}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("%s is left out: %v", path, err))
			continue
		}
		if !info.Mode().IsRegular() || info.Mode().Perm()&0o111 == 0 {
			continue
		}
		name := strings.TrimSuffix(e.Name(), ".exe")
		if !slices.Contains(names, name) {
			warnings = append(warnings, fmt.Sprintf("%s is not loaded, as the configuration has no block plugin %q", path, name))
			continue
		}
		seen[name] = true
		found = append(found, Candidate{Name: name, Path: path})
	}
	for _, name := range names {
		if !seen[name] {
			warnings = append(warnings, fmt.Sprintf("plugin %q is configured and there is no such program in %s", name, dir))
		}
	}
	return found, warnings, nil
}

// Description is what a plugin says about itself.
type Description struct {
	Info    *plugins.Info
	Version *version.Version
	// Msgpack is its configuration, encoded; nil if it takes none.
	Msgpack []byte
}

// Inspect starts a plugin, reads its description, has it validate its configuration, and stops it.
func Inspect(ctx context.Context, o Options, config map[string]any) (found *Description, err error) {
	err = Use(ctx, o, config, func(_ *Process, d *Description) error {
		found = d
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// Use starts and configures a plugin, calls use, and stops the plugin.
func Use(ctx context.Context, o Options, config map[string]any, use func(*Process, *Description) error) error {
	o.Detach = false
	p, err := Launch(ctx, o)
	if err != nil {
		return err
	}
	d, err := initialize(ctx, p, config, plugins.Config{})
	if err == nil {
		err = use(p, d)
	}
	if err = errors.Join(err, p.Stop(ctx)); err != nil {
		return fmt.Errorf("plugin %s: %w", o.Name, err)
	}
	return nil
}

// initialize sets up a started plugin: it calls PluginInfo, ConfigSchema and SetConfig. The parameter rest holds
// the other fields for SetConfig.
func initialize(ctx context.Context, p *Process, config map[string]any, rest plugins.Config) (*Description, error) {
	base := proxy.NewBase(p.Conn())
	info, err := base.PluginInfo(ctx)
	if err != nil {
		return nil, fmt.Errorf("asking for its name and version: %w", err)
	}
	speaks := apiVersion(info.Type)
	if speaks == "" {
		return nil, fmt.Errorf("it is of type %d, neither a driver nor a device, network or storage plugin", info.Type)
	}
	if info.Name == "" {
		return nil, fmt.Errorf("it has no name")
	}
	if !compatible(info) {
		return nil, fmt.Errorf("it speaks the API versions %q, this agent speaks %q", info.APIVersions, speaks)
	}
	v, err := version.NewVersion(info.Version)
	if err != nil {
		return nil, fmt.Errorf("its version %q is not a semantic version: %w", info.Version, err)
	}
	schema, err := base.ConfigSchema(ctx)
	if err != nil {
		return nil, fmt.Errorf("asking for its configuration schema: %w", err)
	}
	encoded, err := DecodeConfig(schema, config, nil)
	if err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	rest.Msgpack, rest.APIVersion = encoded, speaks
	if err := base.SetConfig(ctx, &rest); err != nil {
		return nil, fmt.Errorf("it refuses its configuration: %w", err)
	}
	return &Description{Info: info, Version: v, Msgpack: encoded}, nil
}

// Newer reports whether a plugin from the plugin directory replaces the built-in one of the same name. It does
// unless its version is older.
func Newer(external, internal *version.Version) bool {
	return internal == nil || !external.LessThan(internal)
}
