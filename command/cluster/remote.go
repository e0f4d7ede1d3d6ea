package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/binaries"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	installedProgram = "/usr/local/bin/steppe"
	packagedProgram  = "/usr/bin/steppe"
	programPath      = "/v1/agent/program"
	// joinTokenTTL leaves a slow machine enough time for one join.
	joinTokenTTL = 10 * time.Minute
	votePatience = time.Minute

	otherCluster = "it belongs to another cluster. To add machines to that one, use steppe node add. " +
		"To take it out, run there: sudo steppe reset, which keeps its volumes"
)

// The calls that a machine answers during its setup. See ServeSSH.
const (
	checkCall  = "check"  // order → state
	listenCall = "listen" // order → nothing; it answers probes with the order's Word
	probeCall  = "probe"  // []probe → their faults
	enterCall  = "enter"  // order → state
	doctorCall = "doctor" // nothing → []api.Finding
)

// An order says how a machine is to be set up.
type order struct {
	First, Server bool
	// Args are options of init or join. With is the content of the file that -with names, and WithExt its extension.
	Args    []string
	With    []byte
	WithExt string
	// Token is the operator's for the first machine, and otherwise a join token for the server at Address.
	Token, Address string
	Word           string
	// PublicAddress leads to the machine through a NAT. It is not among Args, because an older Steppe would refuse an unknown option.
	PublicAddress string
}

// state is what Steppe finds on a machine.
type state struct {
	Name, Version string
	// Authority holds the CA certificates of the machine's cluster, or is "".
	Authority                             string
	Unfinished, Running, Working, Systemd bool
	IsServer                              bool
	StartLine                             string
	// Addresses are the machine's own, its default first. Advertised is the one that its agent uses or would use.
	Addresses         []netip.Addr
	Advertised        netip.Addr
	HTTP, RPC, Gossip int
	// Findings are doctor's, if the machine has just joined as a client. Beside a running agent, not all can be tried.
	Findings []api.Finding
}

// member reports whether the machine has been set up completely.
func (s *state) member() bool { return s.Authority != "" && !s.Unfinished }

// host is a machine that is set up over SSH.
type host struct {
	state
	name  string
	shell *ssh.Session
	link  *ssh.Link // nil until Steppe runs there
	order order
	// exactRole is set if a member of the other role is to change.
	exactRole bool

	arch string
	// program and digest describe the Steppe that is installed. The digest of a configured machine's is not needed, as that is never replaced.
	program, digest string
	configured      bool
}

func (h *host) check(ctx context.Context) error {
	return h.link.Call(ctx, checkCall, h.order, &h.state, nil)
}

func (h *host) rpcAddress() string { return netip.AddrPortFrom(h.Advertised, uint16(h.RPC)).String() }

// client returns a client of a member's own agent, through its link.
func (h *host) client(token string) (*api.Client, error) {
	return api.New(api.Config{
		Address: "https://" + netip.AddrPortFrom(h.Advertised, uint16(h.HTTP)).String(), Token: token, Dial: h.link.Dial,
		TLS: api.TLSConfig{MoreCAs: h.Authority, ServerName: "localhost"}, // the certificate of every agent has this name
	})
}

// setup is what init and node add do over SSH. It keeps no plan: what is left to do follows from what the machines report.
type setup struct {
	o     *base.IO
	opts  *options
	from  string
	hosts []*host
	files *binaries.Set
	// within is the range of -advertise, if that is not one address.
	within netip.Prefix

	// These describe the cluster, as far as it exists.
	cluster            *api.Client
	authority, version string
	program            struct{ SHA256, Arch string }

	problems []string
}

// lockedWriter lets several machines report at once.
type lockedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}

func newSetup(o *base.IO, opts *options, from string, machines []string) (_ *setup, err error) {
	shared := *o
	shared.Err = &lockedWriter{to: o.Err}
	s := &setup{o: &shared, opts: opts, from: from, files: &binaries.Set{Say: o.Say}}
	s.within, _ = netip.ParsePrefix(opts.advertise) // anything else is an address, which the machine checks
	common := order{Args: opts.given(everyMachine...), WithExt: filepath.Ext(opts.with)}
	switch one := opts.advertise != "" && !s.within.IsValid(); {
	case len(machines) > 1 && opts.name != "":
		return nil, refuse("-name is for one machine: several get their host names")
	case len(machines) > 1 && one:
		return nil, refuse("for several machines, -advertise takes the range of their addresses, such as 10.0.0.0/24")
	case one:
		common.Args = append(common.Args, opts.given("advertise")...)
	}
	if opts.with != "" {
		if common.With, err = os.ReadFile(opts.with); err != nil {
			return nil, err
		}
	}
	for i, name := range machines {
		if _, err := ssh.Host(name); err != nil {
			return nil, err
		}
		if slices.Contains(machines[:i], name) {
			return nil, refuse("%s is named twice", name)
		}
		h := &host{name: name, order: common}
		h.order.Args = slices.Clone(common.Args)
		s.hosts = append(s.hosts, h)
	}
	return s, nil
}

func (s *setup) makeServer(h *host) {
	h.order.Server = true
	h.order.Args = append(h.order.Args, s.opts.given("client")...)
}

func (s *setup) close() {
	_ = each(s.hosts, func(h *host) error {
		if h.shell != nil {
			h.shell.Close()
		}
		return nil
	})
	s.files.Close()
}

func (s *setup) names() string {
	return base.Clean(strings.Join(seq.Map(s.hosts, func(h *host) string { return h.Name }), ", "))
}

// each calls do for all machines at once, and returns their errors under their names.
func each(hosts []*host, do func(*host) error) error {
	errs := make([]error, len(hosts))
	var group sync.WaitGroup
	for i, h := range hosts {
		group.Go(func() { errs[i] = base.On(h.name, do(h)) })
	}
	group.Wait()
	return errors.Join(errs...)
}

func unchanged(err error) error {
	if errors.Is(err, context.Canceled) {
		return &base.Exit{Code: base.ExitInterrupt, Text: "Interrupted. Nothing was changed."}
	}
	return fmt.Errorf("%w\nNothing was changed", err)
}

func unfinishedSetup(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return &base.Exit{Code: base.ExitInterrupt, Text: "Interrupted. A machine that has begun goes on by itself. Run the same command again to finish."}
	}
	return fmt.Errorf("%w\nRun the same command again to finish: it keeps what is done", err)
}

// enter installs Steppe on a machine, and runs init or join there.
func (s *setup) enter(ctx context.Context, h *host) error {
	if a := h.addressBeforeNAT(); a.IsValid() {
		h.order.PublicAddress = a.String()
	}
	return h.link.Call(ctx, enterCall, h.order, &h.state, func(line string) {
		if line != "" {
			s.o.Say("%s:   %s", h.name, line)
		}
	})
}

// joinAll joins the machines that are not working members yet, and adds the servers among them to a context that goes through SSH.
func (s *setup) joinAll(ctx context.Context, c *api.Client, hosts []*host, contextName string) error {
	for _, h := range hosts {
		if h.Authority != "" && !h.exactRole {
			h.order.Server = h.IsServer
		}
		if h.member() && h.Working && h.IsServer == h.order.Server {
			s.o.Say("%s: is a member already", h.name)
		} else if err := s.join(ctx, c, h); err != nil {
			return base.On(h.name, err)
		}
		if !h.IsServer || contextName == "" {
			continue
		}
		if _, err := base.ChangeContexts(func(all *base.Contexts) error {
			if saved := all.Named[contextName]; len(saved.SSH) > 0 && !slices.Contains(saved.SSH, h.name) && c.Config().Region == saved.Region {
				saved.SSH = append(saved.SSH, h.name)
				all.Named[contextName] = saved
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s *setup) join(ctx context.Context, c *api.Client, h *host) error {
	role := join.Client
	if h.order.Server {
		role = join.Server
	}
	s.o.Say("%s: joining as a %s", h.name, role)
	var token *join.Created
	err := patiently(ctx, func() (err error) {
		token, err = c.Cluster().CreateJoinToken(ctx, join.Options{Role: role, TTL: joinTokenTTL, SingleUse: true})
		return err
	})
	if err != nil {
		return fmt.Errorf("the cluster has given it no join token: %w", err)
	}
	h.order.Token, h.order.Address = token.Secret, cmp.Or(h.order.Address, token.Address)
	if err = s.enter(ctx, h); err != nil && !errors.Is(err, ssh.ErrLost) && ctx.Err() == nil { // else the machine may still be using the token
		_ = c.Cluster().RevokeJoinToken(ctx, token.ID) // it expires soon anyway
	}
	return err
}

// awaitVotes waits until the servers among the machines vote, because only then does the cluster survive the loss of one.
func (s *setup) awaitVotes(ctx context.Context, c *api.Client) error {
	said := false
	err := base.Retry(ctx, votePatience, func() error {
		peers, err := c.Cluster().RaftConfiguration(ctx, nil)
		for _, h := range s.hosts {
			if err == nil && h.IsServer && !slices.ContainsFunc(peers, func(p api.RaftServer) bool { return p.Voter && p.Address == h.rpcAddress() }) {
				err = model.Errorf(model.CodeUnavailable, "%s has no vote yet", h.name)
			}
		}
		if err != nil && !said {
			s.o.Say("Waiting for the new servers to get their votes")
			said = true
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		s.o.Say("Warning: %v. See steppe operator autopilot health", err)
	}
	return ctx.Err()
}

// examine runs doctor for each machine, and for the cluster. Servers are asked through the API. A client must not get the operator's
// token, so it checks only itself, and the servers check their connections to it.
func (s *setup) examine(ctx context.Context, c *api.Client) error {
	if err := s.awaitVotes(ctx, c); err != nil {
		return err
	}
	s.o.Say("Running steppe doctor")
	var found []api.Finding
	where := map[api.Finding][]string{} // each server also reports on the whole cluster, which is shown once
	note := func(machine string, findings []api.Finding) {
		for _, f := range findings {
			if where[f] = append(where[f], machine); f.Result != api.FindingOK && len(where[f]) == 1 {
				found = append(found, f)
			}
		}
	}
	for _, h := range s.hosts {
		findings, err := h.doctor(ctx, c.Config().Token)
		if err != nil {
			return base.On(h.name, err)
		}
		note(h.name, findings)
	}
	if !slices.ContainsFunc(s.hosts, func(h *host) bool { return h.IsServer }) {
		findings, err := c.Cluster().Doctor(ctx)
		if err != nil {
			return fmt.Errorf("steppe doctor could not check the cluster: %w", err)
		}
		note("the agent that your commands use", findings)
	}
	for _, f := range found {
		s.problems = append(s.problems, base.Clean(fmt.Sprintf("%s: %s (%s): %s", strings.Join(where[f], ", "), f.Check, f.Result, f.Message)))
	}
	return nil
}

func (h *host) doctor(ctx context.Context, token string) (findings []api.Finding, err error) {
	if h.Findings != nil {
		return h.Findings, nil
	}
	if !h.IsServer {
		err = h.link.Call(ctx, doctorCall, nil, &findings, nil)
		return findings, err
	}
	c, err := h.client(token)
	if err != nil {
		return nil, err
	}
	return c.Cluster().Doctor(ctx)
}

// reportProblems comes last, so that they are not overlooked.
func (s *setup) reportProblems() {
	if len(s.problems) == 0 {
		s.o.Say("steppe doctor has found no problem.")
		return
	}
	s.o.Say("\nsteppe doctor has found problems:\n  %s", strings.Join(s.problems, "\n  "))
}
