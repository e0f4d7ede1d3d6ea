package frontdoor

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor/provider"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	maxZones  = 100
	maxSecret = 4096
	// checkTimeout bounds the nodes' search for a machine that has the floating address, and maxCheckers is how many are asked at once.
	checkTimeout = 5 * time.Second
	maxCheckers  = 16
)

// provider returns the access to a zone, given its plain secret.
func (d *Door) provider(z *routing.Zone, secret string) (provider.Provider, error) {
	switch {
	case z.Provider == routing.ProviderCloudflare:
		return &provider.Cloudflare{URL: d.cfg.Cloudflare, Zone: z.Name, Token: secret, Direct: apiName(z)}, nil
	case z.Provider == routing.ProviderRFC2136:
		return provider.RFC2136{Server: z.Server, Zone: z.Name, KeyName: z.KeyName, Algorithm: z.Algorithm, Secret: secret}, nil
	case d.cfg.Command == "":
		return nil, errors.New(`the leader's configuration names no program: give every server the setting server { dns_command = "/path" }`)
	}
	return provider.Command{Path: d.cfg.Command, Zone: z.Name}, nil
}

// complete checks what a user says of a zone, and fills in the defaults.
func complete(z *routing.Zone) error {
	z.Name = model.CanonicalHost(z.Name)
	_, notBase64 := base64.StdEncoding.DecodeString(z.Secret)
	switch {
	case z.Name == "" || routing.IsWildcard(z.Name) || model.CheckHost(z.Name) != nil:
		return errors.New("it is not a domain such as example.com")
	case !slices.Contains([]string{routing.ProviderCloudflare, routing.ProviderRFC2136, routing.ProviderCommand}, z.Provider):
		return fmt.Errorf("the provider is cloudflare, rfc2136 or command, not %.40q", z.Provider)
	case z.Provider != routing.ProviderRFC2136 && z.Server+z.KeyName+z.Algorithm != "":
		return errors.New("only rfc2136 takes a server, a key name and an algorithm")
	case z.Provider == routing.ProviderCommand && z.Secret != "":
		return errors.New("a command gets no secret: let it read its own")
	case z.Provider != routing.ProviderCommand && !model.PlainName(z.Secret, maxSecret, "+/=-_."):
		return errors.New("the secret is missing, or has more than the token or key")
	case z.Provider != routing.ProviderRFC2136:
		return nil
	case z.Server == "" || z.KeyName == "" || notBase64 != nil:
		return errors.New("rfc2136 needs -server, and a key as tsig-keygen prints it, or -key-name and its secret in base64")
	}
	if _, _, err := net.SplitHostPort(z.Server); err != nil {
		z.Server = net.JoinHostPort(z.Server, "53")
	}
	z.Algorithm = cmp.Or(strings.ToLower(z.Algorithm), routing.DefaultAlgorithm)
	if !slices.Contains([]string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}, dns.Fqdn(z.Algorithm)) {
		return fmt.Errorf("the algorithm %.40q is not supported: make a key with hmac-sha256", z.Algorithm)
	}
	return nil
}

// try proves that a zone can be read and written, with a record that it removes again.
func (d *Door) try(ctx context.Context, z *routing.Zone) error {
	if err := complete(z); err != nil {
		return err
	}
	p, err := d.provider(z, z.Secret)
	if err != nil {
		return err
	}
	if _, err := p.List(ctx); err != nil || d.cfg.Planning {
		return err
	}
	ctx = context.WithoutCancel(ctx) // leave no record behind; providers bound their calls
	trial := []provider.Record{{Name: "_steppe-check." + z.Name, Type: "TXT", Value: rand.Text()}}
	if err := p.Apply(ctx, trial, nil); err != nil {
		return err
	}
	all, err := p.List(ctx)
	if err == nil && !slices.Contains(all, trial[0]) {
		err = fmt.Errorf("the TXT record %s was added, but is not listed", trial[0].Name)
	}
	return errors.Join(err, p.Apply(ctx, nil, trial))
}

func (d *Door) connect(ctx context.Context, r *msg.ZoneRequest) (*msg.WriteMeta, error) {
	_, err := d.cfg.Host.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	snap := d.cfg.Store.Snapshot()
	z := r.Zone
	before := cmp.Or(snap.Zone(model.CanonicalHost(z.Name)), &routing.Zone{})
	switch {
	case held(snap):
		return nil, model.Errorf(model.CodeConflict, "%w", errHeld)
	case snap.ClusterMetadata() == nil:
		return nil, model.Errorf(model.CodeUnavailable, "the cluster is still starting: try again")
	case before.Name == "" && snap.Count(state.TableZones) >= maxZones:
		return nil, model.Errorf(model.CodeInvalid, "%d zones are connected, which is the limit: disconnect one", maxZones)
	}
	if err := d.try(ctx, &z); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot connect the zone %.255q: %v", z.Name, err)
	}
	z.ModifyIndex = before.ModifyIndex
	z.Owner = cmp.Or(before.Owner, fmt.Sprintf("%.5x", sha256.Sum256([]byte(snap.ClusterMetadata().ClusterID))))
	nodes := ingressNodes(snap)
	z.Private = z.Private || len(nodes) > 0 && floatingFor(snap, false) == nil &&
		!slices.ContainsFunc(nodes, func(n *model.Node) bool { return addressOf(snap, n, false) != "" })
	if z.Secret != "" {
		seal, err := d.cfg.Secrets.Sealer(ctx)
		if err != nil {
			return nil, err
		}
		z.Secret = seal(z.SecretLabel(), z.Secret)
	}
	out, err := d.writer.Propose(ctx, r.RequestID, &fsm.PutZone{Zone: z})
	return &msg.WriteMeta{Index: out.Index}, err
}

func (d *Door) disconnect(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	out, err := d.writer.Propose(ctx, r.RequestID, &fsm.DeleteZone{Name: model.CanonicalHost(r.Name)})
	return &msg.WriteMeta{Index: out.Index}, err
}

// CheckFloating refuses a new floating address unless a node could hold it, and no machine has it.
func (d *Door) CheckFloating(ctx context.Context, text string) error {
	snap := d.cfg.Store.Snapshot()
	switch address, _ := netip.ParseAddr(text); {
	case text == "" || text == snap.IngressSettings().Floating():
		return nil
	case !address.Is4() || !address.IsGlobalUnicast():
		return model.Errorf(model.CodeInvalid, "floating address: %.60q is not an IPv4 address such as 192.168.1.50", text)
	}
	for n := range snap.Nodes(state.Range{}) {
		if slices.Contains(allAddresses(n), text) {
			return model.Errorf(model.CodeConflict, "%s is in use by the node %s: choose an address that no machine has", text, n.Name)
		}
	}
	why := "none is ready and has an ingress"
	for nodes := range slices.Chunk(seq.Select(ingressNodes(snap), alive), maxCheckers) {
		answers := make([]error, len(nodes))
		limited, cancel := context.WithTimeout(ctx, checkTimeout)
		var asking sync.WaitGroup
		for i, n := range nodes {
			asking.Go(func() {
				_, answers[i] = msg.ClientFloatCheck.Call(limited, d.cfg.Node(n.ID), &msg.NameRequest{Name: text})
			})
		}
		asking.Wait()
		cancel()
		if i := slices.IndexFunc(answers, func(err error) bool { return model.CodeOf(err) == model.CodeConflict }); i >= 0 {
			return model.Errorf(model.CodeConflict, "%v: choose an address that no machine has", answers[i])
		}
		if slices.Contains(answers, nil) {
			return nil
		}
		why = fmt.Sprintf("node %s: %v", nodes[0].Name, answers[0])
	}
	return model.Errorf(model.CodeInvalid, "no node can hold %s: %s", text, why)
}
