// Command veth is an example of a network plugin. It gives each allocation an address of a /24 and a link to its
// machine, using the program ip. It publishes no ports: other machines need a route to the subnet.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

func main() { serve.Network(&veth{dir: "/run/steppe-veth"}) }

// veth keeps no state in memory, because its networks outlive its process. The network with the address
// SUBNET.N is a namespace mounted at dir/N@ID, and a boot removes both.
type veth struct {
	dir    string
	subnet netip.Prefix
	mu     sync.Mutex
}

// PluginInfo returns the plugin's name, which task groups select with mode = "plugin/NAME".
func (*veth) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeNetwork, Name: "veth", Version: "0.1.0", APIVersions: []string{plugins.NetworkVersion}}, nil
}

// ConfigSchema describes the config block in the agent's configuration.
func (*veth) ConfigSchema(context.Context) (*plugins.Spec, error) {
	return &plugins.Spec{Object: map[string]*plugins.Spec{"subnet": plugins.Attr("subnet", "string", true), "dir": plugins.Attr("dir", "string", false)}}, nil
}

// SetConfig changes nothing on the machine, because the agent also calls it just to check the configuration.
func (v *veth) SetConfig(_ context.Context, c *plugins.Config) error {
	var text bytes.Buffer
	if _, err := msgp.UnmarshalAsJSON(&text, c.Msgpack); err != nil {
		return err
	}
	config := struct {
		Subnet netip.Prefix
		Dir    string
	}{Dir: v.dir}
	if err := json.Unmarshal(text.Bytes(), &config); err != nil {
		return err
	}
	if !config.Subnet.Addr().Is4() || config.Subnet.Bits() != 24 {
		return fmt.Errorf("subnet = %q is not an IPv4 range of 24 bits", config.Subnet)
	}
	v.subnet = config.Subnet
	v.dir = config.Dir
	return nil
}

// Fingerprint decides whether the node offers the network.
func (v *veth) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	f := &plugins.Fingerprint{Health: plugins.Healthy, Description: "Healthy",
		Attributes: map[string]plugins.Attribute{"subnet": {String: new(v.subnet.String())}}}
	if _, err := exec.LookPath("ip"); err != nil || os.Geteuid() != 0 {
		f = &plugins.Fingerprint{Health: plugins.Unhealthy, Description: "it needs root and the program ip"}
	}
	out := make(chan *plugins.Fingerprint, 1)
	out <- f
	context.AfterFunc(ctx, func() { close(out) })
	return out, nil
}

// numbers returns the last byte of each network's address, by id.
func (v *veth) numbers() (map[string]int, error) {
	entries, err := os.ReadDir(v.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	out := map[string]int{}
	for _, e := range entries {
		number, id, _ := strings.Cut(e.Name(), "@")
		if n, err := strconv.Atoi(number); err == nil {
			out[id] = n
		}
	}
	return out, err
}

func (v *veth) status(id string, n int) *plugins.NetworkStatus {
	address := func(n int) string {
		a := v.subnet.Addr().As4()
		a[3] = byte(n)
		return netip.AddrFrom4(a).String()
	}
	return &plugins.NetworkStatus{
		ID: id, Path: filepath.Join(v.dir, strconv.Itoa(n)+"@"+id), Interface: "eth0", Address: address(n), Gateway: address(1), Direct: true,
	}
}

// The scripts get the namespace's path, its address, the gateway, and the name of the machine's end of the link.
const (
	attachScript = `mkdir -p "${1%/*}"; touch "$1"
mountpoint -q "$1" || unshare --net="$1" true
ip link del "$4" 2>/dev/null || true
ip link add "$4" up type veth peer name eth0 netns "$1"
ip address add "$3" peer "$2" dev "$4"
nsenter --net="$1" ip -batch - <<END
link set lo up
link set eth0 up
address add $2 peer $3 dev eth0
route add default via $3
END`
	checkScript  = `nsenter --net="$1" ip route show default | grep -q "$3"`
	detachScript = `ip link del "$4" 2>/dev/null || true
if mountpoint -q "$1"; then umount -l "$1"; fi
rm -f "$1"`
)

func (v *veth) run(ctx context.Context, script, id string, n int) error {
	s := v.status(id, n)
	out, err := exec.CommandContext(ctx, "sh", "-ec", script, "sh", s.Path, s.Address, s.Gateway, "example"+strconv.Itoa(n)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("network %s: %w: %s", id, err, bytes.TrimSpace(out))
	}
	return nil
}

// Attach is called again when the agent restarts, and must then keep the namespace and the address.
func (v *veth) Attach(ctx context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	if r.ID == "" || strings.Contains(r.ID, "/") {
		return nil, fmt.Errorf("%q is not the id of a network", r.ID)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	numbers, err := v.numbers()
	if err != nil {
		return nil, err
	}
	if n, exists := numbers[r.ID]; exists {
		if v.run(ctx, checkScript, r.ID, n) != nil {
			err = v.run(ctx, attachScript, r.ID, n)
		}
		return v.status(r.ID, n), err
	}
	used := map[int]bool{}
	for _, n := range numbers {
		used[n] = true
	}
	for n := 2; n < 255; n++ {
		if used[n] {
			continue
		}
		if err := v.run(ctx, attachScript, r.ID, n); err != nil {
			return nil, errors.Join(err, v.run(context.WithoutCancel(ctx), detachScript, r.ID, n))
		}
		return v.status(r.ID, n), nil
	}
	return nil, plugins.Recoverable(fmt.Errorf("all addresses of %s are in use", v.subnet))
}

// Check reports a network that is missing or incomplete.
func (v *veth) Check(ctx context.Context, id string) error {
	numbers, err := v.numbers()
	if err != nil {
		return err
	}
	return v.run(ctx, checkScript, id, numbers[id])
}

// Detach removes an allocation's network. It also succeeds if the network is already gone.
func (v *veth) Detach(ctx context.Context, id string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	numbers, err := v.numbers()
	if n, exists := numbers[id]; exists {
		return v.run(ctx, detachScript, id, n)
	}
	return err
}

// Attached lists the existing networks, so that the agent can find those whose allocation is gone.
func (v *veth) Attached(context.Context) (ids []string, err error) {
	numbers, err := v.numbers()
	for id := range numbers {
		ids = append(ids, id)
	}
	return ids, err
}
