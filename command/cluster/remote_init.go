package cluster

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// overSSH holds the options of init that only go with machines.
type overSSH struct {
	from, context string
	servers       int
}

var onlyOverSSH = []string{"from", "context", "servers"}

const fromUsage = "The `source` of Steppe for the machines: a binary, tarball or package for Linux, or the folder or URL of a release. Default: "

func (c *overSSH) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.from, "from", "", fromUsage+"this program.")
	fs.StringVar(&c.context, "context", "", "Over SSH, the `name` of the new context. Default: the first machine's host.")
	fs.IntVar(&c.servers, "servers", 0, "Over SSH, the `number` of machines that become servers, from the first on. Default: 3, or 1 of fewer machines.")
}

// founding is a run of init over SSH.
type founding struct {
	*setup
	// name is that of the context, and saved what it holds. Both come from an earlier run if the first machine belongs to its cluster.
	name  string
	saved base.Context
}

func (c *overSSH) check(opts *options, machines int) (err error) {
	works := slices.Concat(everyMachine, firstMachine, onlyOverSSH, []string{"with", "advertise", "client", "json", "no-color", "force-color"})
	opts.flags.Visit(func(f *flag.Flag) {
		if !slices.Contains(works, f.Name) {
			err = refuse("-%s does not work over SSH: run steppe init on that machine itself", f.Name)
		}
	})
	switch {
	case !base.Given(opts.flags, "servers") && machines >= 3:
		c.servers = 3
	case !base.Given(opts.flags, "servers"):
		c.servers = 1 // two servers stop if either fails
	case c.servers < 1 || c.servers > machines:
		return refuse("-servers is a number from 1 to %d, the number of machines", machines)
	}
	if c.context == base.NoContext || c.context != "" && !base.IsPlainName(c.context) {
		return refuse("%q cannot name a context: use letters, digits, dots and dashes, and not the word %s", c.context, base.NoContext)
	}
	return err
}

func (c *overSSH) run(ctx context.Context, o *base.IO, opts *options, machines []string) error {
	if err := c.check(opts, len(machines)); err != nil {
		return err
	}
	s, err := newSetup(o, opts, c.from, machines)
	if err != nil {
		return err
	}
	defer s.close()
	for i, h := range s.hosts {
		if i < c.servers {
			s.makeServer(h)
		}
		if i > 0 {
			h.order.With = nil // the cluster passes its settings on, less those that describe one machine
		}
	}
	first := s.hosts[0]
	first.order.First = true
	first.order.Args = append(first.order.Args, opts.given(firstMachine...)...)
	f := &founding{setup: s}
	if err := s.prepare(ctx, func() error { return f.judge(c.context) }); err != nil {
		return unchanged(err)
	}
	if err := s.chooseAddresses(ctx); err != nil {
		return unchanged(err)
	}
	return unfinishedSetup(f.found(ctx))
}

// judge chooses the context, and refuses machines of other clusters. The first machine may be of the cluster that an earlier run has begun.
func (f *founding) judge(wanted string) error {
	all, err := base.ReadContexts()
	if err != nil {
		return err
	}
	first := f.hosts[0]
	f.name, f.saved = "", base.Context{}
	var reordered error
	for _, name := range seq.SortedKeys(all.Named) {
		c := all.Named[name]
		if len(c.SSH) == 0 || wanted != "" && name != wanted {
			continue
		}
		authority, _ := os.ReadFile(c.CACert) // without it, the context is of no cluster
		isMember := func(h *host) bool { return sameCluster(string(authority), h.Authority) }
		switch {
		case c.SSH[0] == first.name && (isMember(first) || c.Unfinished && f.name == ""):
			f.name, f.saved = name, c
		case c.SSH[0] != first.name && slices.ContainsFunc(f.hosts, isMember):
			reordered = refuse("%s: it belongs to another cluster, that of context %s. To go on with that one, name %s first, or use steppe node add",
				f.hosts[slices.IndexFunc(f.hosts, isMember)].name, name, c.SSH[0])
		}
	}
	if f.name == "" && reordered != nil {
		return reordered
	}
	if f.name != "" {
		f.authority = first.Authority
	} else if _, taken := all.Named[wanted]; taken {
		return refuse("context %s exists, and is not of a cluster that began with %s: choose another -context, or delete that one", wanted, first.name)
	}
	f.version = first.Version
	host, _ := ssh.Host(first.name) // newSetup has checked it
	stem := cmp.Or(wanted, strings.NewReplacer(":", "-", "%", "-", "+", "-").Replace(strings.TrimLeft(host, ":")))
	for n, name := 2, stem; f.name == ""; n++ {
		if _, err := all.Get(name); err != nil {
			f.name = name
		}
		name = fmt.Sprintf("%s-%d", stem, n)
	}
	return f.refuseStrangers()
}

// sameCluster reports whether two lists of authorities have one in common.
func sameCluster(a, b string) bool {
	for block, rest := pem.Decode([]byte(a)); block != nil; block, rest = pem.Decode(rest) {
		if strings.Contains(b, strings.TrimSpace(string(pem.EncodeToMemory(block)))) {
			return true
		}
	}
	return false
}

func (f *founding) found(ctx context.Context) error {
	first := f.hosts[0]
	if f.saved.Token == "" && f.saved.CACert != "" {
		return refuse("context %s has no token: give it one with steppe login -with-token -context %[1]s", f.name)
	}
	// The token is made and saved before the cluster exists, so that no broken connection can lose it.
	if f.saved.Token == "" {
		f.saved = base.Context{Address: "https://localhost:4646", SSH: []string{first.name}, Token: uuid.NewString(), Unfinished: true}
		if err := f.save(true); err != nil {
			return fmt.Errorf("the bootstrap token cannot be saved: %w", err)
		}
	}
	client, err := f.begin(ctx, first)
	if err != nil {
		return base.On(first.name, err)
	}
	if f.saved.Unfinished {
		f.saved.Unfinished, f.saved.Address, f.saved.ServerName = false, client.Config().Address, client.Config().TLS.ServerName
		if f.saved.CACert, err = base.SaveContextAuthority(first.Authority); err != nil {
			return err
		}
		if err := f.save(false); err != nil {
			return err
		}
	}
	if err := f.joinAll(ctx, client, f.hosts[1:], f.name); err != nil {
		return err
	}
	if err := f.examine(ctx, client); err != nil {
		return err
	}
	var before string
	path, err := base.ChangeContexts(func(all *base.Contexts) error {
		before, all.Current = all.Current, f.name
		return nil
	})
	if err != nil {
		return err
	}
	f.o.Print("The cluster runs on %s. Your commands now use context %s, which reaches it through SSH.", f.names(), f.name)
	if before != "" && before != f.name {
		f.o.Say("To return to the cluster that they used before: steppe context use %s", base.Clean(before))
	}
	f.o.Say("The bootstrap token may do everything. It is in %s: keep a copy in a safe place.", path)
	f.o.WarnOfEnvironment()
	f.reportProblems()
	return nil
}

// begin has the first machine found the cluster, unless it has, and returns the operator's client.
func (f *founding) begin(ctx context.Context, first *host) (*api.Client, error) {
	if !first.member() {
		f.o.Say("%s: starting the cluster", first.name)
		first.order.Token = f.saved.Token
		if err := f.enter(ctx, first); err != nil {
			// The context is kept if a cluster with its token may exist.
			if ctx.Err() == nil && first.check(ctx) == nil && first.Authority == "" {
				err = errors.Join(err, f.forget())
			}
			return nil, err
		}
	} else if !first.Running {
		return nil, fmt.Errorf("its agent does not run. Start it there with: %s", base.Clean(first.StartLine))
	}
	client, err := first.client(f.saved.Token)
	if err != nil {
		return nil, err
	}
	err = patiently(ctx, func() error { return isOperator(ctx, client) })
	if model.CodeOf(err) == model.CodeDenied && f.saved.Unfinished {
		return nil, errors.Join(errors.New(otherCluster), f.forget())
	}
	return client, err
}

func (f *founding) save(isNew bool) error {
	_, err := base.ChangeContexts(func(all *base.Contexts) error {
		if now, taken := all.Named[f.name]; taken && (isNew || now.Token != f.saved.Token) {
			return fmt.Errorf("another command has made context %s meanwhile", f.name)
		}
		all.Named[f.name] = f.saved
		return nil
	})
	return err
}

func (f *founding) forget() error {
	_, err := base.ChangeContexts(func(all *base.Contexts) error {
		if now := all.Named[f.name]; now.Unfinished && now.Token == f.saved.Token {
			delete(all.Named, f.name)
		}
		return nil
	})
	return err
}
