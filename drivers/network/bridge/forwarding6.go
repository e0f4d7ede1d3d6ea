package bridge

import (
	"errors"
	"os"

	"github.com/steppe-project/steppe/internal/durable"
)

// The kernel forwards IPv6 between all links or none. Turning that on also makes each link a router's, which drops the routes that came
// by router advertisement and ignores further ones. But that part has a switch for each link, which this file sets back.

func setting6(link, name string) string { return "net/ipv6/conf/" + link + "/" + name }

// readSysctl returns a kernel parameter of the calling thread's network namespace, or "" if it does not exist.
func readSysctl(name string) string { return durable.ReadText("/proc/sys/" + name) }

// ownsForwarding6 reports whether the forwarding of IPv6 is this plugin's doing, or is about to be. Whoever else turns it on, even
// later, also changes the default for new links, and wants a router. The caller holds d.base.
func (d *Driver) ownsForwarding6() bool {
	return readSysctl(setting6("all", "forwarding")) == "0" || d.shared.Forwarding6 && readSysctl(setting6("default", "forwarding")) == "0"
}

// unforwardIPv6 turns forwarding off if nobody else has asked for it. Another agent turns it on again, with its own rules.
func (d *Driver) unforwardIPv6() error {
	if !d.shared.Forwarding6 || !d.ownsForwarding6() {
		return nil
	}
	return setForwarding6("0")
}

// setForwarding6 turns the forwarding of IPv6 on or off, and leaves each link a host's or a router's as it was.
func setForwarding6(value string) error {
	if readSysctl(setting6("all", "forwarding")) == value {
		return nil
	}
	links, err := os.ReadDir("/proc/sys/net/ipv6/conf")
	if err != nil {
		return err
	}
	roles := map[string]string{}
	var listening []string
	for _, link := range links {
		name := link.Name()
		role := readSysctl(setting6(name, "forwarding"))
		if name == "all" || role == "" {
			continue
		}
		roles[name] = role
		if role == "0" && readSysctl(setting6(name, "accept_ra")) == "1" {
			listening = append(listening, name)
			err = errors.Join(err, sysctl(setting6(name, "accept_ra"), "2")) // with 2, even a router keeps what it was told
		}
	}
	if err == nil {
		err = sysctl(setting6("all", "forwarding"), value)
	}
	for name, role := range roles {
		err = errors.Join(err, sysctl(setting6(name, "forwarding"), role))
	}
	for _, name := range listening {
		err = errors.Join(err, sysctl(setting6(name, "accept_ra"), "1"))
	}
	return err
}
