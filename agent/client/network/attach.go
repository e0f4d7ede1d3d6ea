package network

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// shortIDLength is the length of an abbreviated allocation id, which is also the default hostname in its network.
const shortIDLength = 8

// Attacher gives allocations their networks.
type Attacher struct {
	// Exposure must be set before the first use.
	Exposure Exposure
	// Named provides the CNI and plugin networks that groups select by name. If the node has any, set it before the first use.
	Named Named
	// Created must be set before the first use, if the node has third-party drivers.
	Created Created
	// Admit is called before networks are made, and Changed after some were made or removed. Both may be replaced
	// before the first use.
	Admit   func(context.Context) error
	Changed func()

	plugin func(context.Context) (plugins.Network, error)
	caps   func(ctx context.Context, driver string) (*plugins.Capabilities, error)
	spared sync.Map // ids of the networks passed to Spare
	// providers maps each allocation that has networks to its provider's key in Named, or to "" for the built-in bridge.
	providers sync.Map
}

var _ attach.Provider = (*Attacher)(nil)

// NewAttacher returns an Attacher that creates networks through plugin. caps returns a driver's capabilities, or
// nil if the node lacks the driver, in which case the task fails when it starts.
func NewAttacher(plugin func(context.Context) (plugins.Network, error),
	caps func(ctx context.Context, driver string) (*plugins.Capabilities, error)) *Attacher {
	return &Attacher{plugin: plugin, caps: caps, Admit: func(context.Context) error { return nil }, Changed: func() {}}
}

// contained returns which of a group's drivers give their tasks a network namespace of their own.
func (h *Attacher) contained(ctx context.Context, g *model.TaskGroup) (map[string]bool, error) {
	out := map[string]bool{}
	for _, t := range g.Tasks {
		if _, known := out[t.Driver]; known {
			continue
		}
		c, err := h.caps(ctx, t.Driver)
		if err != nil {
			return nil, err
		}
		out[t.Driver] = c != nil && c.Images && slices.Contains(c.NetModes, plugins.NetTask)
	}
	return out, nil
}

// Attach implements attach.Provider.
func (h *Attacher) Attach(ctx context.Context, a attach.Alloc) (*attach.Result, error) {
	given := &attach.Result{Tasks: map[string]*attach.Task{}}
	dns := groupDNS(a.Group)
	for _, t := range a.Group.Tasks {
		given.Tasks[t.Name] = &attach.Task{DNS: dns}
	}
	contained, err := h.contained(ctx, a.Group)
	if err != nil {
		return nil, err
	}
	nets, err := Plan(a, func(driver string) bool { return contained[driver] })
	if err != nil {
		return nil, err
	}
	if len(nets) == 0 {
		given.Locate = locator(a, nil, nil)
		return given, h.hostDNS(ctx, a, given, contained)
	}
	h.providers.Store(a.Alloc.ID, providerKey(a.Group.NamedNetwork()))
	plugin, err := h.pluginFor(ctx, a)
	if err == nil {
		err = h.Admit(ctx)
	}
	if err != nil {
		return nil, err
	}
	defer h.Changed()
	got := make([]*plugins.NetworkStatus, len(nets))
	errs := make([]error, len(nets))
	var wg sync.WaitGroup
	for i, n := range nets {
		wg.Go(func() { got[i], errs[i] = h.attachNet(ctx, plugin, a, n) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		for i, n := range nets {
			if errs[i] == nil && !a.InUse {
				err = errors.Join(err, plugin.Detach(context.WithoutCancel(ctx), n.Request.ID))
			}
		}
		return nil, err
	}
	for i, n := range nets {
		for _, p := range n.Request.Ports {
			if !p.Soft && p.HostPort != 0 && !got[i].Direct {
				given.Bound = append(given.Bound, p.HostPort)
			}
		}
		joinTasks(given, a, n, got[i], dns)
	}
	given.Network = statusOfAll(nets, got)
	given.NeedsDetach, given.Locate = true, locator(a, nets, got)
	return given, h.hostDNS(ctx, a, given, contained)
}

// hostDNS makes containers on the host network use the node's DNS server. It keeps that server running by creating
// an isolated network that no task joins. On nodes that cannot create networks, such containers still run, with
// the machine's name servers.
func (h *Attacher) hostDNS(ctx context.Context, a attach.Alloc, given *attach.Result, contained map[string]bool) error {
	var tasks []*attach.Task
	for _, t := range a.Group.Tasks {
		if g := given.Tasks[t.Name]; contained[t.Driver] && g.Network == nil && (g.DNS == nil || len(g.DNS.Servers) == 0) {
			tasks = append(tasks, g)
		}
	}
	if len(tasks) == 0 {
		return nil
	}
	h.providers.LoadOrStore(a.Alloc.ID, "")
	plugin, err := h.plugin(ctx)
	if err != nil {
		return err
	}
	got, err := plugin.Attach(ctx, &plugins.NetworkRequest{ID: a.Alloc.ID + "_dns", Isolated: true, HostDNS: true, Namespace: a.Alloc.Namespace})
	if errors.Is(err, plugins.ErrUnavailable) {
		return plugins.Recoverable(err)
	}
	if err != nil {
		h.providers.CompareAndDelete(a.Alloc.ID, "") // clean up now, because Detach may never be called
		return ctx.Err()
	}
	given.NeedsDetach = true
	for _, t := range tasks {
		t.DNS = mergeDNS(t.DNS, got.DNS)
	}
	return nil
}

// joinTasks records an attached network's namespace, DNS settings and environment for each task that joins it.
func joinTasks(given *attach.Result, a attach.Alloc, n *Net, got *plugins.NetworkStatus, dns *plugins.DNSConfig) {
	address, _, _ := strings.Cut(got.Address, "/")
	forwarded := len(n.Request.Forwarders) > 0 && got.DNS != nil
	if forwarded && dns != nil {
		dns = &plugins.DNSConfig{Searches: dns.Searches, Options: dns.Options}
	}
	dns = mergeDNS(dns, got.DNS)
	for _, name := range n.Tasks {
		t := given.Tasks[name]
		t.Network = &plugins.NetworkIsolation{Mode: n.Mode, Path: got.Path, Hostname: hostname(a),
			Address: address, Labels: map[string]string{plugins.LabelGateway: got.Gateway}}
		if n.created != nil { // the driver recognizes its namespace by its own path and labels
			t.Network.Path = n.created.Path
			maps.Copy(t.Network.Labels, n.created.Labels)
		}
		if forwarded && slices.Equal(ownServers(a, name), n.Request.Forwarders) {
			t.Network.Labels[plugins.LabelForwarded] = "true"
		}
		if mode := a.Group.NamedNetwork(); mode != "" {
			t.Network.Labels[plugins.LabelMode] = mode
		}
		t.DNS = dns
		t.Ports = n.Inside
		t.Host = got.Gateway
		if got.Direct {
			t.Direct = address
		}
		t.Env = map[string]string{"NOMAD_ALLOC_IP": address}
		maps.Copy(t.Env, upstreamEnv(n.Request.Upstreams))
	}
}

// hostname returns the hostname inside the allocation's network.
func hostname(a attach.Alloc) string {
	for _, n := range a.Group.Networks {
		if n.Hostname != "" {
			return n.Hostname
		}
	}
	short := a.Alloc.ID[:min(shortIDLength, len(a.Alloc.ID))]
	if strings.Trim(short, "0123456789") == "" { // resolvers would parse an all-digit hostname as an IP address
		return a.Alloc.ID[:min(len("12345678-1234"), len(a.Alloc.ID))]
	}
	return short
}

func groupDNS(g *model.TaskGroup) *plugins.DNSConfig {
	for _, n := range g.Networks {
		if n.DNS != nil {
			return &plugins.DNSConfig{Servers: n.DNS.Servers, Searches: n.DNS.Searches, Options: n.DNS.Options}
		}
	}
	return nil
}

// statusOfAll describes the networks of an allocation. It returns nil if none has an address.
func statusOfAll(nets []*Net, got []*plugins.NetworkStatus) *model.AllocNetworkStatus {
	if len(nets) == 1 && !nets[0].Request.Isolated {
		return status(got[0])
	}
	var addresses []string
	for _, s := range got {
		if s.Address != "" {
			addresses = append(addresses, status(s).Address)
		}
	}
	if len(addresses) == 0 {
		return nil
	}
	return &model.AllocNetworkStatus{Addresses: addresses}
}

func status(s *plugins.NetworkStatus) *model.AllocNetworkStatus {
	address, _, _ := strings.Cut(s.Address, "/")
	out := &model.AllocNetworkStatus{InterfaceName: s.Interface, Address: address, Direct: s.Direct}
	if s.DNS != nil {
		out.DNS = &model.DNSConfig{Servers: s.DNS.Servers, Searches: s.DNS.Searches, Options: s.DNS.Options}
	}
	return out
}

// Detach implements attach.Provider.
func (h *Attacher) Detach(ctx context.Context, allocID string) error {
	defer h.Changed()
	all := h.pluginsOf(allocID)
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, get := range all {
		wg.Go(func() { errs[i] = detachFrom(ctx, get, allocID) })
	}
	wg.Wait()
	err := errors.Join(errs...)
	if err == nil {
		err = h.Created.destroy(ctx, allocID)
	}
	if err == nil {
		h.providers.Delete(allocID)
	}
	return err
}

// Attached implements attach.Provider.
func (h *Attacher) Attached(ctx context.Context) ([]string, error) {
	ids, err := h.attached(ctx, h.pluginsOf(""))
	ids = append(ids, h.Created.list()...)
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// attached returns the allocations that have a network of one of the plugins.
func (h *Attacher) attached(ctx context.Context, all []getter) (ids []string, err error) {
	for _, get := range all {
		more, failure := attachedTo(ctx, get)
		ids = append(ids, more...)
		err = errors.Join(err, failure)
	}
	for i, id := range ids {
		ids[i] = allocOf(id)
	}
	ids = slices.DeleteFunc(ids, func(id string) bool {
		_, spared := h.spared.Load(id)
		return spared
	})
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// Spare protects a network that belongs to no allocation from being removed as an orphan. Attached omits it until
// done is called.
func (h *Attacher) Spare(id string) (done func()) {
	h.spared.Store(id, true)
	return func() { h.spared.Delete(id) }
}

// idleTimeout is the timeout of Idle's call to the plugin.
const idleTimeout = time.Second

// Idle reports that the bridge has no networks, so that nothing needs its plugin.
func (h *Attacher) Idle(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	held, err := h.attached(ctx, []getter{h.plugin})
	return err == nil && len(held) == 0
}
