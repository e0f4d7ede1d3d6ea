package faults

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// Families says which IP addresses the machines of a site with namespaces have.
type Families string

// The choices of Families.
const (
	OnlyIPv4 Families = "4"
	OnlyIPv6 Families = "6"
	// Both has the agents use IPv4, and the test IPv6 for all but their API.
	Both Families = "both"
)

// subnet6 is to IPv6 what subnet is to IPv4.
const subnet6 = "2001:db8:77::"

// machine returns the address of the machine with a number, as Agent.Addr has it.
func (s *Site) machine(n int) string {
	if s.families == OnlyIPv6 {
		return fmt.Sprintf("[%s%d]", subnet6, n)
	}
	return fmt.Sprint(subnet, n)
}

// IP is Addr without brackets.
func (a *Agent) IP() string { return strings.Trim(a.Addr, "[]") }

// addAddress gives a namespace's link an address, and a default route unless gateway is "". Both are as Agent.Addr has them.
func (s *Site) addAddress(name, link, addr, gateway string) {
	s.t.Helper()
	addr, gateway = strings.Trim(addr, "[]"), strings.Trim(gateway, "[]")
	steps := [][]string{{"addr", "add", addr + "/24", "dev", link}}
	if strings.Contains(addr, ":") { // the link-local address that the kernel makes is of no use for a second or two
		local := "fe80:" + addr[strings.LastIndex(addr, ":"):]
		steps = [][]string{{"addr", "add", addr + "/64", "dev", link, "nodad"}, {"addr", "add", local + "/64", "dev", link, "nodad"}}
	}
	if gateway != "" {
		steps = append(steps, []string{"route", "add", "default", "via", gateway})
	}
	for _, args := range steps {
		if err := s.ip(append([]string{"-n", s.space(name)}, args...)...); err != nil {
			s.t.Fatal(err)
		}
	}
}

// GiveIPv6 gives an agent's machine IPv6 beside IPv4, and returns that address in brackets.
func (s *Site) GiveIPv6(a *Agent) string {
	s.t.Helper()
	addr := "[" + strings.Replace(a.Addr, subnet, subnet6, 1) + "]"
	s.addAddress(a.Name, "eth0", addr, subnet6+"1")
	return addr
}

// dialled returns the address that the test uses in place of one of a machine.
func (s *Site) dialled(address string) string {
	at, _ := netip.ParseAddrPort(address)
	host, port, _ := net.SplitHostPort(address)
	if number, ours := strings.CutPrefix(host, subnet); ours && s.families == Both && at.Port() != 4646 {
		return net.JoinHostPort(subnet6+number, port)
	}
	return address
}
