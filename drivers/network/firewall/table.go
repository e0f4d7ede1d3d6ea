package firewall

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
)

// Table is the nftables table of one bridge. It holds the desired state, and replaces the kernel's table as a
// whole if the two differ.
type Table struct {
	mu     sync.Mutex
	rules  Config
	ports  map[Port]Target
	exists bool
	// handles identifies the installed rules. verified is the last ruleset generation in which the table was found
	// intact.
	handles  handles
	verified uint32
	members  []netip.Addr // sorted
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
}

// Port is a port of the machine. An unspecified address means all of them.
type Port struct {
	Proto byte
	Addr  netip.Addr
	Port  uint16
}

// Target is the destination of a published port, and the network that owns it.
type Target struct {
	Addr    netip.Addr
	Port    uint16
	Network string
	// MembersOnly restricts the port to this machine, its containers and the machines given to SetMembers.
	MembersOnly bool
}

// New returns a table for this process's network namespace. Install creates it in the kernel.
func New() *Table { return &Table{ports: map[Port]Target{}} }

func (k Port) bytes() []byte {
	a := k.Addr.As4()
	return append([]byte{a[0], a[1], a[2], a[3], k.Proto, 0, 0, 0}, service(k.Port)...)
}

// service encodes a port for a concatenated key, in which each part is padded to four bytes.
func service(port uint16) []byte { return append(binaryutil.BigEndian.PutUint16(port), 0, 0) }

func element(k Port, v Target) nftables.SetElement {
	a := v.Addr.As4()
	return nftables.SetElement{Key: k.bytes(), Val: append(a[:], service(v.Port)...), Comment: v.Network}
}

const tablePrefix = "steppe-"

func (f *Table) table() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyIPv4, Name: tablePrefix + f.rules.Bridge}
}

func memberSet(t *nftables.Table) *nftables.Set {
	return &nftables.Set{Table: t, ID: 3, Name: "members", KeyType: nftables.TypeIPAddr, KeyByteOrder: binaryutil.BigEndian}
}

func portMap(t *nftables.Table, membersOnly bool) *nftables.Set {
	id := uint32(1)
	name := "ports"
	if membersOnly {
		id, name = 2, "member-ports"
	}
	return &nftables.Set{
		Table: t, ID: id, Name: name, IsMap: true, KeyByteOrder: binaryutil.BigEndian,
		KeyType:  nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetProto, nftables.TypeInetService),
		DataType: nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService),
	}
}

// Install creates or replaces the table.
func (f *Table) Install(r Config) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = r
	return errors.Join(f.replace(), f.addPassRules())
}

// replace swaps the whole table.
func (f *Table) replace() error {
	err := f.replaceTable(f.table(), func(c *nftables.Conn, t *nftables.Table) error {
		if err := errors.Join(c.AddSet(portMap(t, false), nil), c.AddSet(portMap(t, true), nil), c.AddSet(memberSet(t), nil)); err != nil {
			return err
		}
		addRules(c, t, f.rules)
		if err := addMeshRules(c, t, f.rules); err != nil {
			return err
		}
		return errors.Join(changePorts(t, c.SetAddElements, f.ports), chunked(c.SetAddElements, memberSet(t), membersBut(f.members, nil)))
	})
	if err != nil {
		return err
	}
	f.exists, f.verified = true, 0
	return f.withConn(func(c *nftables.Conn) error {
		chains, err := c.ListChains()
		if err == nil {
			f.handles, err = readHandles(c, f.table(), chains)
		}
		return err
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
		all[v.MembersOnly] = append(all[v.MembersOnly], element(k, v))
	}
	return errors.Join(chunked(change, portMap(t, false), all[false]), chunked(change, portMap(t, true), all[true]))
}

// SetMembers sets the addresses of the machines that may reach the ports marked MembersOnly.
func (f *Table) SetMembers(members []netip.Addr) error {
	next := slices.DeleteFunc(slices.Clone(members), func(a netip.Addr) bool { return !a.Is4() })
	slices.SortFunc(next, netip.Addr.Compare)
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.members
	f.members = slices.Compact(next)
	if !f.exists {
		return nil
	}
	err := f.run(func(c *nftables.Conn) error {
		set := memberSet(f.table())
		return errors.Join(chunked(c.SetDeleteElements, set, membersBut(was, f.members)), chunked(c.SetAddElements, set, membersBut(f.members, was)))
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
	err := f.run(func(c *nftables.Conn) error {
		return errors.Join(changePorts(f.table(), c.SetDeleteElements, moved), changePorts(f.table(), c.SetAddElements, ports))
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
	if f.run(func(c *nftables.Conn) error { return changePorts(f.table(), c.SetDeleteElements, gone) }) == nil {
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
	err := f.removeTable(f.table())
	f.exists = f.exists && err != nil
	return err
}
