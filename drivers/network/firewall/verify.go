package firewall

import (
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
)

// handles maps each chain to the kernel's handles of its rules. A rule that was removed and added again gets a new
// handle.
type handles map[string][]uint64

// Differences describes changes that others made to the table, and foreign chains that block the bridge's traffic.
// If no rule has changed, it costs one netlink request.
func (f *Table) Differences() ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := f.foreignGeneration()
	if err != nil || now == f.verified {
		return nil, err
	}
	var out []string
	err = f.withConn(func(c *nftables.Conn) error {
		chains, err := c.ListChains()
		if err != nil {
			return err
		}
		for _, t := range f.tables() {
			same, err := f.same(c, t, chains)
			if err != nil {
				return err
			}
			if !same {
				out = append(out, fmt.Sprintf("the rules of table %s are gone or were changed", t.Name))
				break
			}
		}
		others, err := f.readOthers(chains)
		if err == nil && !slices.Equal(f.dockerBridges, namedDockerBridges(others)) {
			out = append(out, "Docker's networks have changed")
		}
		for _, ch := range f.unopenedChains(others) {
			out = append(out, fmt.Sprintf("chain %s of table %s drops packets of containers", ch.Name, ch.Table.Name))
		}
		return err
	})
	if err == nil && len(out) == 0 {
		f.verified = now
	}
	return out, err
}

// same compares a table with what was installed.
func (f *Table) same(c *nftables.Conn, t *nftables.Table, chains []*nftables.Chain) (bool, error) {
	found, err := readHandles(c, t, chains)
	if err != nil || len(found) == 0 || !maps.EqualFunc(found, f.handles[t.Family], slices.Equal) {
		return false, err
	}
	ports := map[Port]Target{}
	for _, membersOnly := range []bool{false, true} {
		elements, err := c.GetSetElements(portMap(t, membersOnly))
		if err != nil {
			return false, err
		}
		for _, e := range elements {
			k, v, _ := parseElement(e)
			v.MembersOnly, v.Network = membersOnly, f.ports[k].Network
			ports[k] = v
		}
	}
	if isIPv6(t) {
		sets, elements := f.serviceSets(t)
		if !hasElements(c, sets[0], elements[0]) || !hasElements(c, sets[1], elements[1]) {
			return false, nil
		}
	}
	wanted := maps.Clone(f.ports)
	maps.DeleteFunc(wanted, func(k Port, _ Target) bool { return familyOf(k.Addr) != t.Family })
	elements, err := c.GetSetElements(memberSet(t))
	members := make([]netip.Addr, len(elements))
	for i, e := range elements {
		members[i], _ = netip.AddrFromSlice(e.Key)
	}
	slices.SortFunc(members, netip.Addr.Compare)
	return maps.Equal(ports, wanted) && slices.Equal(members, inFamily(t, f.members)), err
}

// readHandles returns the handles of a table's rules in the kernel. The result is empty if the table does not exist.
func readHandles(c *nftables.Conn, t *nftables.Table, chains []*nftables.Chain) (handles, error) {
	out := handles{}
	for _, ch := range chains {
		if ch.Table.Family != t.Family || ch.Table.Name != t.Name {
			continue
		}
		rules, err := c.GetRules(ch.Table, ch)
		if err != nil {
			return nil, err
		}
		numbers := []uint64{}
		for _, r := range rules {
			numbers = append(numbers, r.Handle)
		}
		out[ch.Name] = numbers
	}
	return out, nil
}

// parseElement reads an element of the map of ports.
func parseElement(e nftables.SetElement) (Port, Target, bool) {
	if len(e.Key) < 10 || len(e.Val) < 6 {
		return Port{}, Target{}, false
	}
	if len(e.Key) >= 22 && len(e.Val) >= 18 {
		k := Port{e.Key[16], netip.AddrFrom16([16]byte(e.Key)), binary.BigEndian.Uint16(e.Key[20:])}
		return k, Target{Addr: nat64.Extract(netip.AddrFrom16([16]byte(e.Val))), Port: binary.BigEndian.Uint16(e.Val[16:]), Network: e.Comment}, true
	}
	addr, proto := e.Key[:4], e.Key[4:8]
	if binary.LittleEndian.Uint32(proto) != unix.IPPROTO_TCP && binary.LittleEndian.Uint32(proto) != unix.IPPROTO_UDP {
		addr, proto = proto, addr // agents of version 0.1 put the protocol first
	}
	k := Port{proto[0], netip.AddrFrom4([4]byte(addr)), binary.BigEndian.Uint16(e.Key[8:10])}
	v := Target{Addr: netip.AddrFrom4([4]byte(e.Val[:4])), Port: binary.BigEndian.Uint16(e.Val[4:6]), Network: e.Comment}
	return k, v, true
}
