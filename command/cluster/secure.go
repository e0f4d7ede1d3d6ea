package cluster

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// Secure is "operator secure".
var Secure = &base.Command{
	Name: "operator secure", Synopsis: "Give a running cluster certificates and access control",
	Long: `Creates the cluster's certificate authority, gives every agent a certificate, ` +
		`stops accepting agents that only have the encrypt key, and turns access control on. ` +
		`No agent restarts, and no configuration file changes. If you use your own certificates (tls.rpc), it only turns access control on.
Afterwards, every request needs a token, and must use HTTPS unless it comes from the same machine. This cannot be undone. ` +
		`All agents must be upgraded, and all servers must be up. Run the command on a server, ` +
		`because the network is not protected until it has finished. If it is interrupted, run it again.`,
	Example: "steppe operator secure",
	New:     func() base.Runner { return &secure{} },
}

type secure struct {
	welcome
	client *api.Client
}

func (*secure) Flags(*flag.FlagSet) {}

func (s *secure) Run(ctx context.Context, o *base.IO, _ []string) error {
	s.client = o.Client
	out, err := s.move(ctx, true)
	if model.CodeOf(err) == model.CodeInvalid && s.encrypt(o) == nil { // an earlier run has already disabled plain http
		out, err = s.move(ctx, true)
	}
	if err != nil {
		return err
	}
	s.address, s.caFile = s.client.Config().Address, s.client.Config().TLS.CACert
	if out.Authority != "" {
		if err := s.trust(o, out); err != nil {
			return err
		}
		if out, err = s.move(ctx, false); err != nil {
			return err
		}
		o.Say("Agents with certificates of the cluster's own authority: %d. The encrypt key alone admits nobody.", out.Agents)
	}
	if err := s.bootstrap(ctx, o); err != nil {
		return err
	}
	if out.Authority != "" {
		err = patiently(ctx, func() error { return s.invite(ctx, s.client) })
	}
	s.print(o)
	for _, a := range out.Missed {
		o.Print("\nThe %s %s was down and has no certificate. When it is back, run there the line that this prints:\n\n"+
			"  steppe join-token create -role %[1]s -agent %[3]s", a.Role, base.Clean(a.Name), base.Clean(a.ID))
	}
	return err
}

// patiently retries a call while the agents are reconnecting.
func patiently(ctx context.Context, call func() error) error {
	runs := func(err error) bool { return retry.Transient(err) && !errors.Is(err, api.ErrNoAgent) }
	return retry.Policy{First: 4 * pollEvery, Max: time.Second, Patience: 10 * time.Second, If: runs}.Do(ctx, call)
}

func (s *secure) move(ctx context.Context, prepare bool) (out *join.Secured, err error) {
	err = patiently(ctx, func() (err error) {
		out, err = s.client.Cluster().Secure(ctx, prepare)
		return err
	})
	return out, err
}

// trust saves the cluster's CA for the user, unless the HTTP API uses the operator's own certificates.
func (s *secure) trust(o *base.IO, out *join.Secured) (err error) {
	host, plain := strings.CutPrefix(s.address, "http://")
	if !plain {
		return nil
	}
	s.address = "https://" + out.Address
	for _, address := range []string{"https://" + host, s.address} {
		if s.caFile, err = base.SaveAuthority(address, []byte(out.Authority)); err != nil {
			return err
		}
	}
	return s.encrypt(o)
}

// encrypt switches the client to https, unless the agent is on loopback.
func (s *secure) encrypt(o *base.IO) error {
	cfg := s.client.Config()
	u, err := url.Parse(cfg.Address)
	if err != nil || u.Scheme != "http" || u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback() {
		return err
	}
	// The host name that the user gave may not be in the agent's certificate, but every agent certificate includes localhost.
	cfg.Address, cfg.TLS = "https://"+u.Host, api.TLSConfig{ServerName: "localhost"}
	c, err := api.New(o.WithSaved(cfg))
	if err == nil {
		s.client = c
	}
	return err
}

// bootstrap turns access control on. The token is saved first, so that an interruption cannot lose it.
func (s *secure) bootstrap(ctx context.Context, o *base.IO) error {
	cfg := s.client.Config()
	err := patiently(ctx, func() error { return isOperator(ctx, s.client) })
	if model.CodeOf(err) == model.CodeUnavailable || ctx.Err() != nil {
		return err // the saved token may be the only valid one, so do not replace it
	}
	if err != nil {
		s.token = uuid.NewString()
	}
	cfg.Token = cmp.Or(s.token, cfg.Token)
	var path string
	for _, address := range []string{cfg.Address, s.address} {
		if path, err = base.SaveToken(address, cfg.Token); err != nil {
			return fmt.Errorf("the bootstrap token cannot be saved, so access control was not changed: %w", err)
		}
	}
	if s.client, err = api.New(cfg); err == nil && s.token != "" {
		_, err = s.client.Put(ctx, "/v1/acl/bootstrap?enable=true", nil, map[string]string{"BootstrapSecret": s.token}, nil)
	}
	if err != nil {
		return fmt.Errorf("access control may still be off: %w; run this again", err)
	}
	o.Say("Access control is on. Your commands use the token in %s.", path)
	return nil
}
