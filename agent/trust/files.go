// Package trust keeps an agent's certificate and the keys that only servers hold, and fetches
// both from a server.
//
// Contract and invariants:
//
//   - An agent's private key is made on its machine and never leaves it.
//   - Nothing is sent before the peer has proved to be a server of the pinned authority.
//   - Server keys are files, never part of the replicated state. A server gets all of them
//     when it joins, and later ones from any other server (Renew). A name keeps its value.
//
// Example:
//
//	dir := trust.Dir(dataDir)
//	grant, err := dir.Join(ctx, addr, ticket, id, name)
//	err = dir.Accept(grant, port.StageOwn)
package trust

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model/join"
)

// Files in the data directory.
const (
	CAFile    = "cluster-ca.pem"    // for everybody to read
	AgentFile = "cluster-agent.pem" // certificate, authority and key in one file, to be replaced atomically
	JoinFile  = "cluster-join.pem"  // the key of a join that is not finished
	StageFile = "trust-stage"
	KeysFile  = "cluster-keys.json" // see Keys
	// ServersFile has the RPC addresses of servers, for an agent that has missed a rotation and cannot gossip.
	ServersFile = "cluster-servers"

	// FoundingFile holds the operator's token from steppe init until the cluster is founded.
	FoundingFile = "server/acl-bootstrap-token"
	// ReplacedFile makes that token count in a cluster that has had a bootstrap token, which it names.
	ReplacedFile = "server/acl-bootstrap-replaces"

	// KeysDir holds the server keys, below the data directory.
	KeysDir = "server/keys"

	// AuthorityKey is the name under which the certificate authority is stored among the server keys.
	AuthorityKey = "authority"
)

// Dir is an agent's data directory.
type Dir string

// Path returns the path of a file in the directory.
func (d Dir) Path(name string) string { return filepath.Join(string(d), name) }

// read returns nil for a file that does not exist.
func (d Dir) read(name string) ([]byte, error) {
	text, err := os.ReadFile(d.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// write stores a file durably, unless it already has this content.
func (d Dir) write(name string, text []byte, mode fs.FileMode) error {
	if old, _ := d.read(name); bytes.Equal(old, text) {
		return nil
	}
	if err := durable.WriteFile(d.Path(name), text, mode); err != nil {
		return err
	}
	return os.Chmod(d.Path(name), mode) // set the mode explicitly, so that the umask does not affect it
}

func (d Dir) writePair(name string, pair tls.Certificate) error {
	text, err := authority.Encode(pair)
	if err != nil {
		return err
	}
	return d.write(name, text, 0o600)
}

// Load reads the agent's certificate; nil if it never had one.
func (d Dir) Load() (*port.Own, error) {
	text, err := d.read(AgentFile)
	if ca, _ := d.read(CAFile); err != nil || text == nil && ca == nil {
		return nil, err
	}
	own := new(port.Own)
	if own.Leaf, err = tls.X509KeyPair(text, text); err == nil {
		own.CA, err = x509.ParseCertificate(own.Leaf.Certificate[len(own.Leaf.Certificate)-1])
	}
	if err != nil {
		return nil, fmt.Errorf("%s is lost or damaged (%w): run steppe join on this machine. "+
			"If you wrote its configuration yourself, use a token of steppe join-token create -agent ID", d.Path(AgentFile), err)
	}
	stage, err := d.read(StageFile)
	n, _ := strconv.Atoi(string(stage))
	if own.Stage = port.Stage(n); own.Stage != port.StageAccepts && own.Stage != port.StageShows {
		own.Stage = port.StageOwn
	}
	return own, err
}

// Save stores the agent's certificate.
func (d Dir) Save(leaf tls.Certificate, stage port.Stage) error {
	if err := d.write(StageFile, []byte(strconv.Itoa(int(stage))), 0o600); err != nil {
		return err
	}
	if err := d.writePair(AgentFile, leaf); err != nil {
		return err
	}
	if keys, err := d.Keys(); err != nil || keys.Generation > 0 {
		return err // SaveKeys has written CAFile
	}
	return d.write(CAFile, authority.PEM(leaf.Certificate[1:]...), 0o644)
}

// Found gives the first server of a cluster its certificate. It creates the certificate authority unless the
// directory already has one.
func (d Dir) Found(who authority.Identity, stage port.Stage) error {
	ca, err := d.Authority()
	if err == nil && ca == nil {
		ca, err = authority.New()
	}
	if err != nil {
		return err
	}
	text, err := authority.Encode(ca.Pair())
	if err != nil {
		return err
	}
	key, err := authority.NewKey()
	if err != nil {
		return err
	}
	chain, err := ca.Issue(who, key.Public(), nil, time.Now())
	if err != nil {
		return err
	}
	return d.Accept(&Grant{Chain: chain, ServerKeys: map[string][]byte{AuthorityKey: text}, key: key}, stage)
}

// Temporary issues a certificate that is not stored. It returns nil if the directory lacks the authority's key.
func (d Dir) Temporary(who authority.Identity) (*port.Own, error) {
	ca, err := d.Authority()
	if ca == nil {
		return nil, err
	}
	key, err := authority.NewKey()
	if err != nil {
		return nil, err
	}
	chain, err := ca.Issue(who, key.Public(), nil, time.Now())
	if err != nil {
		return nil, err
	}
	return &port.Own{CA: ca.Cert, Stage: port.StageOwn, Leaf: tls.Certificate{Certificate: chain, PrivateKey: key}}, nil
}

// Accept stores the certificate and keys that a server has granted.
func (d Dir) Accept(g *Grant, stage port.Stage) error {
	if err := d.SaveKeys(g.Keys, g.ServerKeys); err != nil {
		return err
	}
	if known, _ := d.read(ServersFile); known == nil { // the keys may change before the agent's first start
		if err := d.write(ServersFile, []byte(g.addr), 0o600); err != nil {
			return err
		}
	}
	return d.Save(tls.Certificate{Certificate: g.Chain, PrivateKey: g.key}, stage)
}

// Authority reads the certificate authority with its private key. It returns nil on a client.
func (d Dir) Authority() (*authority.Own, error) {
	keys, err := d.Keys()
	if err != nil {
		return nil, err
	}
	return d.AuthorityOf(keys.Signer)
}

func keyName(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// ServerKeys reads the keys that only servers hold, by name.
func (d Dir) ServerKeys() (map[string][]byte, error) {
	files, err := os.ReadDir(d.Path(KeysDir))
	keys := map[string][]byte{}
	for _, f := range files {
		if err == nil && keyName(f.Name()) {
			keys[f.Name()], err = d.read(filepath.Join(KeysDir, f.Name()))
		}
	}
	return keys, err
}

// AddServerKeys stores keys that only servers hold. Their names consist of lowercase letters, digits and dashes.
func (d Dir) AddServerKeys(keys map[string][]byte) error {
	for name, key := range keys {
		if !keyName(name) {
			return fmt.Errorf("%q is not the name of a server key", name)
		}
		file := filepath.Join(KeysDir, name)
		if old, _ := d.read(file); old != nil && !bytes.Equal(old, key) {
			return fmt.Errorf("%s differs from the other servers' key of that name: move it away, and this server will fetch theirs", d.Path(file))
		}
		if err := errors.Join(durable.MkdirAll(d.Path(KeysDir), 0o700), d.write(file, key, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// Grant is a server's response to a join or renewal request.
type Grant struct {
	Chain      [][]byte
	Stage      port.Stage        // the answering server's stage
	ServerKeys map[string][]byte // for servers
	// GossipKeys, and the servers' addresses in Gossip and WAN, are sent only to joining agents.
	GossipKeys  [][]byte
	Gossip, WAN []string
	// NetworkPort is the UDP port of the cluster's network, or 0 while that is off.
	NetworkPort int `json:",omitempty"`
	// NetworkRange is the address range of the cluster's network, or "" while that network is off.
	NetworkRange string `json:",omitempty"`
	// Settings is the configuration that a joining machine shares with the others, in HCL.
	Settings string `json:",omitempty"`
	// Returned is the result of taking over the nodes that this machine was registered as before (see Request.Return). Older
	// servers leave it out.
	Returned *join.Returned `json:",omitempty"`
	// Keys are the answering server's.
	Keys Keys `json:",omitzero"`
	// From is the certificate that the server has shown.
	From *x509.Certificate `json:"-"`

	key  crypto.PrivateKey
	addr string // the server's
}
