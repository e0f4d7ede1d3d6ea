package base

import (
	"cmp"
	"context"
	"flag"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
)

const (
	// learnEvery is how often a context's list of servers is brought up to date.
	learnEvery = time.Minute
	// firstChoice is the head start of a context's own address, and reachTimeout bounds the search for any that answers.
	firstChoice  = time.Second
	reachTimeout = 3 * time.Second
)

// Others are the servers of a context's cluster, which commands turn to when its address does not answer.
type Others struct {
	Addresses []string
	// ServerName is in the certificates of servers only.
	ServerName string
	LearnedAt  time.Time
}

// reaches reports whether an address is that of the context, or of one of its cluster's servers.
func (c Context) reaches(address string) bool {
	return c.IsAt(address) || slices.Contains(c.Others.Addresses, address)
}

// pinned returns the command's context if it trusts one authority alone. Otherwise its token could reach a stranger who has
// the same private address in another network. A tunnel has its own list of servers.
func (o *IO) pinned(cfg api.Config) (c Context, at *url.URL) {
	at, err := url.Parse(cfg.Address)
	if err != nil || o.ContextName == "" || o.Tunnel != nil || at.Scheme != "https" || cfg.TLS.CACert == "" || cfg.TLS.SkipVerify {
		return c, nil
	}
	all, _ := ReadContexts() // useContext has reported a damaged file
	return all.Named[o.ContextName], at
}

// meansThisAgent reports whether a command is about the very agent that it connects to, so that no other can stand in.
func meansThisAgent(fs *flag.FlagSet) bool {
	names := []string{"server leave", "server join", "node config", "operator api", "monitor", "doctor"}
	return slices.Contains(names, fs.Name()) || Given(fs, "self") || fs.Lookup("node-id") != nil && !Given(fs, "node-id")
}

// failOver turns to another server if the context's own does not answer.
func (o *IO) failOver(cfg api.Config) api.Config {
	c, at := o.pinned(cfg)
	if !slices.ContainsFunc(c.Others.Addresses, func(address string) bool { return !c.IsAt(address) }) || at == nil {
		return cfg
	}
	ctx, cancel := context.WithTimeout(context.Background(), reachTimeout)
	var trying sync.WaitGroup
	defer trying.Wait()
	defer cancel()
	found := make(chan api.Config, len(c.Others.Addresses)+1)
	headStart, endHeadStart := context.WithTimeout(ctx, firstChoice)
	defer endHeadStart()
	trying.Go(func() {
		if answers(ctx, cfg) {
			found <- cfg
		} else {
			endHeadStart()
		}
	})
	for _, address := range c.Others.Addresses {
		other := cfg
		other.Address, other.TLS.ServerName = address, c.Others.ServerName
		trying.Go(func() {
			<-headStart.Done()
			if answers(ctx, other) {
				found <- other
			}
		})
	}
	select {
	case first := <-found:
		if !c.IsAt(first.Address) {
			o.Say("Note: %s does not answer, so the server at %s is used.", cfg.Address, Clean(first.Address))
		}
		return first
	case <-ctx.Done():
		return cfg
	}
}

// answers reports whether an agent with the right certificate is at an address, and knows its servers. It sends no token.
func answers(ctx context.Context, cfg api.Config) bool {
	c, err := api.New(api.Config{Address: cfg.Address, TLS: cfg.TLS})
	if err == nil {
		_, err = c.Get(ctx, "/v1/status/peers", &api.Query{Header: http.Header{"Connection": {"close"}}}, nil)
	}
	return err == nil
}

// learnServers saves the cluster's servers in the command's context. A failure only leaves the list as it was.
func (o *IO) learnServers() {
	cfg := o.Client.Config()
	c, at := o.pinned(cfg)
	if at == nil || time.Since(c.Others.LearnedAt).Abs() < learnEvery {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), firstChoice)
	defer cancel()
	cfg.Token = cmp.Or(cfg.Token, c.Token) // the command may have been the login
	client, err := api.New(cfg)
	if err != nil {
		return
	}
	known, err := client.Cluster().Addresses(ctx)
	if err != nil {
		return
	}
	_, _ = ChangeContexts(func(all *Contexts) error {
		if now := all.Named[o.ContextName]; now.IsAt(c.Address) {
			now.Others = Others{ServerName: known.ServerName, LearnedAt: time.Now()}
			for _, host := range slices.Concat(known.Servers, known.Stable) {
				now.Others.Addresses = append(now.Others.Addresses, "https://"+net.JoinHostPort(host, cmp.Or(at.Port(), "4646")))
			}
			all.Named[o.ContextName] = now
		}
		return nil
	})
}
