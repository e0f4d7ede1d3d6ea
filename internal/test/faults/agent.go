package faults

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Patience tells a hang from things that take milliseconds on an idle machine. It judges no speed: when several clusters share two
// processors, everything takes ten times as long.
const Patience = time.Minute

// stacksBytes limits the size of the goroutine dump shown for a hung agent.
const stacksBytes = 512 << 10

// Agent is one agent of a test cluster (a Site), running or not.
type Agent struct {
	Name string
	// Addr is its IP address as URLs write it; ports are the usual ones.
	Addr string
	// DataDir keeps its state over restarts.
	DataDir string
	API     *api.Client
	// UID is the user it runs as, 0 = the test's.
	UID uint32

	// Env is added to the environment of its CLI.
	Env []string
	// Faults holds extra environment variables for the agent, such as those of internal/failpoint.
	Faults []string
	// VarLog, if set, is the directory that the agent sees as /var/log.
	VarLog string

	boot int // number of simulated reboots; see PowerFails
	// mounts, if set, is the path of the mount namespace in which the agent starts.
	mounts string
	secure bool
	site   *Site
	bin    string // this test cluster's own link to the binary
	conf   string
	cmd    *exec.Cmd
	done   chan error // receives the process's exit result once
}

// Agent adds an agent with a configuration in HCL; name, address, data directory
// and key are added. It is not started.
func (s *Site) Agent(name, conf string) *Agent {
	s.t.Helper()
	n := len(s.agents) + 11
	addr := fmt.Sprintf("127.%d.%d.%d", s.second, s.third, n)
	if s.kind == Namespaces {
		addr = s.machine(n)
		s.plug(name, addr, s.machine(1), "master", "br0")
	}
	a := s.agentAt(name, addr, conf)
	if s.families == Both {
		s.GiveIPv6(a)
	}
	return a
}

// AgentBehindNAT is like Agent, for a machine in a network of its own that only the test can connect to. Its
// connections to other machines come from a router's address.
func (s *Site) AgentBehindNAT(name, conf string) *Agent {
	s.t.Helper()
	n := len(s.agents) + 11
	inside, outside := fmt.Sprintf("192.168.%d.", n), fmt.Sprint(subnet, 100+n)
	addr, family := inside+"2", strings.NewReplacer()
	if s.families == OnlyIPv6 {
		inside, outside = fmt.Sprintf("fd00:%d::", n), fmt.Sprint(subnet6, 100+n)
		addr = "[" + inside + "2]"
		family = strings.NewReplacer("/24 dev br0", "/64 dev br0 nodad preferred_lft 0", // the test must not connect from the router's address
			"/24", "/64 nodad", "ipv4/ip_forward", "ipv6/conf/all/forwarding", "table ip", "table ip6",
			"; ip saddr", "; ip6 saddr", "; ip daddr", "; meta l4proto != ipv6-icmp ip6 daddr")
	}
	s.plug(name, addr, inside+"1")
	const router = `ip addr add %[2]s1/24 dev v%[1]s; ip addr add %[3]s/24 dev br0; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip %[1]s {
			chain out { type nat hook postrouting priority 100; ip saddr %[2]s2 snat to %[3]s; }
			chain in { type filter hook forward priority 0; oifname v%[1]s ct state new drop; }
			chain own { type filter hook input priority 0; ip daddr %[3]s drop; }
		}'`
	if err := s.ip("netns", "exec", s.space("hub"), "sh", "-ec", fmt.Sprintf(family.Replace(router), name, inside, outside)); err != nil {
		s.t.Fatal(err)
	}
	return s.agentAt(name, addr, conf)
}

func (s *Site) agentAt(name, addr, conf string) *Agent {
	s.t.Helper()
	a := &Agent{Name: name, site: s, DataDir: filepath.Join(s.dir, name, "data"), Addr: addr}
	s.agents = append(s.agents, a)
	dir := filepath.Join(s.dir, name)
	// If the binary's directory held the data, libcontainer could not seal it with an overlay, and would copy it for each start and exec.
	a.bin, a.conf = filepath.Join(dir, "bin", "steppe"), filepath.Join(dir, "agent.hcl")
	err := os.MkdirAll(filepath.Dir(a.bin), 0o755)
	if err == nil {
		err = os.Link(Binary, a.bin)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	if a.API, err = api.New(api.Config{Address: a.URL(), Dial: s.dial}); err != nil {
		s.t.Fatal(err)
	}
	a.Configure(conf)
	return a
}

// Conf is the file of the agent's configuration.
func (a *Agent) Conf() string { return a.conf }

// Configure replaces the agent's configuration; the next start reads it.
func (a *Agent) Configure(conf string) {
	a.site.t.Helper()
	text := fmt.Sprintf("name = %q\nbind_addr = %q\n", a.Name, a.IP())
	if !strings.Contains(conf, "data_dir") {
		text += fmt.Sprintf("data_dir = %q\n", a.DataDir)
	}
	if !strings.Contains(conf, "encrypt") {
		text += fmt.Sprintf("encrypt = %q\n", a.site.key)
	}
	if !strings.Contains(conf, "acl {") {
		text += "acl { enabled = false }\n"
	}
	if err := os.WriteFile(a.conf, []byte(text+conf), 0o644); err != nil {
		a.site.t.Fatal(err)
	}
}

// Append adds to the agent's configuration; the next start reads it.
func (a *Agent) Append(conf string) {
	a.site.t.Helper()
	text, err := os.ReadFile(a.conf)
	if err == nil {
		err = os.WriteFile(a.conf, append(text, conf...), 0o644)
	}
	if err != nil {
		a.site.t.Fatal(err)
	}
}

// URL is its HTTP address.
func (a *Agent) URL() string {
	if a.secure {
		return "https://" + a.Addr + ":4646"
	}
	return "http://" + a.Addr + ":4646"
}

// UseTLS makes the test and the CLI use certificates to talk to the agent.
func (a *Agent) UseTLS(c api.TLSConfig) {
	a.site.t.Helper()
	a.secure = true
	var err error
	if a.API, err = api.New(api.Config{Address: a.URL(), Dial: a.site.dial, TLS: c}); err != nil {
		a.site.t.Fatal(err)
	}
}

// UseToken sets the token with which the test talks to an agent of a secured cluster.
func (a *Agent) UseToken(token string) {
	a.site.t.Helper()
	a.secure = true
	var err error
	if a.API, err = api.New(api.Config{Address: a.URL(), Dial: a.site.dial, Token: token,
		TLS: api.TLSConfig{CACert: filepath.Join(a.DataDir, "cluster-ca.pem")}}); err != nil {
		a.site.t.Fatal(err)
	}
}

// command returns a command that runs the binary with args. It runs in the agent's network namespace if inside is
// true, and otherwise in the test's.
func (a *Agent) command(inside bool, args ...string) *exec.Cmd {
	if a.site.kind == Loopback {
		return exec.Command(a.bin, args...)
	}
	space := a.site.space("hub")
	if inside {
		space = a.site.space(a.Name)
	}
	run := append([]string{a.bin}, args...)
	if inside && a.mounts != "" {
		run = append([]string{"nsenter", "--mount=" + a.mounts, "--wd=."}, run...)
	} else if inside && a.boot > 0 {
		run = append([]string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /proc/sys/kernel/random/boot_id; exec "$@"`, a.bootPath()}, run...)
	}
	if inside && a.VarLog != "" {
		run = append([]string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /var/log; exec "$@"`, a.VarLog}, run...)
	}
	if a.site.ResolvConf != "" {
		run = append([]string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /etc/resolv.conf; exec "$@"`, a.site.ResolvConf}, run...)
	}
	// Use nsenter, because ip netns exec hides the control groups.
	return exec.Command("nsenter", append([]string{"--net=/run/netns/" + space}, run...)...)
}

// Start starts the agent as it is configured, with further arguments.
func (a *Agent) Start(args ...string) {
	a.site.t.Helper()
	log, err := os.OpenFile(a.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		a.site.t.Fatal(err)
	}
	defer log.Close()
	a.cmd = a.command(true, append([]string{"agent", "-config", a.conf}, args...)...)
	a.cmd.Stdout, a.cmd.Stderr = log, log
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if a.UID != 0 {
		a.cmd.SysProcAttr.Credential = &syscall.Credential{Uid: a.UID, Gid: a.UID}
	}
	a.cmd.Env = append(os.Environ(), "TMPDIR="+filepath.Join(a.site.dir, a.Name), "STEPPE_FAULTS_CLOCK="+a.clockPath())
	a.cmd.Env = append(a.cmd.Env, a.Faults...)
	if err := a.cmd.Start(); err != nil {
		a.site.t.Fatal(err)
	}
	cmd := a.cmd
	done := make(chan error, 1)
	a.done = done
	go func() { done <- cmd.Wait() }()
}

// Fails starts the agent, expects it to exit with an error, and returns its output.
func (a *Agent) Fails(args ...string) string {
	a.site.t.Helper()
	if err := os.Remove(a.logPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		a.site.t.Fatal(err)
	}
	a.Start(args...)
	select {
	case err := <-a.done:
		if err == nil {
			a.site.t.Errorf("%s ended without an error", a.Name)
		}
	case <-time.After(Patience):
		a.site.t.Fatalf("%s did not refuse to start: %s", a.Name, a.Log(4000))
	}
	a.cmd = nil
	return a.Log(4000)
}

// PID returns the agent's process ID.
func (a *Agent) PID() int { return a.cmd.Process.Pid }

// Signal sends a signal to the agent and waits for it to exit.
func (a *Agent) Signal(sig syscall.Signal) {
	a.site.t.Helper()
	if err := a.cmd.Process.Signal(sig); err != nil {
		a.site.t.Fatalf("signal %s: %v", a.Name, err)
	}
	select {
	case err := <-a.done:
		if err != nil && sig != syscall.SIGKILL {
			a.site.t.Errorf("%s ended with %v on %v", a.Name, err, sig)
		}
	case <-time.After(Patience):
		a.site.t.Fatalf("%s did not end on %v\n%s", a.Name, sig, a.stacks())
	}
	a.cmd = nil
}

// Leave makes a server leave the cluster permanently, and waits until it has exited.
func (a *Agent) Leave() {
	a.site.t.Helper()
	if out, err := a.CLI("server", "leave", "-yes"); err != nil {
		a.site.t.Fatalf("%s leaves: %v: %s", a.Name, err, out)
	}
	select {
	case <-a.done:
	case <-time.After(Patience):
		a.site.t.Fatalf("%s did not end\n%s", a.Name, a.stacks())
	}
	a.cmd = nil
}

// stacks ends an agent that hangs, and returns the stack traces of its goroutines.
func (a *Agent) stacks() string {
	_ = a.cmd.Process.Signal(syscall.SIGQUIT) // it may have ended just now
	time.Sleep(time.Second)
	return a.Log(stacksBytes)
}

// reap kills the agent, if it runs, and waits.
func (a *Agent) reap() {
	if a.cmd == nil {
		return
	}
	_ = a.cmd.Process.Kill() // it may have ended: then there is nothing to kill
	<-a.done
	a.cmd = nil
}

func (a *Agent) logPath() string { return filepath.Join(a.site.dir, a.Name, "agent.log") }

// Log is the end of the agent's log, at most max bytes.
func (a *Agent) Log(max int) string {
	b, err := os.ReadFile(a.logPath())
	if errors.Is(err, os.ErrNotExist) { // the agent was started by the init or join command
		b, err = os.ReadFile(filepath.Join(a.DataDir, "agent.log"))
	}
	if err != nil {
		return err.Error()
	}
	if len(b) > max {
		b = b[len(b)-max:]
	}
	return string(b)
}

// CLI runs a command of the CLI against the agent; both its outputs are returned.
func (a *Agent) CLI(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*Patience) // some commands restore or move a database
	defer cancel()
	var out bytes.Buffer
	cmd := a.command(len(args) > 0 && (args[0] == "init" || args[0] == "join"), args...) // these set up the machine itself
	cmd.Env = append(append(os.Environ(), "STEPPE_ADDR="+a.URL()), a.Env...)
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return "", err
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	defer stop()
	err := errors.Join(cmd.Wait(), ctx.Err())
	if err == nil && a.site.judge != nil {
		a.site.judge(args, began)
	}
	return out.String(), err
}

// Nodes checks that n nodes are ready with their drivers healthy.
func (a *Agent) Nodes(n int) error {
	nodes, _, err := a.API.Nodes().List(short(), nil)
	if err != nil {
		return err
	}
	ready := seq.Count(slices.Values(nodes), func(x *model.NodeListStub) bool {
		d := x.Drivers["raw_exec"]
		return x.Status == model.NodeStatusReady && d != nil && d.Healthy
	})
	if ready != n {
		return fmt.Errorf("%d of %d nodes are ready", ready, n)
	}
	return nil
}

// Leader returns the name of the leader, as reported by this agent.
func (a *Agent) Leader() (*Agent, error) {
	addr, err := a.API.Cluster().Leader(short())
	if err != nil {
		return nil, err
	}
	for _, x := range a.site.agents {
		if strings.HasPrefix(addr, x.Addr+":") {
			return x, nil
		}
	}
	return nil, fmt.Errorf("no agent of the site leads: %q", addr)
}

// short returns a context with the timeout for one polling request. It is never cancelled, only expires.
func short() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// TLSConn opens a TLS connection to the agent's HTTP port.
func (a *Agent) TLSConn(c api.TLSConfig) (*tls.Conn, error) {
	conf, err := c.Load()
	if err != nil {
		return nil, err
	}
	raw, err := a.site.dial(short(), "tcp", a.Addr+":4646")
	if err != nil {
		return nil, err
	}
	conf.ServerName = a.Addr
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(short()); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}
