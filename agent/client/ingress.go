package client

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/client/floating"
	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// certificatesFile holds the ingress's certificates, in the state directory.
const certificatesFile = "ingress-certificates"

// Ingress configures where the node's ingress proxy listens. A port of 0 is disabled.
type Ingress struct {
	Address   string
	HTTPPort  int
	HTTPSPort int
	// PublicAddress and FloatingCommand are optional; see config.Ingress.
	PublicAddress   netip.Addr
	FloatingCommand string
	// Firewall is routes.Config.Firewall. It is needed only if a port is set.
	Firewall func(public bool) string
}

func (c *Client) assembleIngress(node msg.NodeProof) {
	at := c.cfg.Ingress
	ports := seq.Select([]int{at.HTTPPort, at.HTTPSPort}, func(port int) bool { return port != 0 })
	c.floating = floating.New(floating.Config{
		Node: node, Command: at.FloatingCommand, Unfit: c.unfitToFloat, Ports: ports, Logger: c.log,
		Vacate: func(ctx context.Context, address netip.Addr) int { return c.proxy.Vacate(ctx, address) },
		Servers: func() []rpc.Caller {
			return seq.Map(slices.Sorted(slices.Values(c.session.Servers())), c.cfg.Servers.At)
		},
	})
	c.waker = routes.NewWaker(func(ctx context.Context, groups []routing.Group) error {
		_, err := atServer(c, msg.IngressWake)(ctx, &msg.IngressWakeRequest{NodeProof: node, Groups: groups})
		return err
	}, c.log)
	c.proxy = ingress.New(ingress.Config{
		Dir: filepath.Join(c.cfg.StateDir, "ingress"), Address: at.Address, HTTPPort: at.HTTPPort, HTTPSPort: at.HTTPSPort, Attached: c.cfg.Dev, Logger: c.log,
		Want: c.waker.Want, Registry: c.cfg.RegistryConns,
	})
	address, _ := netip.ParseAddr(c.Node().Attributes[model.AttrAddress])
	bridge, _ := netip.ParsePrefix(cmp.Or(c.cfg.Bridge.Subnet, c.place.Subnet))
	c.routes = routes.New(routes.Config{
		Proxy: c.proxy,
		Ports: ports,
		File:  filepath.Join(c.cfg.StateDir, certificatesFile),
		Secrets: func(ctx context.Context, r *msg.IngressSecretsRequest) (*msg.IngressSecretsResponse, error) {
			r.NodeProof = node
			return atServer(c, msg.IngressSecrets)(ctx, r)
		},
		TaskPorts: c.taskPorts,
		Firewall:  at.Firewall,
		Loopback:  address.IsLoopback(),
		Bridge:    bridge,
		StatusChanged: func() {
			c.catalog.SetDraining(c.routes.Status().Draining)
			c.describe()
		},
		Logger: c.log,
	})
}

// bound reports whether the ingress listens at only one address.
func (in Ingress) bound() bool { return in.Address != "" && !net.ParseIP(in.Address).IsUnspecified() }

func (c *Client) unfitToFloat() string {
	switch at := c.cfg.Ingress; {
	case at.HTTPPort+at.HTTPSPort == 0:
		return "it has no ingress"
	case at.bound():
		return "its ingress listens only at " + at.Address
	}
	return c.routes.Status().Problem
}

// publishRoutes lets the node compete for the floating address once its proxy has the routes.
func (c *Client) publishRoutes(ctx context.Context, u *routes.Update) {
	c.routes.Publish(ctx, u)
	if c.cfg.Ingress.HTTPPort+c.cfg.Ingress.HTTPSPort != 0 {
		c.floating.Want(u.Settings.FloatingAddress)
	}
}

// taskPorts returns the ports of the allocations that have not ended.
func (c *Client) taskPorts() map[int]routes.TaskPort {
	ports := map[int]routes.TaskPort{}
	for _, a := range c.allocs.Live() {
		if a.AllocatedResources == nil {
			continue
		}
		for _, port := range a.AllocatedResources.Shared.Ports {
			ports[port.Value] = routes.TaskPort{Namespace: a.Namespace, JobID: a.JobID}
		}
	}
	return ports
}

// applyAssignment applies the servers' assignment, which may give one of the ingress's ports to a task.
func (c *Client) applyAssignment(ctx context.Context, a *msg.NodeAssign) error {
	if a.Labels != nil { // first, because tasks read them
		if err := c.takeLabels(ctx, a.Labels); err != nil {
			c.log.Warn("cannot store the labels that the servers have sent", "error", err)
		}
	}
	c.guard.Require(a.PolicyIndex)
	defer c.guard.Wake()
	defer c.routes.Recheck()
	return c.allocs.Apply(ctx, a)
}

// describeIngress adds the ingress proxy's ports, and its current error if any, to a node's attributes.
func (c *Client) describeIngress(attrs map[string]string) {
	if port := c.cfg.Ingress.HTTPPort; port != 0 {
		attrs[routing.AttrHTTPPort] = strconv.Itoa(port)
	}
	if port := c.cfg.Ingress.HTTPSPort; port != 0 {
		attrs[routing.AttrHTTPSPort] = strconv.Itoa(port)
	}
	if c.cfg.Ingress.bound() {
		attrs[routing.AttrAddress] = c.cfg.Ingress.Address
	}
	if address := c.cfg.Ingress.PublicAddress; address.IsValid() {
		attrs[routing.AttrPublicAddress] = address.Unmap().String()
	}
	if problem := c.routes.Status().Problem; problem != "" {
		attrs[routing.AttrProblem] = problem
	}
	if closed := c.routes.Closed(); closed != "" {
		attrs[routing.AttrClosed] = closed
	}
}

// removeIngress ends the proxy and deletes its keys, when the node leaves for good.
func (c *Client) removeIngress(ctx context.Context) error {
	err := os.Remove(filepath.Join(c.cfg.StateDir, certificatesFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, floating.Remove(c.NodeID()), c.proxy.Stop(ctx))
}

// IngressCollector returns the metrics of the node's routes.
func (c *Client) IngressCollector() prometheus.Collector { return c.proxy }
