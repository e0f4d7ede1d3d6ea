package certs

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// generation is the keys that are in force.
type generation struct {
	trust.Keys
	voided chan struct{} // closed when Identities changes
}

func (k *Keeper) useKeys(keys trust.Keys) {
	before := k.keys.Load()
	next := &generation{Keys: keys, voided: before.voided}
	if keys.Identities != before.Identities {
		next.voided = make(chan struct{})
		defer close(before.voided)
	}
	k.keys.Store(next)
}

// IdentityEpoch returns a number that changes when the tokens of tasks become void, and a channel that is closed then.
func (k *Keeper) IdentityEpoch() (uint64, <-chan struct{}) {
	keys := k.keys.Load()
	return keys.Identities, keys.voided
}

// Keys returns the keys that are in force. They have no Signer unless the cluster relies on its own authority.
func (k *Keeper) Keys() trust.Keys {
	keys := k.keys.Load().Keys
	keys.Gossip = k.Ring.Keys() // the operator may have changed them by hand
	if keys.Generation == 0 && k.Stage() == port.StageOwn {
		keys.Signer = k.Own.Load().CA.Raw
		keys.Trusted = [][]byte{keys.Signer}
	}
	return keys
}

// SetKeys puts a new generation into force on the leader, from which the other agents then fetch it.
func (k *Keeper) SetKeys(keys trust.Keys, serverKeys map[string][]byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if keys.Generation <= k.keys.Load().Generation {
		return model.Errorf(model.CodeConflict, "another leader has changed the keys meanwhile")
	}
	return k.adopt(keys, serverKeys)
}

// adopt stores a generation, and then uses it. The caller holds mu.
func (k *Keeper) adopt(keys trust.Keys, serverKeys map[string][]byte) error {
	if err := k.Dir.SaveKeys(keys, serverKeys); err != nil {
		return err
	}
	k.Log.Info("the cluster's keys have changed", "generation", keys.Generation)
	return k.Load()
}

// Follow answers msg.AgentFollow.
func (k *Keeper) Follow(ctx context.Context, r *msg.FollowRequest) (*msg.FollowResponse, error) {
	stored, err := k.Dir.Load()
	if err == nil && (stored == nil || k.Own.Load() == nil) {
		err = errNoCertificate
	}
	if err == nil && k.Store != nil {
		_, err = k.Store.SnapshotAt(ctx, r.Index)
	}
	if err != nil {
		return nil, err
	}
	keys := k.Keys()
	outdated := r.Generation > 0 && k.CA.Load() == nil && !slices.Equal(stored.CA.Raw, keys.Signer)
	if outdated || keys.Generation < r.Generation {
		err = k.renewAt(ctx, r.Server)
	}
	return &msg.FollowResponse{Key: authority.KeyOf(stored.Leaf.Leaf)}, err
}

// CatchUp fetches the keys that this server lacks from the others.
func (k *Keeper) CatchUp(ctx context.Context) {
	if k.Stage() != port.StageOwn { // the other servers may not have the CA yet
		return
	}
	for _, addr := range k.sources() {
		err := k.renewAt(ctx, addr)
		if errors.As(err, new(trust.Removed)) {
			k.OnRemoval()
			return
		}
		if err != nil && model.CodeOf(err) != model.CodeUnavailable {
			k.Log.Warn("server keys were not fetched", "from", addr, "error", err)
		}
	}
}

// maxKnown bounds the addresses in trust.ServersFile.
const maxKnown = 8

// knownServers are the other servers that the agent has seen, the latest first.
type knownServers struct {
	addrs []string
	alive bool // gossip reaches one of them
}

// NoteMembers remembers where the servers are.
func (k *Keeper) NoteMembers(members []gossip.Member) {
	before := k.known.Load()
	next := &knownServers{addrs: slices.Clone(before.addrs)}
	for _, m := range members {
		if m.Meta.Server && m.Status == gossip.StatusLeft {
			next.addrs = slices.DeleteFunc(next.addrs, func(addr string) bool { return addr == m.Meta.RPCAddr })
		}
	}
	for _, m := range members {
		live := m.Meta.Server && m.ID != k.ID && m.Status == gossip.StatusAlive
		next.alive = next.alive || live
		if live && !slices.Contains(next.addrs, m.Meta.RPCAddr) {
			next.addrs = slices.Insert(next.addrs[:min(len(next.addrs), maxKnown-1)], 0, m.Meta.RPCAddr)
		}
	}
	k.known.Store(next)
	if !slices.Equal(next.addrs, before.addrs) && len(k.Ring.Keys()) > 0 {
		if err := k.DataDir.Write(trust.ServersFile, strings.Join(next.addrs, "\n")); err != nil {
			k.Log.Warn("cannot save the addresses of the servers", "error", err)
		}
	}
}

// cutOff reports whether the agent has lost its servers, as it does by missing a rotation.
func (k *Keeper) cutOff() bool {
	known := k.known.Load()
	lost := !known.alive
	if k.Raft != nil {
		leader := k.Raft.Leadership()
		lost = leader.Addr == "" || lost && !leader.Self
	}
	return lost && len(known.addrs) > 0
}

// sources returns the addresses of the servers at which to renew.
func (k *Keeper) sources() []string {
	if k.cutOff() {
		return k.known.Load().addrs
	}
	return k.Servers()
}

// exposed reports whether a trusted authority is known to be stolen. A state that is older than the keys does not count.
func (k *Keeper) exposed() bool {
	if k.Store == nil {
		return false
	}
	r := k.Store.Snapshot().Rotation()
	return r.Exposed() && k.keys.Load().Generation <= r.Claimed
}

// recorded reports whether a certificate has the key and the role with which its agent was admitted.
func (k *Keeper) recorded(cert *x509.Certificate) bool {
	who, key := authority.IdentityOf(cert), authority.KeyOf(cert)
	if k.Store != nil {
		if row := k.Store.Snapshot().Joined(who.ID); row != nil {
			return row.Holds(key) && row.Role == who.Role
		}
	}
	return who.Role == join.Server && k.keys.Load().Servers[who.ID] == key
}

func errNotRecorded(who authority.Identity) error {
	return model.Errorf(model.CodeDenied, "agent %s was removed, or its key is not on record, and the authority has changed: "+
		"to readmit it, run steppe join with a token of steppe join-token create -agent %[1]s", who.ID)
}

// leafFor implements port.Own.LeafFor.
func (k *Keeper) leafFor(name string) *tls.Certificate {
	keys, private := k.keys.Load(), k.Own.Load().Leaf.PrivateKey.(crypto.Signer)
	for _, der := range slices.Concat(keys.Trusted, keys.Former) {
		if trust.KeyName(der) != name {
			continue
		}
		if ca, _ := k.Dir.AuthorityOf(der); ca != nil { // otherwise the caller reports that the authority is another
			if chain, err := ca.Issue(k.Identity(), private.Public(), nil, time.Now()); err == nil {
				return &tls.Certificate{Certificate: chain, PrivateKey: private}
			}
		}
	}
	return nil
}
