// Package class computes node classes. Nodes of one class are equal in all attributes that are not unique, so a
// constraint on those attributes only has to be checked once per class.
package class

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/device"
)

// DefaultHostNetwork is the host network that ports use when they name none.
const DefaultHostNetwork = "default"

// UniquePrefix is the prefix of attributes that are specific to one node, and so are left out of its class.
const UniquePrefix = "unique."

// Computed returns the class of a node. It is a hash of the datacenter, pool and node class, the attributes and
// meta that do not begin with "unique.", the drivers and CSI plugins with their health, the names of host volumes
// and of the host networks that have an address, and the names and attributes of devices. Capacity is not part of it.
func Computed(n *model.Node) string {
	w := &classWriter{h: sha256.New()}
	w.text(n.Datacenter, n.NodePool, n.NodeClass)
	w.pairs("attributes", n.Attributes)
	w.pairs("meta", n.Meta)
	w.section("drivers", len(n.Drivers))
	for _, name := range seq.SortedKeys(n.Drivers) {
		if d := n.Drivers[name]; d != nil {
			w.text(name)
			w.flag(d.Detected)
			w.flag(d.Healthy)
		}
	}
	w.names("host networks", seq.SortedKeys(Networks(n)))
	w.names("host volumes", seq.SortedKeys(n.HostVolumes))
	for _, id := range seq.SortedKeys(n.CSINodePlugins) {
		w.section("CSI plugin", 1)
		w.text(id)
		w.flag(n.CSINodePlugins[id] != nil && n.CSINodePlugins[id].Healthy)
	}
	if n.NodeResources != nil {
		w.section("devices", len(n.NodeResources.Devices))
		for _, d := range n.NodeResources.Devices {
			w.text(d.Vendor, d.Type, d.Name)
			w.section("device attributes", len(d.Attributes))
			for _, name := range seq.SortedKeys(d.Attributes) {
				value, unit, ok := device.Text(d.Attributes[name])
				w.text(name, value, unit)
				w.flag(ok)
			}
		}
	}
	sum := w.h.Sum(nil)
	return "v1:" + base64.RawURLEncoding.EncodeToString(sum[:12])
}

// Networks returns the addresses of each host network that has any, IPv4 first. Placement reads them here too, so that the nodes of a
// class agree on which networks they lack.
func Networks(n *model.Node) map[string][]string {
	all := map[string][]string{}
	if n.NodeResources == nil {
		return all
	}
	add := func(name, ip string) {
		if ip != "" && !slices.Contains(all[name], ip) {
			all[name] = append(all[name], ip)
		}
	}
	for _, ipv6 := range []bool{false, true} {
		for _, net := range n.NodeResources.NodeNetworks {
			for _, a := range net.Addresses {
				if (a.Family == "ipv6") == ipv6 {
					add(cmp.Or(a.Alias, DefaultHostNetwork), a.Address)
				}
			}
		}
	}
	if len(all[DefaultHostNetwork]) == 0 {
		for _, net := range n.NodeResources.Networks {
			add(DefaultHostNetwork, net.IP)
		}
	}
	return all
}

// classWriter writes values to a hash unambiguously, by preceding each string with its length.
type classWriter struct {
	h   hash.Hash
	buf []byte
}

func (w *classWriter) text(list ...string) {
	for _, s := range list {
		w.buf = binary.AppendUvarint(w.buf[:0], uint64(len(s)))
		w.buf = append(w.buf, s...)
		w.h.Write(w.buf)
	}
}

func (w *classWriter) section(name string, n int) {
	w.text(name)
	w.buf = binary.AppendUvarint(w.buf[:0], uint64(n))
	w.h.Write(w.buf)
}

func (w *classWriter) flag(b bool) {
	if b {
		w.text("yes")
	} else {
		w.text("no")
	}
}

func (w *classWriter) names(section string, list []string) {
	w.section(section, len(list))
	w.text(list...)
}

func (w *classWriter) pairs(section string, m map[string]string) {
	keys := slices.DeleteFunc(seq.SortedKeys(m), func(k string) bool { return strings.HasPrefix(k, UniquePrefix) })
	w.section(section, len(keys))
	for _, k := range keys {
		w.text(k, m[k])
	}
}
