//go:build linux

// Package doctor checks whether this machine can run containers, and whether its agent can reach the other agents. Both the
// agent and the CLI use it, so `steppe doctor` gives the same results whether or not an agent is running.
package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/network/bridge"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/plugins"
)

// The oldest kernel that containers work on.
const lowestMajor, lowestMinor = 5, 15

// CheckContainer names the check that runs a container. Unlike the other checks of a machine, a node does not repeat it.
const CheckContainer = "container"

// Machine holds the inputs of the machine checks.
type Machine struct {
	// AllocDir is the directory that holds the writable files of containers.
	AllocDir string
	// Network sets up a test network, and returns the network plugin's fingerprint.
	Network func(context.Context) (*plugins.Fingerprint, error)
	// LendNetwork makes a network for the test container. It is nil without an agent.
	LendNetwork func(context.Context) (status *plugins.NetworkStatus, done func(), err error)
}

// WithoutAgent returns a function for Machine.Network that works without a running agent and its network plugin. The
// arguments are the agent's settings.
func WithoutAgent(name, subnet string, forwarders []string) func(context.Context) (*plugins.Fingerprint, error) {
	return func(ctx context.Context) (*plugins.Fingerprint, error) {
		var servers []netip.AddrPort
		for _, text := range forwarders {
			server, err := plugins.ParseForwarder(text)
			if err != nil {
				return nil, fmt.Errorf("dns_forwarders: %w", err)
			}
			servers = append(servers, server)
		}
		return bridge.Trial(ctx, name, subnet, servers)
	}
}

// Check runs all checks of the machine.
func (m Machine) Check(ctx context.Context) []api.Finding {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad pointer
	var mount, users api.Finding
	var wg sync.WaitGroup
	wg.Go(func() { mount = images(ctx, m.AllocDir) })
	wg.Go(func() { users = userNamespaces(m.AllocDir) })
	network, firewall := networks(m.Network(ctx))
	wg.Wait()
	if network.Result == api.FindingFailed {
		m.LendNetwork = nil
	}
	run := Found(CheckContainer, api.FindingWarning, "not tried, because no image can be mounted")
	if mount.Result == api.FindingOK {
		run = m.tryContainer(ctx)
	}
	release := unix.ByteSliceToString(name.Release[:])
	return []api.Finding{kernel(release), cgroups("/sys/fs/cgroup"), mount, users, network, firewall, run}
}

// Found builds the result of one check.
func Found(check, result, format string, args ...any) api.Finding {
	return api.Finding{Check: check, Result: result, Message: fmt.Sprintf(format, args...)}
}

func kernel(release string) api.Finding {
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		return Found("kernel", api.FindingWarning, "the version of Linux %q is not understood; %d.%d or later is needed", release, lowestMajor, lowestMinor)
	}
	if major > lowestMajor || major == lowestMajor && minor >= lowestMinor {
		return Found("kernel", api.FindingOK, "Linux %s", release)
	}
	if strings.Contains(release, ".el") {
		return Found("kernel", api.FindingWarning, "Linux %s is older than %d.%d, but may have what is needed from later versions; see the other checks",
			release, lowestMajor, lowestMinor)
	}
	return Found("kernel", api.FindingFailed, "Linux %s is too old: install %d.%d or later", release, lowestMajor, lowestMinor)
}

// cgroups checks the cgroup controllers. It does not use the drivers' detection, because that enables controllers
// and this check must change nothing.
func cgroups(root string) api.Finding {
	const check = "cgroups"
	text, err := os.ReadFile(root + "/cgroup.controllers")
	version := "v2"
	has := func(name string) bool { return strings.Contains(" "+strings.TrimSpace(string(text))+" ", " "+name+" ") }
	written := root
	if err != nil {
		version = "v1"
		written = root + "/memory"
		has = func(name string) bool { return unix.Access(root+"/"+name+"/cgroup.procs", unix.F_OK) == nil }
	}
	missing := seq.Select([]string{"cpu", "memory", "pids"}, func(name string) bool { return !has(name) })
	switch {
	case len(missing) == 3:
		return Found(check, api.FindingFailed,
			"%s has no control groups: run mount -t cgroup2 none %[1]s, or delegate them to the container that the agent runs in", root)
	case len(missing) > 0:
		return Found(check, api.FindingFailed,
			"cgroup %s lacks %s, so limits do not hold: boot with cgroup_enable=%s, or delegate it to the container that the agent runs in",
			version, strings.Join(missing, " and "), missing[0])
	case os.Geteuid() == 0 && unix.Access(written, unix.W_OK) != nil:
		return Found(check, api.FindingFailed, "%s is read-only: run mount -o remount,rw %[1]s, or make the container that the agent runs in privileged",
			written)
	}
	return Found(check, api.FindingOK, "cgroup %s with cpu, memory and pids", version)
}

func images(ctx context.Context, dir string) api.Finding {
	if err := container.Trial(ctx, dir); err != nil {
		return Found("images", api.FindingFailed, "%v", err)
	}
	return Found("images", api.FindingOK, "an image can be mounted in %s", dir)
}

func userNamespaces(dir string) api.Finding {
	if err := container.TrialOfUsers(dir); err != nil {
		return Found("userns", api.FindingWarning, "this node gets no containers in user namespaces: %v", err)
	}
	return Found("userns", api.FindingOK, "containers can have user namespaces")
}

// networks splits the network plugin's fingerprint into two findings.
func networks(f *plugins.Fingerprint, err error) (network, firewall api.Finding) {
	untried := Found("firewall", api.FindingWarning, "not tried, because no network could be made")
	if err != nil {
		return Found("network", api.FindingFailed, "%v", err), untried
	}
	remarks := f.Attributes[plugins.AttrFirewall].Text()
	if f.Health != plugins.Healthy && remarks == "" {
		return Found("network", api.FindingFailed, "%s", f.Description), untried
	}
	if f.Health != plugins.Healthy {
		return Found("network", api.FindingFailed, "%s; see firewall",
			strings.TrimSuffix(f.Description, "; "+remarks)), Found("firewall", api.FindingFailed, "%s", remarks)
	}
	network = Found("network", api.FindingOK, "a container on %s reaches the name server and the node", f.Attributes["network.bridge.name"].Text())
	if f.Attributes[ipv6.Attr].Text() != "" {
		network.Message += ", and has IPv6"
	}
	if _, note, noted := strings.Cut(f.Description, "; "); noted {
		network = Found("network", api.FindingWarning, "%s", note)
	}
	if remarks != "" {
		return network, Found("firewall", api.FindingWarning, "%s", remarks)
	}
	return network, Found("firewall", api.FindingOK, "the packets of containers pass")
}

// tryContainer runs a container, because only that shows what AppArmor and SELinux allow.
func (m Machine) tryContainer(ctx context.Context) api.Finding {
	var network *plugins.NetworkStatus
	if m.LendNetwork != nil {
		lent, done, err := m.LendNetwork(ctx)
		if err != nil {
			return Found(CheckContainer, api.FindingFailed, "a container gets no network: %v", err)
		}
		defer done()
		network = lent
	}
	confinement, err := container.TrialRun(ctx, m.AllocDir, network)
	return containerRun{confinement, SELinuxEnforces(), network != nil, err}.finding()
}

// containerRun is the outcome of tryContainer.
type containerRun struct {
	appArmor           container.Confinement
	seLinux, networked bool
	err                error
}

func (r containerRun) finding() api.Finding {
	did := "signals its child and uses a Unix socket"
	if r.networked {
		did = "signals its child, uses a Unix socket and resolves a name"
	}
	advice := "For denials, see journalctl -k"
	switch {
	case r.appArmor.Label != "":
		did += ", under the AppArmor label " + r.appArmor.Label
		advice = "Its AppArmor label is " + r.appArmor.Label + ": restart the agent, which replaces an outdated profile. " + advice
	case r.seLinux:
		did += "; SELinux is enforcing, but does not separate containers"
		advice = "SELinux is enforcing: for denials, see ausearch -m avc or journalctl -k"
	}
	switch {
	case r.err != nil:
		return Found(CheckContainer, api.FindingFailed, "%v. %s", r.err, advice)
	case r.appArmor.Problem != "":
		return Found(CheckContainer, api.FindingWarning, "a container %s, but AppArmor does not confine it: %s", did, r.appArmor.Problem)
	}
	return Found(CheckContainer, api.FindingOK, "a container %s", did)
}

// SELinuxEnforces reports whether this machine has SELinux in enforcing mode.
func SELinuxEnforces() bool {
	text, _ := os.ReadFile("/sys/fs/selinux/enforce") // the file does not exist without SELinux
	return strings.TrimSpace(string(text)) == "1"
}
