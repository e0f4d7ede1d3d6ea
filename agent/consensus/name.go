package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/logstore"
)

// keyCluster holds the cluster's name in the stable store.
var keyCluster = []byte(logstore.KeyCluster)

// newClusterName returns a random name for a new cluster: 16 hexadecimal digits.
func newClusterName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// maxFormerNames limits how many earlier names the name of a recovered cluster includes, because the name is sent
// in every gossip message about a server.
const maxFormerNames = 4

// nameAfter returns the name for a recovered cluster: a new id followed by the former ones, separated by dots.
func nameAfter(former string) string {
	ids := strings.FieldsFunc(former, func(r rune) bool { return r == '.' })
	return strings.Join(append([]string{newClusterName()}, ids[:min(len(ids), maxFormerNames)]...), ".")
}

// storedName returns the cluster's name from a stable store, or "" if there is none.
func storedName(s raft.StableStore) string {
	v, err := s.Get(keyCluster)
	if err != nil {
		return "" // treat a missing or damaged name as unset; it is learned from the cluster
	}
	return string(v)
}

// Cluster returns the name of this server's cluster, which was chosen at random at bootstrap. Comparing names prevents two
// clusters from merging, which would erase the data of the one with the shorter log. The name is "" before the server has
// joined a cluster, and in clusters that were created before names were introduced.
func (h *Host) Cluster() string {
	if !h.Bootstrapped() {
		return ""
	}
	return *h.name.Load()
}

// SetCluster stores the name of the cluster that this server has joined. It does nothing if a name is already stored.
func (h *Host) SetCluster(name string) error {
	if name == "" || h.Cluster() != "" || !h.Bootstrapped() {
		return nil
	}
	return h.rename(name)
}

func (h *Host) rename(name string) error {
	if err := storeName(h.store.stable, name); err != nil {
		return err
	}
	h.name.Store(&name)
	return nil
}

func storeName(s raft.StableStore, name string) error {
	set := s.Set
	if v, ok := s.(voteStore); ok {
		set = v.Note
	}
	if err := set(keyCluster, []byte(name)); err != nil {
		return fmt.Errorf("store the cluster's name: %w", err)
	}
	return nil
}
