package firewall

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"

	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/internal/seq"
)

// Table is the nftables table of one bridge, with its twin for IPv6. It holds the desired state, and replaces the kernel's
// tables as a whole if they differ from that.
type Table struct {
	mu     sync.Mutex
	rules  Config
	ports  map[Port]Target
	exists bool
	// handles identifies the installed rules. verified is the last ruleset generation in which the table was found
	// intact.
	handles  map[nftables.TableFamily]handles
	verified uint32
	members  []netip.Addr // sorted
	// dockerBridges is what namedDockerBridges returned for the installed rules.
	dockerBridges []string
	// nodePorts and standIns are those of SetServices.
	nodePorts []uint16
	standIns  map[netip.Addr]netip.Addr
	// digest caches the hash of other programs' rules. The field digested holds the ruleset generation for which it was computed.
	digest   uint64
	digested uint32
	socket
}

// Close closes the netlink connection. The rules stay in the kernel.
func (f *Table) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.disconnect()
}

// Config is what the rules depend on.
type Config struct {
	Bridge string
	Subnet netip.Prefix
	// Uplink is the interface of the default route; "" if there is none.
	Uplink string
	// AllowAgentPorts lets containers reach the ports of agents on this machine.
	AllowAgentPorts bool
	Mesh            Mesh
	IPv6            IPv6
	// NoRouter is set if the machine forwards IPv4 only for the sake of containers.
	NoRouter bool
	// PlainBridges are the links for which IsPlainBridge holds.
	PlainBridges []string
}

// Port is a port of the machine. An unspecified address means all those of its family.
type Port struct {
	Proto byte
	Addr  netip.Addr
	Port  uint16
}

// Target is the destination of a published port, and the network that owns it. The address is of IPv4 for ports of both families.
type Target struct {
	Addr    netip.Addr
	Port    uint16
	Network string
	// MembersOnly restricts the port to this machine, its containers and the machines given to SetMembers.
	MembersOnly bool
}

// New returns a table for this process's network namespace. Install creates it in the kernel.
func New() *Table {
	return &Table{ports: map[Port]Target{}, handles: map[nftables.TableFamily]handles{}, socket: socket{own: &commits{}}}
}

func (k Port) bytes() []byte {
	return slices.Concat(k.Addr.AsSlice(), []byte{k.Proto, 0, 0, 0}, service(k.Port))
}

// service encodes a port for a concatenated key, in which each part is padded to four bytes.
func service(port uint16) []byte { return append(binaryutil.BigEndian.PutUint16(port), 0, 0) }

func element(k Port, v Target) nftables.SetElement {
	if k.Addr.Is6() {
		v.Addr = nat64.Embed(nat64.Translated, v.Addr)
	}
	return nftables.SetElement{Key: k.bytes(), Val: append(v.Addr.AsSlice(), service(v.Port)...), Comment: v.Network}
}

const tablePrefix = "steppe-"

func (f *Table) table() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyIPv4, Name: tablePrefix + f.rules.Bridge}
}

func (f *Table) table6() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyIPv6, Name: f.table().Name}
}

// tables returns those that should exist.
func (f *Table) tables() []*nftables.Table {
	if f.rules.IPv6.On {
		return []*nftables.Table{f.table(), f.table6()}
	}
	return []*nftables.Table{f.table()}
}

// inFamily returns the addresses that a table sees.
func inFamily(t *nftables.Table, all []netip.Addr) []netip.Addr {
	return seq.Select(all, func(a netip.Addr) bool { return familyOf(a) == t.Family })
}

func memberSet(t *nftables.Table) *nftables.Set {
	return &nftables.Set{Table: t, ID: 3, Name: "members", KeyType: addressType(t), KeyByteOrder: binaryutil.BigEndian}
}

func portMap(t *nftables.Table, membersOnly bool) *nftables.Set {
	id := uint32(1)
	name := "ports"
	if membersOnly {
		id, name = 2, "member-ports"
	}
	return &nftables.Set{
		Table: t, ID: id, Name: name, IsMap: true, KeyByteOrder: binaryutil.BigEndian,
		KeyType:  nftables.MustConcatSetType(addressType(t), nftables.TypeInetProto, nftables.TypeInetService),
		DataType: nftables.MustConcatSetType(addressType(t), nftables.TypeInetService),
	}
}

// Install creates or replaces the table.
func (f *Table) Install(r Config) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	others, err := f.others()
	f.rules, f.dockerBridges = r, namedDockerBridges(others)
	return errors.Join(err, f.replace(), f.addPassRules())
}

// replace swaps the whole tables.
func (f *Table) replace() error {
	if err := f.replaceOne(f.table()); err != nil {
		return err
	}
	f.exists = true
	if f.rules.IPv6.On {
		return f.replaceOne(f.table6())
	}
	return f.removeTable6()
}

// removeTable6 asks first, because a kernel without IPv6 would refuse the transaction.
func (f *Table) removeTable6() error {
	if !f.hasTable(f.table6()) {
		return nil
	}
	return f.removeTable(f.table6())
}

func (f *Table) replaceOne(table *nftables.Table) error {
	f.verified = 0
	if err := f.replaceTable(table, f.fill); err != nil {
		return err
	}
	return f.withConn(func(c *nftables.Conn) (err error) {
		f.handles[table.Family], err = listHandles(c, table)
		return err
	})
}

// fill adds everything to an empty table.
func (f *Table) fill(c *nftables.Conn, t *nftables.Table) error {
	err := errors.Join(c.AddSet(portMap(t, false), nil), c.AddSet(portMap(t, true), nil), c.AddSet(memberSet(t), nil))
	switch {
	case err != nil:
		return err
	case isIPv6(t):
		err = f.addRules6(c, t)
	default:
		addRules(c, t, f.rules)
		err = addMeshRules(c, t, f.rules)
	}
	guardOtherRuntimes(c, t, f.rules, f.dockerBridges)
	return errors.Join(err, changePorts(t, c.SetAddElements, f.ports), chunked(c.SetAddElements, memberSet(t), membersBut(inFamily(t, f.members), nil)))
}

// change edits all tables in one transaction.
func (f *Table) change(edit func(*nftables.Conn, *nftables.Table) error) error {
	return f.run(func(c *nftables.Conn) error {
		return errors.Join(seq.Map(f.tables(), func(t *nftables.Table) error { return edit(c, t) })...)
	})
}

// Know records ports that an earlier process published, so that the next Install includes them.
func (f *Table) Know(ports map[Port]Target) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(f.ports, ports)
}

// changePorts adds or deletes ports, each in its map.
func changePorts(t *nftables.Table, change func(*nftables.Set, []nftables.SetElement) error, ports map[Port]Target) error {
	all := map[bool][]nftables.SetElement{}
	for k, v := range ports {
		if familyOf(k.Addr) == t.Family {
			all[v.MembersOnly] = append(all[v.MembersOnly], element(k, v))
		}
	}
	return errors.Join(chunked(change, portMap(t, false), all[false]), chunked(change, portMap(t, true), all[true]))
}

// SetMembers sets the addresses of the machines that may reach the ports marked MembersOnly.
func (f *Table) SetMembers(members []netip.Addr) error {
	next := slices.DeleteFunc(slices.Clone(members), func(a netip.Addr) bool { return !a.IsValid() || a.Zone() != "" })
	slices.SortFunc(next, netip.Addr.Compare)
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.members
	f.members = slices.Compact(next)
	if !f.exists {
		return nil
	}
	err := f.change(func(c *nftables.Conn, t *nftables.Table) error {
		gone, added := membersBut(inFamily(t, was), f.members), membersBut(inFamily(t, f.members), was)
		return errors.Join(chunked(c.SetDeleteElements, memberSet(t), gone), chunked(c.SetAddElements, memberSet(t), added))
	})
	if err == nil {
		return nil
	}
	return f.replace()
}

// membersBut returns set elements for the addresses in members, except those in the second list, which must be
// sorted.
func membersBut(members, but []netip.Addr) []nftables.SetElement {
	var out []nftables.SetElement
	for _, a := range members {
		if _, found := slices.BinarySearchFunc(but, a, netip.Addr.Compare); !found {
			out = append(out, nftables.SetElement{Key: a.AsSlice()})
		}
	}
	return out
}

// Publish adds or changes published ports. If the kernel refuses the change because its table differs from the expected one,
// the whole table is replaced.
func (f *Table) Publish(ports map[Port]Target) error {
	if len(ports) == 0 {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	moved := map[Port]Target{}
	for k, v := range ports {
		if was, ok := f.ports[k]; ok && was != v {
			moved[k] = was
		}
		f.ports[k] = v
	}
	err := f.change(func(c *nftables.Conn, t *nftables.Table) error {
		return errors.Join(changePorts(t, c.SetDeleteElements, moved), changePorts(t, c.SetAddElements, ports))
	})
	if err == nil {
		return nil
	}
	return f.replace()
}

// Withdraw removes published ports. Unknown ports are ignored.
func (f *Table) Withdraw(ports []Port) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	gone := map[Port]Target{}
	for _, k := range ports {
		if v, ok := f.ports[k]; ok {
			gone[k] = v
			delete(f.ports, k)
		}
	}
	if len(gone) == 0 || !f.exists {
		return nil
	}
	if f.change(func(c *nftables.Conn, t *nftables.Table) error { return changePorts(t, c.SetDeleteElements, gone) }) == nil {
		return nil
	}
	return f.replace()
}

// Remove removes a bridge's table, if it exists, and its rules in other programs' chains.
func (f *Table) Remove(bridge string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules.Bridge = bridge
	if err := f.removePassRules(); err != nil {
		return err
	}
	err := errors.Join(f.removeTable6(), f.removeTable(f.table()))
	f.exists = f.exists && err != nil
	return err
}
