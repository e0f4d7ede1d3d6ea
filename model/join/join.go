// Package join defines how a machine joins a cluster: join tokens, and the records of the agents they admitted.
package join

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file join.go -o codec_gen.go -tests=false -io=false

//msgp:ignore Ticket

// The roles of tokens and certificates.
const (
	Server = "server"
	Client = "client"
)

// DefaultTTL is the default lifetime of a join token.
const DefaultTTL = 24 * time.Hour

// Options configure a new join token.
type Options struct {
	Role      string
	TTL       time.Duration
	SingleUse bool
	// AgentID makes a single-use token that only readmits this agent. Role then defaults to the agent's role.
	AgentID string
	Node    Binding `json:",omitzero"`
}

// Binding is the node name and node pool that a joining client is required to use. An empty field allows any value.
type Binding struct{ Name, Pool string }

// Check returns an error if a node's name or pool does not match the binding.
func (b Binding) Check(n *model.Node) error {
	switch {
	case b.Name != "" && b.Name != n.Name:
		return model.Errorf(model.CodeConflict, "node %s joined with a token for the name %q: set name = %[2]q in its configuration", n.Name, b.Name)
	case b.Pool != "" && b.Pool != n.NodePool:
		return model.Errorf(model.CodeConflict, "node %s joined with a token for the pool %q: set node_pool = %[2]q in its client block", n.Name, b.Pool)
	}
	return nil
}

// Token is a join token without its secret.
type Token struct {
	ID         string
	Digest     string `json:"-"`
	Role       string
	AgentID    string
	Node       Binding `json:",omitzero"`
	SingleUse  bool
	Withdrawn  bool
	Uses       int
	CreateTime int64 // unix ns
	ExpireTime int64
}

// Created is a new token together with its secret text, which is shown only once, and a server's address.
type Created struct {
	Token
	Secret, Address string
}

// Status is valid, withdrawn, used or expired.
func (t *Token) Status(now int64) string {
	switch {
	case t.Withdrawn:
		return "withdrawn"
	case t.SingleUse && t.Uses > 0:
		return "used"
	case now >= t.ExpireTime:
		return "expired"
	}
	return "valid"
}

// Admits returns an error if the token does not admit an agent. before is the agent's existing row, or nil. A
// machine that did not receive the response may retry with the same key, even with a single-use token.
func (t *Token) Admits(a, before *Agent, now int64) error {
	why := ""
	switch {
	case t == nil:
		why = "is not known to this cluster"
	case t.Withdrawn:
		why = "was withdrawn"
	case now >= t.ExpireTime:
		why = "has expired"
	case t.AgentID != "" && t.AgentID != a.ID:
		why = "is for agent " + t.AgentID + " only"
	case t.Node.Name != "" && t.Node.Name != a.Name:
		why = "is for the name " + t.Node.Name + " only"
	case t.SingleUse && t.Uses > 0 && (!before.Holds(a.Key) || before.TokenID != t.ID):
		why = "was for one use and has been used"
	default:
		return nil
	}
	return model.Errorf(model.CodeDenied, "the join token %s: get a new one with steppe join-token create", why)
}

// Agent is the record of an agent that joined the cluster with a join token.
type Agent struct {
	ID, Name, Role string
	Key            string // digest of its public key
	TokenID        string
	Node           Binding `json:",omitzero"`
	Revoked        bool
	JoinTime       int64 // unix ns
}

// Holds reports whether the agent is admitted with this key.
func (a *Agent) Holds(key string) bool { return a != nil && !a.Revoked && a.Key == key }

// Secured is the outcome of securing a running cluster.
type Secured struct {
	// Authority is the CA certificate (PEM), or "" if the operator's own certificates remain in use.
	Authority string
	// Address is a server's HTTP API, as host:port.
	Address string
	Agents  int
	// Missed lists the agents that were down and got no certificate.
	Missed []*Agent
}

// Ticket is the data encoded in the text of a join token.
type Ticket struct {
	Role, Region string
	Readmits     bool
	Pin          [sha256.Size]byte // SHA-256 of the CA certificate
	Secret       [16]byte
}

var letters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// Text encodes the ticket as the token string that users copy. It includes a checksum, to distinguish a typo from a
// wrong token.
func (t Ticket) Text() string {
	b := append(append([]byte{0}, t.Pin[:]...), t.Secret[:]...)
	if t.Readmits {
		b[0] = 1
	}
	b = append(b, t.Region...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(append([]byte(t.Role), b...)))
	return "steppe-" + t.Role + "-" + letters.EncodeToString(b)
}

// Digest returns the hash of the token that servers store in place of its text.
func (t Ticket) Digest() string {
	sum := sha256.Sum256([]byte(t.Text()))
	return hex.EncodeToString(sum[:])
}

// Parse reads a token. Its errors do not quote the text.
func Parse(text string) (t Ticket, err error) {
	text = strings.TrimSpace(text)
	parts := strings.SplitN(text, "-", 3)
	if len(parts) != 3 || parts[0] != "steppe" || parts[1] != Server && parts[1] != Client {
		return t, model.Errorf(model.CodeInvalid,
			"this is no join token: one begins with steppe-server- or steppe-client-, and steppe join-token create makes one")
	}
	if b, err := letters.DecodeString(parts[2]); err == nil && len(b) > len(t.Pin)+len(t.Secret)+crc32.Size {
		t.Role, t.Readmits = parts[1], b[0] == 1
		b = b[1+copy(t.Pin[:], b[1:]):]
		t.Region = string(b[copy(t.Secret[:], b) : len(b)-crc32.Size])
	}
	if t.Text() != text {
		return Ticket{}, model.Errorf(model.CodeInvalid, "the join token is mistyped or cut off: copy it again")
	}
	return t, nil
}
