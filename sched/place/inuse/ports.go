package inuse

import (
	"slices"
	"sort"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Port counts how many allocations hold a port on an address, as Use does.
type Port struct {
	IP   string
	Port uint16
	N    uint16
}

func (u Port) compare(ip string, port uint16) int {
	if u.Port != port {
		return int(u.Port) - int(port)
	}
	return strings.Compare(u.IP, ip)
}

// findPort returns where a port is, or belongs, in the sorted list.
func findPort(used []Port, ip string, port int) (int, bool) {
	return sort.Find(len(used), func(i int) int { return -used[i].compare(ip, uint16(port)) })
}

// HasPort reports whether a port is in use on an address.
func HasPort(used []Port, ip string, port int) bool {
	_, ok := findPort(used, ip, port)
	return ok
}

// BookPorts returns a copy of used with each port's count raised (sign 1) or lowered (sign -1).
func BookPorts(used []Port, ports []model.PortMapping, sign int) []Port {
	out := make([]Port, len(used), len(used)+len(ports))
	copy(out, used)
	for _, p := range ports {
		at, ok := findPort(out, p.HostIP, p.Value)
		switch {
		case !ok && sign > 0:
			out = slices.Insert(out, at, Port{IP: p.HostIP, Port: uint16(p.Value), N: 1})
		case ok && sign < 0 && out[at].N == 1:
			out = slices.Delete(out, at, at+1)
		case ok:
			out[at].N += uint16(sign)
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}
