package cni

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/utils"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// Prefixes of the fingerprint's attributes.
const (
	// AttrNetwork is followed by the name of a network that can be used.
	AttrNetwork = "network."
	// AttrProblem is followed by the name of an unusable network, or of a file that defines no valid network. The attribute's
	// value is the reason.
	AttrProblem = "problem."
)

// maxFile bounds the size of a conflist.
const maxFile = 1 << 20

// catalog is the content of the configuration directory.
type catalog struct {
	networks map[string]*libcni.NetworkConfigList
	problems map[string]string
}

// scan reads the conflists. If several have the same network name, the one whose file name sorts first wins.
func (p *Provider) scan() catalog {
	c := catalog{networks: map[string]*libcni.NetworkConfigList{}, problems: map[string]string{}}
	entries, err := os.ReadDir(p.config.ConfigDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && os.Geteuid() == 0 {
		c.problems["cni_config_dir"] = err.Error()
	}
	files := map[string]string{} // by network
	for _, e := range entries {
		if e.IsDir() || !slices.Contains([]string{".conflist", ".conf", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		path := filepath.Join(p.config.ConfigDir, e.Name())
		list, err := readConflist(path)
		if err == nil && files[list.Name] != "" {
			err = fmt.Errorf("it is not used, because %s has the name %q too", files[list.Name], list.Name)
		}
		if err != nil {
			c.problems[e.Name()] = fmt.Sprintf("%s: %.*s", path, maxMessage, err)
			continue
		}
		files[list.Name] = e.Name()
		if err := p.usable(list); err != nil {
			c.problems[list.Name] = fmt.Sprintf("%s: %v", path, err)
			continue
		}
		c.networks[list.Name] = list
	}
	return c
}

// readConflist reads a conflist, or a file in the older format that configures a single CNI plugin.
func readConflist(path string) (*libcni.NetworkConfigList, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFile {
		return nil, errors.New("it is not a regular file of at most 1 MiB")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var head struct{ Name, CNIVersion, Type string }
	if err := json.Unmarshal(data, &head); err != nil {
		return nil, fmt.Errorf("it is not a conflist in JSON: %w", err)
	}
	if len(head.Name) > maxIDLength || utils.ValidateNetworkName(head.Name) != nil {
		return nil, fmt.Errorf(`its "name" must have 1 to %d letters, digits and _ . -`, maxIDLength)
	}
	if head.Type == "" {
		return libcni.NetworkConfFromFile(path)
	}
	single, err := libcni.NetworkPluginConfFromBytes(data)
	if err != nil {
		return nil, err
	}
	return &libcni.NetworkConfigList{Name: head.Name, CNIVersion: head.CNIVersion, Plugins: []*libcni.PluginConfig{single}}, nil
}

// usable returns an error if a conflist cannot work, as far as that can be checked without running a CNI plugin.
func (p *Provider) usable(list *libcni.NetworkConfigList) error {
	if known := version.All.SupportedVersions(); !slices.Contains(known, list.CNIVersion) {
		return fmt.Errorf(`its "cniVersion" is %.20q: write one that its programs know, such as "1.0.0"`, list.CNIVersion)
	}
	for _, c := range list.Plugins {
		for _, name := range []string{c.Network.Type, c.Network.IPAM.Type} {
			if name == "" {
				continue
			}
			if _, err := findProgram(name, p.config.Path); err != nil {
				return err
			}
		}
	}
	if os.Geteuid() != 0 {
		return errors.New("CNI networks need an agent that runs as root")
	}
	return nil
}

// find returns a network's conflist as one document, including the parts that were read from other files.
func (p *Provider) find(name string) (json.RawMessage, error) {
	c := p.scan()
	list := c.networks[name]
	switch {
	case list == nil && c.problems[name] != "":
		return nil, errors.New(c.problems[name])
	case list == nil:
		return nil, fmt.Errorf("no valid conflist in %s has that name: steppe node status names broken files", p.config.ConfigDir)
	}
	programs := seq.Map(list.Plugins, func(c *libcni.PluginConfig) json.RawMessage { return c.Bytes })
	return json.Marshal(map[string]any{"name": list.Name, "cniVersion": list.CNIVersion, "disableCheck": list.DisableCheck, "plugins": programs})
}

func (p *Provider) fingerprint() *plugins.Fingerprint {
	c := p.scan()
	f := &plugins.Fingerprint{Health: plugins.Healthy, Description: "Healthy", Attributes: map[string]plugins.Attribute{}}
	for name := range c.networks {
		f.Attributes[AttrNetwork+name] = plugins.Attribute{Bool: new(true)}
	}
	for name, problem := range c.problems {
		f.Attributes[AttrProblem+name] = plugins.Attribute{String: &problem}
	}
	return f
}

// Fingerprint implements plugins.Fingerprinter. It polls, because the directories may not exist yet, and because a
// machine has few inotify instances.
func (p *Provider) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	out := make(chan *plugins.Fingerprint, 1)
	last := p.fingerprint()
	out <- last
	go func() {
		defer close(out)
		for wake.Sleep(ctx, p.scanInterval) {
			next := p.fingerprint()
			if reflect.DeepEqual(next, last) {
				continue
			}
			last = next
			select {
			case out <- next:
			case <-ctx.Done():
			}
		}
	}()
	return out, nil
}
