//go:build linux

package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/doctor"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/version"
)

const (
	// setupLock makes a command that is run again wait for the step that a broken connection has left running.
	setupLock = "/run/steppe-setup.lock"
	// listenFor bounds how long the agent's ports are held for probes, in case the connection dies unnoticed.
	listenFor = 20 * time.Second
)

// guide is a machine's side of a command that runs elsewhere.
type guide struct {
	mu        sync.Mutex
	listeners []net.Listener
}

// ServeSSH answers a command that has logged in over SSH. It gives no rights: the calls do only what the user could do in the shell.
func ServeSSH(in io.Reader, out io.Writer) error {
	// A step goes on when the connection breaks. The signals are caught, because the agent would inherit that they are ignored.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)
	g := new(guide)
	return ssh.Serve(in, out, map[string]ssh.Handler{
		checkCall: g.step(g.check), listenCall: g.step(g.listen), enterCall: g.step(g.enter), probeCall: tryProbes, doctorCall: runDoctor,
	})
}

// step returns a handler that holds setupLock, and gives the order's settings to the command as a file.
func (g *guide) step(do func(context.Context, *base.IO, order) (any, error)) ssh.Handler {
	return func(input json.RawMessage, progress io.Writer) (any, error) {
		var ord order
		if err := json.Unmarshal(input, &ord); err != nil {
			return nil, err
		}
		lock, err := os.OpenFile(setupLock, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return nil, err
		}
		defer lock.Close()
		if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
			return nil, err
		}
		g.stopListening()
		if ord.With != nil {
			dir, err := os.MkdirTemp("", "steppe-with-")
			if err != nil {
				return nil, err
			}
			defer os.RemoveAll(dir)
			file := filepath.Join(dir, "with"+filepath.Ext(ord.WithExt))
			if err := os.WriteFile(file, ord.With, 0o600); err != nil {
				return nil, err
			}
			ord.Args = append(ord.Args, "-with="+file)
		}
		return do(context.Background(), &base.IO{In: strings.NewReader(ord.Token), Out: progress, Err: progress}, ord)
	}
}

// parsed gives a command its options.
func parsed[R base.Runner](r R, args []string) (R, error) {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	r.Flags(fs)
	return r, fs.Parse(args)
}

// look reports the machine's state. For a machine that is no member, it makes the checks of init or join first.
func look(ctx context.Context, o *base.IO, ord order) (*state, *machine, error) {
	first, err := parsed(newInit().(*initCmd), ord.Args) // init has all the options that join is given
	if err != nil {
		return nil, nil, err
	}
	m := first.machine
	if err := m.locate(); err != nil {
		return nil, nil, err
	}
	if err := m.recall(first.dataDir != ""); err != nil {
		return nil, nil, err
	}
	authority, _ := os.ReadFile(m.dir().Path(trust.CAFile)) // a new machine has none
	s := &state{Version: version.Short(), Authority: string(authority), Unfinished: durable.Exists(filepath.Join(m.configDir, unfinishedFile))}
	switch {
	case s.Authority != "" && m.before != nil:
		m.cfg = m.before
		err = m.cfg.ResolveTemplates()
	case ord.First && s.Authority == "":
		err = first.plan(ctx, o)
		m = first.machine
	default:
		next := &joinCmd{machine: first.machine}
		next.server, next.peers = ord.Server, []string{"127.0.0.1"} // the real ones come with the admission
		if err = next.inspect("join", true); err == nil {
			err = next.checkIdle()
		}
		m = next.machine
	}
	if err != nil {
		return nil, nil, err
	}
	host, _ := os.Hostname()
	s.Name, s.IsServer = cmp.Or(m.cfg.Name, host), m.cfg.Server.Enabled
	s.Systemd, s.StartLine = m.bySystemd(), m.startLine()
	s.HTTP, s.RPC, s.Gossip = m.cfg.Ports.HTTP, m.cfg.Ports.RPC, m.cfg.Ports.Serf
	s.Addresses = config.OutwardIPs()
	s.Advertised = advertised(m.cfg)
	s.Running = repair.Machine{Config: m.cfg}.Running()
	if s.Running {
		standing := m.standing(ctx)
		s.Working = standing != nil && standing.Working
	}
	return s, &m, nil
}

func advertised(cfg *config.Config) netip.Addr {
	for _, text := range []string{cfg.Advertise.RPC, cfg.BindAddr, config.OutwardIP()} {
		if host, _, err := net.SplitHostPort(text); err == nil {
			text = host
		}
		if a, err := netip.ParseAddr(text); err == nil && !a.IsUnspecified() {
			return a
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

func (g *guide) check(ctx context.Context, o *base.IO, ord order) (any, error) {
	s, m, err := look(ctx, o, ord)
	if err == nil && s.Authority == "" && !s.Running {
		err = checkPorts(m.cfg)
	}
	return s, err
}

// checkPorts refuses a machine on which another program has a port of the agent.
func checkPorts(cfg *config.Config) error {
	ports := []int{cfg.Ports.HTTP, cfg.Ports.Serf}
	if cfg.Server.Enabled {
		ports = append(ports, cfg.Ports.RPC)
	}
	for _, port := range ports {
		l, err := net.Listen("tcp", net.JoinHostPort(cfg.BindAddr, strconv.Itoa(port)))
		if err != nil {
			return fmt.Errorf("the agent needs port %d: %w. Stop the program that has it", port, err)
		}
		_ = l.Close() // nobody has connected
	}
	return nil
}

// listen answers probes on the ports of a server. It takes each address alone, because the package's agent may have loopback.
func (g *guide) listen(ctx context.Context, o *base.IO, ord order) (any, error) {
	s, _, err := look(ctx, o, ord)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	time.AfterFunc(listenFor, g.stopListening)
	for _, a := range s.Addresses {
		for _, port := range []int{s.RPC, s.Gossip} {
			l, err := net.Listen("tcp", netip.AddrPortFrom(a, uint16(port)).String())
			if err != nil {
				continue // the probes of this address fail, and it is not chosen
			}
			g.listeners = append(g.listeners, l)
			go func() { // ends with the listener
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					_, _ = io.WriteString(conn, ord.Word) // the other end notices a failure
					_ = conn.Close()
				}
			}()
		}
	}
	return nil, nil
}

func (g *guide) stopListening() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.listeners {
		_ = l.Close()
	}
	g.listeners = nil
}

func tryProbes(input json.RawMessage, _ io.Writer) (any, error) {
	var probes []probe
	if err := json.Unmarshal(input, &probes); err != nil {
		return nil, err
	}
	faults := make([]string, len(probes))
	var group sync.WaitGroup
	for i, p := range probes {
		group.Go(func() {
			conn, err := net.DialTimeout("tcp", p.Address, reachPatience)
			if err != nil {
				faults[i] = err.Error()
				return
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(reachPatience)) // on a closed connection, the read fails too
			if word, _ := io.ReadAll(io.LimitReader(conn, int64(len(p.Word)))); string(word) != p.Word {
				faults[i] = "another machine or program answers at " + p.Address
			}
		})
	}
	group.Wait()
	return faults, nil
}

// enter installs this program and runs init or join. If that fails on a machine that had nothing of Steppe, it leaves nothing.
func (g *guide) enter(ctx context.Context, o *base.IO, ord order) (any, error) {
	s, m, err := look(ctx, o, ord)
	if err != nil || s.member() && ord.First { // an earlier run has finished meanwhile, and the caller checks whose the cluster is
		return s, err
	}
	if mark, _ := os.ReadFile(filepath.Join(m.configDir, unfinishedFile)); ord.First && s.Authority != "" && !bytes.HasSuffix(mark, []byte("\n"+ord.Token)) {
		return nil, errors.New("another init or join was not finished here: repeat that one, or run there: sudo steppe reset")
	}
	fresh := !durable.Exists(m.configDir) && !durable.Exists(m.dataDir)
	added, err := install()
	if err == nil && s.Unfinished { // the agent of the earlier attempt has the data directory locked
		if err = m.stopService(); err == nil {
			err = repair.Machine{Config: m.cfg}.StopAgent(ctx, false)
		}
	}
	var findings []api.Finding
	if err == nil {
		findings, err = runOrder(ctx, o, ord)
	}
	if err != nil && fresh {
		if undoErr := undo(ctx, m, added); undoErr != nil {
			return nil, fmt.Errorf("%w\nWhat was begun could not be removed: %v", err, undoErr)
		}
		return nil, fmt.Errorf("%w\nWhat was begun on this machine is removed", err)
	} else if err != nil {
		return nil, err
	}
	if s, _, err = look(ctx, o, ord); err == nil {
		s.Findings = findings
	}
	return s, err
}

func runOrder(ctx context.Context, o *base.IO, ord order) ([]api.Finding, error) {
	if !ord.First {
		c, err := parsed(new(joinCmd), ord.Args)
		if err != nil {
			return nil, err
		}
		c.guided, c.publicAddress = true, ord.PublicAddress
		err = c.Run(ctx, o, []string{ord.Address, "-"})
		return c.findings, err
	}
	c, err := parsed(newInit().(*initCmd), ord.Args)
	if err != nil {
		return nil, err
	}
	c.publicAddress = ord.PublicAddress
	if err := c.plan(ctx, o); err != nil {
		return nil, err
	}
	c.guided, c.token = true, ord.Token
	return nil, c.found(ctx, o, nil)
}

// install moves this program to its place, if it runs from where it was sent. It reports whether there was none before.
func install() (added bool, err error) {
	self, err := os.Executable()
	if err != nil || !strings.HasPrefix(filepath.Base(filepath.Dir(self)), ssh.TempPrefix) {
		return false, err
	}
	f, err := os.Open(self)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return false, err
	}
	added = !durable.Exists(installedProgram)
	err = os.Rename(self, installedProgram)
	return added && err == nil, err
}

func undo(ctx context.Context, m *machine, added bool) error {
	if durable.Exists(m.dataDir) || durable.Exists(m.configDir) {
		r, err := parsed(&reset{uninstall: true}, []string{"-yes", "-force", "-data-dir", m.dataDir})
		if err != nil {
			return err
		}
		if err := r.Run(ctx, &base.IO{Out: io.Discard, Err: io.Discard}, nil); err != nil {
			return err
		}
	}
	if len(repair.Machine{Config: m.cfg}.Volumes()) == 0 { // what uninstall keeps for a later cluster is of no use
		if err := os.RemoveAll(m.dataDir); err != nil {
			return err
		}
	}
	if added {
		return os.Remove(installedProgram)
	}
	return nil
}

// runDoctor checks this machine. The warning that the cluster was not checked is left out, because the caller does that.
func runDoctor(json.RawMessage, io.Writer) (any, error) {
	var out, said bytes.Buffer
	var findings []api.Finding
	doctor.Doctor.Run([]string{"-json", "-context", base.NoContext}, strings.NewReader(""), &out, &said)
	if json.Unmarshal(out.Bytes(), &findings) != nil {
		return nil, fmt.Errorf("steppe doctor has failed: %s", &said)
	}
	return slices.DeleteFunc(findings, func(f api.Finding) bool { return f.Check == "agent" && f.Result == api.FindingWarning }), nil
}
