package cni

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containernetworking/cni/libcni"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

const (
	recordSuffix = ".json"
	// insideLink is the name of the interface in each namespace.
	insideLink = "eth0"
	// portMappings is the capability of a program that publishes ports.
	portMappings = "portMappings"
)

var errDamaged = errors.New("the record of a network is damaged")

// record is the persisted state of a network, with everything needed to run CNI DEL.
type record struct {
	ID       string
	Conflist json.RawMessage
	// Path is cni_path at the time of ADD.
	Path  []string
	Args  [][2]string
	Ports []mapping
	// Status is nil until ADD has succeeded.
	Status *plugins.NetworkStatus
}

// mapping is an element of portMappings, as CNI's conventions define it.
type mapping struct {
	HostPort      int    `json:"hostPort"`
	ContainerPort int    `json:"containerPort"`
	Protocol      string `json:"protocol"`
	HostIP        string `json:"hostIP,omitempty"`
}

// mappings converts ports to CNI port mappings. It leaves out soft (optional) ports, because a CNI program would take over such
// a port even if another process listens on it.
func mappings(ports []plugins.PublishedPort) []mapping {
	var out []mapping
	for _, p := range ports {
		p.HostIP = cmp.Or(p.HostIP, map[string]string{"ipv4": "0.0.0.0", "ipv6": "::"}[p.Family])
		otherFamily := p.Family != "" && strings.Contains(p.HostIP, ":") != (p.Family == "ipv6")
		if p.Soft || otherFamily {
			continue
		}
		for _, protocol := range slices.Compact([]string{cmp.Or(p.Protocol, "tcp"), cmp.Or(p.Protocol, "udp")}) {
			out = append(out, mapping{HostPort: p.HostPort, ContainerPort: cmp.Or(p.To, p.HostPort), Protocol: protocol, HostIP: p.HostIP})
		}
	}
	return out
}

func mapsPorts(list *libcni.NetworkConfigList) bool {
	return slices.ContainsFunc(list.Plugins, func(c *libcni.PluginConfig) bool { return c.Network.Capabilities[portMappings] })
}

// arguments returns the value of CNI_ARGS. It includes IgnoreUnknown, because most CNI programs would otherwise refuse
// arguments that are meant for another program.
func arguments(args map[string]string) ([][2]string, error) {
	out := [][2]string{{"IgnoreUnknown", "true"}}
	for _, name := range seq.SortedKeys(args) {
		if strings.ContainsAny(name, ";=") || strings.Contains(args[name], ";") {
			return nil, fmt.Errorf("the argument %q cannot be passed: CNI separates arguments with ; and names from values with =", name)
		}
		out = append(out, [2]string{name, args[name]})
	}
	return out, nil
}

func (r *record) list() (*libcni.NetworkConfigList, error) {
	list, err := libcni.NetworkConfFromBytes(r.Conflist)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", errDamaged, r.ID, err)
	}
	return list, nil
}

func (r *record) runtime(namespace string) *libcni.RuntimeConf {
	c := &libcni.RuntimeConf{ContainerID: r.ID, NetNS: namespace, IfName: insideLink, Args: r.Args}
	if len(r.Ports) > 0 {
		c.CapabilityArgs = map[string]any{portMappings: r.Ports}
	}
	return c
}

func (p *Provider) recordPath(id string) string {
	return filepath.Join(p.config.StateDir, id+recordSuffix)
}

// load reads a network's record. It returns nil if there is none.
func (p *Provider) load(id string) (*record, error) {
	data, err := os.ReadFile(p.recordPath(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := new(record)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", errDamaged, p.recordPath(id), err)
	}
	return r, nil
}

func (p *Provider) save(r *record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(p.config.StateDir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(p.recordPath(r.ID), data, 0o600)
}
