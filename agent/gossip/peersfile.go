package gossip

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	maxPeers  = 8       // addresses remembered, servers first
	peersSize = 4 << 10 // a larger file was not written by an agent
)

// PeersFile stores the addresses of some members, so that after a restart an agent finds the cluster even if its configured
// join addresses are down. Otherwise the servers would consider a client lost.
type PeersFile struct {
	Path string
	last []byte
}

// Read returns the stored addresses.
func (f *PeersFile) Read() ([]string, error) {
	text, err := os.ReadFile(f.Path)
	if errors.Is(err, os.ErrNotExist) || len(text) > peersSize {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

// Write stores the addresses of live members other than self, if there are any. It does not sync the file: after a power loss,
// the old list is good enough.
func (f *PeersFile) Write(self string, members []Member) error {
	members = slices.DeleteFunc(members, func(m Member) bool { return m.ID == self || m.Status != StatusAlive })
	slices.SortFunc(members, func(x, y Member) int { return cmp.Or(ServersFirst(x, y), cmp.Compare(x.ID, y.ID)) })
	var text []byte
	for _, m := range members[:min(len(members), maxPeers)] {
		text = append(text, m.Addr+"\n"...)
	}
	if len(text) == 0 || bytes.Equal(text, f.last) {
		return nil
	}
	if err := os.WriteFile(f.Path+".new", text, 0o600); err != nil {
		return err
	}
	if err := os.Rename(f.Path+".new", f.Path); err != nil {
		return err
	}
	f.last = text
	return nil
}

// Remove deletes the file, if it exists.
func (f *PeersFile) Remove() error {
	return durable.Remove(f.Path)
}
