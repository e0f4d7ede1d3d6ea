package firewall

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// tableOwned is NFT_TABLE_F_OWNER: only the process that made the table may change it.
const tableOwned = 2

// foreignTable is a table of another program.
type foreignTable struct {
	owned bool
	rules map[string][]foreignRule // by chain
}

// foreignRule is a rule of another program's table. An expression that is not understood is nil.
type foreignRule struct {
	handle  uint64
	comment string
	exprs   []expr.Any
	// content is a fingerprint of the rule's expressions, without counters and other state.
	content string
}

// foreignChain is a chain of another program.
type foreignChain struct {
	*nftables.Chain
	table *foreignTable
}

func hooked(c *nftables.Chain, hook *nftables.ChainHook) bool {
	return c.Hooknum != nil && *c.Hooknum == *hook
}

func (c foreignChain) dropsByPolicy() bool {
	return c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop
}

// routed reports whether the chain is in an IP family and not in the bridge family.
func (c foreignChain) routed() bool { return c.Table.Family != nftables.TableFamilyBridge }

// sees reports whether the chain gets the packets of an address's family.
func (c foreignChain) sees(addr netip.Addr) bool {
	return c.Table.Family == familyOf(addr) || !c.routed() || c.Table.Family == nftables.TableFamilyINet
}

// familyNames holds nft's names for the table families that see container traffic.
var familyNames = map[nftables.TableFamily]string{
	nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet", nftables.TableFamilyBridge: "bridge",
}

// readOthers reads the base chains of other programs' active tables.
func (s *socket) readOthers(chains []*nftables.Chain) ([]foreignChain, error) {
	var out []foreignChain
	tables := map[nftables.Table]*foreignTable{}
	for _, c := range chains {
		if c.Hooknum == nil || familyNames[c.Table.Family] == "" || strings.HasPrefix(c.Table.Name, tablePrefix) {
			continue
		}
		t, known := tables[*c.Table]
		if !known {
			var err error
			if t, err = s.readTable(c.Table); err != nil {
				return nil, err
			}
			tables[*c.Table] = t
		}
		if t != nil {
			out = append(out, foreignChain{c, t})
		}
	}
	return out, nil
}

// readTable reads another program's table. It returns nil if the table is dormant or was just deleted. It avoids the nftables
// library's reader, which fails on some expressions and silently leaves out others.
func (s *socket) readTable(t *nftables.Table) (*foreignTable, error) {
	tables, err := s.query(t.Family, unix.NFT_MSG_GETTABLE, netlink.Dump)
	if err != nil {
		return nil, err
	}
	name := []byte(t.Name + "\x00")
	i := slices.IndexFunc(tables, func(a map[uint16][]byte) bool { return slices.Equal(a[unix.NFTA_TABLE_NAME], name) })
	if i < 0 {
		return nil, nil
	}
	flags := binary.BigEndian.Uint32(tables[i][unix.NFTA_TABLE_FLAGS])
	if flags&unix.NFT_TABLE_F_DORMANT != 0 {
		return nil, nil
	}
	rules, err := s.query(t.Family, unix.NFT_MSG_GETRULE, netlink.Dump, netlink.Attribute{Type: unix.NFTA_RULE_TABLE, Data: name})
	out := &foreignTable{owned: flags&tableOwned != 0, rules: map[string][]foreignRule{}}
	for _, attrs := range rules {
		r := foreignRule{handle: binary.BigEndian.Uint64(attrs[unix.NFTA_RULE_HANDLE]), comment: commentOf(attrs[unix.NFTA_RULE_USERDATA])}
		r.decode(t.Family, attrs[unix.NFTA_RULE_EXPRESSIONS])
		chain := unix.ByteSliceToString(attrs[unix.NFTA_RULE_CHAIN])
		out.rules[chain] = append(out.rules[chain], r)
	}
	return out, err
}

// commentOf finds the comment in a rule's user data, which any program may have written.
func commentOf(data []byte) string {
	for len(data) >= 2 && len(data) >= 2+int(data[1]) {
		end := 2 + int(data[1])
		if userdata.Type(data[0]) == userdata.TypeComment {
			return unix.ByteSliceToString(data[2:end])
		}
		data = data[end:]
	}
	return ""
}

// attributes lists the values of netlink attributes; none if they are malformed.
func attributes(data []byte) [][]byte {
	var out [][]byte
	d, err := netlink.NewAttributeDecoder(data)
	for err == nil && d.Next() {
		out = append(out, d.Bytes())
	}
	return out
}

// decode reads a list of expressions, each of which is a name and its data.
func (r *foreignRule) decode(family nftables.TableFamily, list []byte) {
	for _, element := range attributes(list) {
		fields := append(attributes(element), nil, nil)
		name, data := unix.ByteSliceToString(fields[0]), fields[1]
		if name == "counter" || name == "log" {
			continue
		}
		var e expr.Any
		if create := understood[name]; create != nil {
			e = create()
			r.content += string(data)
		}
		if e != nil && expr.Unmarshal(byte(family), data, e) != nil {
			e = nil
		}
		if m, ok := e.(*expr.Match); ok {
			if text, ok := m.Info.(*xt.Comment); ok { // iptables-restore stores a rule's comment as a match
				r.comment = string(*text)
			}
		}
		r.exprs = append(r.exprs, e)
		r.content += name
	}
}

// understood lists the expression types that packet.decide evaluates.
var understood = map[string]func() expr.Any{
	"meta":      func() expr.Any { return &expr.Meta{} },
	"payload":   func() expr.Any { return &expr.Payload{} },
	"ct":        func() expr.Any { return &expr.Ct{} },
	"bitwise":   func() expr.Any { return &expr.Bitwise{} },
	"cmp":       func() expr.Any { return &expr.Cmp{} },
	"immediate": func() expr.Any { return &expr.Verdict{} },
	"range":     func() expr.Any { return &expr.Range{} },
	"reject":    func() expr.Any { return &expr.Reject{} },
	"lookup":    func() expr.Any { return &expr.Lookup{} },
	"match":     func() expr.Any { return &expr.Match{} },
	"target":    func() expr.Any { return &expr.Target{} },
}

// others reads the chains of other programs.
func (s *socket) others() (out []foreignChain, err error) {
	err = s.withConn(func(c *nftables.Conn) error {
		chains, err := c.ListChains()
		if err == nil {
			out, err = s.readOthers(chains)
		}
		return err
	})
	return out, err
}

// Digest returns a value that changes whenever another program changes its firewall. If no rule has changed, it
// costs one nftables request.
func (f *Table) Digest() (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := f.foreignGeneration()
	if err != nil {
		return "", err
	}
	if now != f.digested {
		chains, err := f.others()
		if err != nil {
			return "", err
		}
		f.digested, f.digest = now, digest(chains)
	}
	return fmt.Sprint(f.digest, legacyDigest()), nil
}

// digest hashes other programs' chains, ignoring the rules that agents have added.
func digest(chains []foreignChain) uint64 {
	var sum uint64
	seen := map[*foreignTable]bool{}
	add := func(parts ...any) {
		h := fnv.New64a()
		fmt.Fprint(h, parts...)
		sum += h.Sum64()
	}
	for _, c := range chains {
		add(c.Table.Name, c.Name, c.dropsByPolicy(), c.table.owned)
		if seen[c.table] {
			continue
		}
		seen[c.table] = true
		for name, rules := range c.table.rules {
			for _, r := range rules {
				if !strings.Contains(r.comment, tablePrefix) {
					add(name, r.handle, r.content)
				}
			}
		}
	}
	return sum
}
