package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/agent/keyring"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Run renews the agent's certificate, and reads files that have changed.
func (k *Keeper) Run(ctx context.Context) error {
	var renewed time.Time
	var fault string
	rests := retry.Backoff{First: firstLook, Max: lookEvery}
	for {
		if !rests.Sleep(ctx) {
			return nil
		}
		theirs, ours := k.certificateMarks()
		if theirs != k.theirs {
			k.theirs = theirs
			_ = k.Reload() // Reload logs its own errors
		}
		var err error
		if ours != k.ours { // the certificate on disk has changed: `steppe join` readmitted this agent
			k.ours = ours
			k.mu.Lock()
			err = k.Load()
			k.Refusal.Store(nil)
			k.mu.Unlock()
		} else if k.Own.Load() != nil && k.Now().Round(0).Sub(renewed).Abs() > k.renewAfter() { // use the wall clock, which also advances during a suspend
			if err = k.renew(ctx); err == nil {
				renewed = k.Now().Round(0)
				fault = ""
			}
		}
		if err != nil && err != errNoServer && err.Error() != fault && ctx.Err() == nil && !k.Removed.Load() {
			fault = err.Error()
			k.Log.Warn("the agent's certificate was not renewed", "error", err)
		}
	}
}

// renewAfter returns the time between certificate renewals. A client that is not connected to a server renews more
// often. The servers may be refusing it because it missed a step of `operator secure` or was removed from the
// cluster, and a renewal is how it finds out.
func (k *Keeper) renewAfter() time.Duration {
	if k.Stage() == port.StageOwn && k.cutOff() {
		return renewCutOff
	}
	if keys := k.keys.Load(); len(keys.Trusted) > 1 || keys.NewGossip != nil {
		return time.Minute // missing the last step of a rotation does not cut an agent off
	}
	if k.CA.Load() != nil || k.Client == nil {
		return renewEvery
	}
	_, current := k.Client.Servers()
	switch secured := k.Stage() == port.StageOwn; {
	case secured && current != "":
		return renewEvery
	case secured:
		return renewCutOff
	case current == "":
		return lookEvery
	}
	return time.Minute
}

var errNoServer = errors.New("no server is known")

// renew gets a new certificate, and the keys that the agent lacks.
func (k *Keeper) renew(ctx context.Context) error {
	if k.CA.Load() != nil {
		k.CatchUp(ctx)
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.Load()
	}
	return k.askRenewal(ctx, k.sources())
}

// renewAt renews at one server.
func (k *Keeper) renewAt(ctx context.Context, addr string) error {
	own := k.Own.Load()
	g, err := trust.Renew(ctx, addr, HostOf(k.HTTPAddr), own)
	if errors.Is(err, port.ErrOtherAuthority) {
		return model.Errorf(model.CodeDenied, "the server at %s has another authority than this agent. If that was replaced after a theft, "+
			"run the line of steppe join-token create -agent %s on this machine", addr, k.ID)
	}
	if err == nil {
		err = k.barred(g.From)
	}
	if err != nil {
		return err
	}
	k.Refusal.Store(nil)
	k.mu.Lock()
	defer k.mu.Unlock()
	switch ours := k.keys.Load().Generation; {
	case g.Keys.Generation < ours:
		return model.Errorf(model.CodeUnavailable, "the server at %s does not have the newest keys yet", addr)
	case g.Keys.Generation > ours:
		if err := k.adopt(g.Keys, g.ServerKeys); err != nil {
			return err
		}
	case k.Raft == nil && k.cutOff() && len(g.Keys.Gossip) > 0: // it may have missed a change by hand
		if err := k.Ring.Change(keyring.Install, g.Keys.Gossip[0]); err != nil {
			return err
		}
		if err := k.Ring.Change(keyring.Use, g.Keys.Gossip[0]); err != nil {
			return err
		}
	}
	if k.CA.Load() != nil {
		return k.Dir.AddServerKeys(g.ServerKeys)
	}
	chain := trust.Certificates(g.Chain)
	if len(chain) != 2 {
		return fmt.Errorf("the server at %s has sent a damaged certificate", addr)
	}
	// Adopt the server's stage of the migration to certificates, in case this client was down during `operator secure`.
	next := port.Own{CA: chain[1], Stage: max(g.Stage, k.Stage()), Leaf: tls.Certificate{Certificate: g.Chain, PrivateKey: own.Leaf.PrivateKey}}
	k.useCertificate(next)
	if err := k.sealGossip(&next, nil); err != nil {
		return err
	}
	if err := k.Dir.Save(next.Leaf, next.Stage); err != nil {
		return err
	}
	return k.OnRenewal()
}

// askRenewal requests a certificate renewal from one server. If that server refuses, it tries the others, because only the
// leader knows for certain whether this client was removed.
func (k *Keeper) askRenewal(ctx context.Context, servers []string) error {
	var refusal error
	for _, i := range rand.Perm(len(servers)) {
		err := k.renewAt(ctx, servers[i])
		if code := model.CodeOf(err); code == model.CodeUnavailable && refusal != nil {
			continue // a server that is gone must not hide the refusal
		} else if code != model.CodeDenied {
			return err
		}
		refusal = err
		k.Refusal.Store(new(err.Error()))
		if errors.As(err, new(trust.Removed)) {
			k.OnRemoval()
		}
		if k.Removed.Load() {
			break
		}
	}
	return cmp.Or(refusal, errNoServer)
}

var errNoCertificate = model.Errorf(model.CodeConflict, "a node's identity is its certificate of the cluster's own authority, and this node has none: "+
	"steppe operator secure gives it one, unless the tls block names yours")
