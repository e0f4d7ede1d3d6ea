package container

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// idLength is how much of the allocation's id names a container without a hostname.
const idLength = 12

// files plans /etc/hosts, /etc/hostname and /etc/resolv.conf.
func (p *planner) files() error {
	cfg, n := p.spec.Config, p.network()
	hostname, address := p.t.hostname, ""
	switch {
	case n != nil:
		hostname = cmp.Or(hostname, n.Hostname, strings.ReplaceAll(p.c.AllocID, "-", ""))
		address = n.Address
		if p.t.hostname == "" && n.Hostname == "" {
			hostname = hostname[:min(len(hostname), idLength)]
		}
	case hostname == "":
		hostname, _ = os.Hostname()
	}
	if !p.t.hostUTS {
		cfg.Hostname = hostname
	}
	if _, set := tasks.Getenv(p.spec.Env, "HOSTNAME"); !set { // programs read it where a shell would set it
		p.spec.Env = append(p.spec.Env, "HOSTNAME="+hostname)
	}
	names := hostname
	for _, entry := range p.t.extraHosts { // hostname -f takes the first name of the line
		if full, own := strings.CutSuffix(entry, ":"+address); own && strings.HasPrefix(full, hostname+".") {
			names = full + " " + names
		}
	}
	hosts := oci.HostsFile(names, cmp.Or(address, "127.0.0.1"))
	if n == nil { // on the machine's network the machine's names hold
		b, err := os.ReadFile("/etc/hosts")
		if err == nil {
			hosts = strings.TrimSuffix(string(b), "\n") + "\n"
		}
	}
	for _, entry := range p.t.extraHosts {
		name, addr, ok := strings.Cut(entry, ":")
		if addr == "host-gateway" {
			addr = "127.0.0.1"
			if n != nil {
				addr = n.Labels[plugins.LabelGateway]
			}
			if addr == "" {
				return fmt.Errorf("extra_hosts: %q: the task's network does not reach the machine", entry)
			}
		}
		if _, err := netip.ParseAddr(strings.Trim(addr, "[]")); !ok || err != nil {
			return fmt.Errorf("extra_hosts: %q is not of the form name:address", entry)
		}
		hosts += strings.Trim(addr, "[]") + " " + name + "\n"
	}
	dns := p.dns(n != nil)
	if len(dns.Servers) == 0 {
		p.plan.Warnings = append(p.plan.Warnings, "the task has no name server: those of the machine cannot be reached from its network; set dns_servers")
	}
	p.plan.Shim.Files = map[string][]byte{"hosts": []byte(hosts), "hostname": []byte(hostname + "\n"), "resolv.conf": []byte(oci.ResolvFile(dns))}
	for _, name := range []string{"hosts", "hostname", "resolv.conf"} {
		cfg.Mounts = append(cfg.Mounts, oci.Bind(filepath.Join(p.plan.State.Dir, name), "/etc/"+name, false))
	}
	return nil
}

// dns is what the task says, else its network, else the machine.
func (p *planner) dns(ownNetwork bool) *plugins.DNSConfig {
	d := plugins.DNSConfig{}
	if p.c.DNS != nil {
		d = *p.c.DNS
	}
	if len(p.t.dnsServers) > 0 {
		d.Servers = p.t.dnsServers
	}
	d.Searches = slices.Concat(p.t.dnsSearch, d.Searches)
	d.Options = slices.Concat(d.Options, p.t.dnsOption)
	if len(d.Servers) > 0 {
		return &d
	}
	for _, file := range []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"} {
		of := oci.MachineDNS(file, ownNetwork)
		if len(of.Servers) == 0 {
			continue
		}
		if d.Servers = of.Servers; len(d.Searches) == 0 {
			d.Searches = of.Searches
		}
		if len(d.Options) == 0 {
			d.Options = of.Options
		}
		break
	}
	return &d
}

// mount lists what the task sees, in the order in which it is mounted: what lies
// deeper comes later.
func (p *planner) mount() error {
	cfg := p.spec.Config
	kernel := oci.Kernel{SharedIPC: p.t.hostIPC, ShmBytes: p.t.shmBytes, Cgroups: p.seesCgroups(), Writable: p.t.privileged}
	own := tasks.TaskDir(p.c)
	secrets := tasks.Secrets(own)
	given := append(cfg.Mounts, // of files
		oci.Bind(filepath.Join(p.c.AllocDir, "alloc"), "/alloc", false),
		oci.Bind(filepath.Join(own, "local"), "/local", false),
		oci.Bind(filepath.Join(own, secrets), "/secrets", false))
	if secrets == tasks.NestedSecrets {
		p.spec.Image.Secrets = filepath.Join(own, secrets)
	}
	placed := slices.DeleteFunc(slices.Clone(p.c.Mounts), func(m *plugins.Mount) bool { return m.Named != "" })
	volumes, _, err := oci.VolumeMounts(placed)
	if err != nil {
		return err
	}
	for n, m := range placed {
		if m.Seed {
			p.spec.Image.Volumes[m.TaskPath] = m.HostPath
		}
		if m.PropagationMode == "bidirectional" {
			volumes[n].Source = p.source(entry.Source{Path: m.HostPath, Shared: true})
			cfg.RootPropagation = unix.MS_SHARED | unix.MS_REC
		}
	}
	asked := volumes
	for _, m := range p.t.mounts {
		one, err := p.volume(m)
		if err != nil {
			return err
		}
		asked = append(asked, one)
	}
	for _, path := range p.image.Config.Volumes {
		path = filepath.Clean("/" + path)
		if !slices.ContainsFunc(asked, func(m *configs.Mount) bool { return m.Destination == path }) {
			asked = append(asked, p.ownVolume(path))
		}
	}
	given = slices.DeleteFunc(given, func(m *configs.Mount) bool {
		return slices.ContainsFunc(asked, func(a *configs.Mount) bool { return a.Destination == m.Destination })
	})
	all := append(given, asked...)
	sort.SliceStable(all, func(i, j int) bool {
		return strings.Count(all[i].Destination, "/") < strings.Count(all[j].Destination, "/")
	})
	cfg.Mounts = append(kernel.Mounts(), all...)
	return nil
}

// source has the launcher put something in place, and returns where.
func (p *planner) source(s entry.Source) string {
	i := p.spec.Image
	s.At = filepath.Join(i.Dir, "mounts", fmt.Sprint(len(i.Sources)))
	i.Sources = append(i.Sources, s)
	return s.At
}

// ownVolume is a directory of this run that begins with what the image has.
func (p *planner) ownVolume(path string) *configs.Mount {
	dir := filepath.Join(p.spec.Image.Dir, "volumes", fmt.Sprint(len(p.spec.Image.Volumes)))
	p.spec.Image.Volumes[path] = dir
	return oci.Bind(dir, path, false)
}

// named mounts the host volume that the agent gives for a name; nil without one.
func (p *planner) named(m mount) *configs.Mount {
	i := slices.IndexFunc(p.c.Mounts, func(v *plugins.Mount) bool { return v.Named != "" && v.Named == m.source && v.RequestName == "" })
	if i < 0 || m.kind != kindVolume && !m.make {
		return nil
	}
	if _, err := os.Stat(filepath.Join(p.conf.dataDir, "volumes", m.source)); err == nil && m.kind == kindVolume && p.conf.volumes {
		return nil // the data is where this driver kept it before there were host volumes
	}
	v := p.c.Mounts[i]
	if v.Seed {
		p.spec.Image.Volumes[m.target] = v.HostPath
	}
	out := oci.Bind(v.HostPath, m.target, m.readOnly || v.ReadOnly)
	if m.noExec {
		out.Flags |= unix.MS_NOEXEC
	}
	return out
}

func (p *planner) volume(m mount) (*configs.Mount, error) {
	if out := p.named(m); out != nil {
		return out, nil
	}
	switch m.kind {
	case kindPart:
		return p.part(m)
	case kindOwn:
		return p.ownVolume(m.target), nil
	case kindTmpfs:
		data := fmt.Sprintf("mode=%o", cmp.Or(m.mode, 0o1777))
		if m.sizeBytes > 0 {
			data += fmt.Sprintf(",size=%d", m.sizeBytes)
		}
		flags := unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
		if m.readOnly {
			flags |= unix.MS_RDONLY
		}
		return &configs.Mount{Device: "tmpfs", Source: "tmpfs", Destination: m.target, Flags: flags, Data: data}, nil
	case kindVolume:
		if err := p.volumesAllowed(m.source); err != nil {
			return nil, err
		}
		if strings.ContainsAny(m.source, "/\x00") || strings.Trim(m.source, ".") == "" {
			return nil, fmt.Errorf("mount %s: %q is not a name for a volume; a directory needs type = \"bind\"", m.target, m.source)
		}
		dir := filepath.Join(p.conf.dataDir, "volumes", m.source)
		p.spec.Image.Volumes[m.target] = dir
		return oci.Bind(dir, m.target, m.readOnly), nil
	}
	return p.bind(m)
}

func (p *planner) volumesAllowed(source string) error {
	if p.conf.volumes {
		return nil
	}
	return fmt.Errorf("%s is outside of the task's directory, which is not allowed on this node: its agent's plugin block needs volumes { enabled = true }", source)
}

// bind shows a directory or file of the machine, or of the task where the source is
// relative or as the task itself would name it.
func (p *planner) bind(m mount) (*configs.Mount, error) {
	own, err := p.place(m.source)
	if err != nil {
		return nil, err
	}
	out := oci.Bind(m.source, m.target, m.readOnly)
	if m.noExec {
		out.Flags |= unix.MS_NOEXEC
	}
	if own.Base != "" {
		if m.make {
			if err := makeInside(own.Base, own.Path); err != nil {
				return nil, fmt.Errorf("volume %s: %w", m.source, err)
			}
		}
		out.Source = p.source(own)
		out.PropagationFlags = []int{unix.MS_PRIVATE | unix.MS_REC}
		return out, nil
	}
	if err := p.volumesAllowed(m.source); err != nil {
		return nil, err
	}
	if _, err := os.Stat(m.source); errors.Is(err, os.ErrNotExist) {
		if !m.make {
			return nil, fmt.Errorf("mount %s: %s does not exist on this machine", m.target, m.source)
		}
		if err := os.MkdirAll(m.source, 0o755); err != nil {
			return nil, fmt.Errorf("volume %s: %w", m.source, err)
		}
	}
	switch m.propagation {
	case "shared":
		if !p.conf.privileged {
			return nil, fmt.Errorf("mount %s: shared propagation is not allowed on this node: its agent's plugin block needs allow_privileged = true", m.target)
		}
		out.Source = p.source(entry.Source{Path: m.source, Shared: true})
		p.spec.Config.RootPropagation = unix.MS_SHARED | unix.MS_REC
		out.PropagationFlags = []int{unix.MS_SHARED | unix.MS_REC}
	case "private":
		out.PropagationFlags = []int{unix.MS_PRIVATE | unix.MS_REC}
	default:
		out.PropagationFlags = []int{unix.MS_SLAVE | unix.MS_REC}
	}
	return out, nil
}

// place says where a source lies: below the task's directory or what its group shares;
// one elsewhere on the machine has no Base.
func (p *planner) place(source string) (entry.Source, error) {
	own, shared := tasks.TaskDir(p.c), filepath.Join(p.c.AllocDir, "alloc")
	first, _, _ := strings.Cut(strings.TrimPrefix(filepath.Clean(source), "/"), "/")
	if filepath.IsAbs(source) && !slices.Contains([]string{"alloc", "local", "secrets"}, first) {
		return entry.Source{Path: source}, nil
	}
	full := filepath.Join(own, source) // a relative one, and /local as the task names it
	if first == "alloc" {
		full = filepath.Join(p.c.AllocDir, source)
	}
	if rest, ok := strings.CutPrefix(full+"/", own+"/secrets/"); ok {
		full = filepath.Join(own, tasks.Secrets(own), rest)
	}
	for _, s := range []entry.Source{{Base: shared}, {Base: own, Hidden: "private"}} { // which holds the container's records
		if rel, err := filepath.Rel(s.Base, full); err == nil && filepath.IsLocal(rel) {
			s.Path = rel
			s.Base, err = filepath.EvalSymlinks(s.Base)
			return s, err
		}
	}
	return entry.Source{}, fmt.Errorf("volume %s leads out of the task's directory", source)
}

// makeInside makes a directory that does not exist; no link leads out of base.
func makeInside(base, path string) error {
	root, err := os.OpenRoot(base)
	if err != nil {
		return err
	}
	defer root.Close()
	if _, err := root.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		return nil // what it is worth is seen when it is mounted
	}
	if err := cmp.Or(makeInside(base, filepath.Dir(path)), root.MkdirAll(path, 0o777)); err != nil {
		return err
	}
	return root.Chmod(path, 0o777) // the umask would close it to the image's user
}
