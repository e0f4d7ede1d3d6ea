package routing

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Table is everything that a node's proxy serves. The values in it are immutable.
type Table struct {
	// Entries are the routes that are in force; see InForce.
	Entries []*Entry
	// Services has the services that the entries name, for requests or for forward authentication, by Key.
	Services map[string]*Service
	// KeyPairs and Challenges are by host. Users are by the Key of their variable. A nil value in KeyPairs or Users
	// stands for a secret that the agent has not fetched yet, and the proxy keeps the one that it has.
	KeyPairs   map[string]*KeyPair
	Challenges map[string]*Challenge
	Users      map[string]*Users

	// Redirecting is the set of hosts for which HTTP is redirected to HTTPS because of their Certificate. A host stays in it
	// even while its KeyPair is missing or expired.
	Redirecting map[string]bool

	// Logins is nil unless an entry has a login.
	Logins *Logins
	// Owners is nil unless AsksOutside is true for some entry.
	Owners *Owners

	TrustedProxies []netip.Prefix
	AccessLog      bool
}

// Changes names what differs between two tables, so that taking one over costs what has changed. A nil *Changes stands for everything.
type Changes struct {
	Added, Removed []*Entry
	// Services and Users are keys of the Table's maps of those names. Hosts are keys of KeyPairs and Challenges.
	Services, Users, Hosts []string
	Redirecting            bool
}

// Key identifies a service or variable in a Table.
func Key(namespace, name string) string { return namespace + "/" + name }

// Service lists the ready instances of a service that the node can reach, on all their ports.
type Service struct {
	Instances []Instance
	// AwaitedUntil is set when an instance has left to be replaced or restarted. Until then, a request that finds no instance waits.
	AwaitedUntil time.Time `json:",omitzero"`
}

// MaxAwait is how long requests wait for a service after one of its instances has left to be replaced or restarted.
const MaxAwait = time.Minute

// Instance is one port of an instance.
type Instance struct {
	// ID is the ID of the instance's service registration; see Entry.Selects.
	ID      string
	JobID   string
	Address netip.AddrPort
	// VirtualPort is the port that other services, and forward authentication URLs, use to address the service.
	VirtualPort int
	// Weight is its share of the requests, at least 1.
	Weight int
	Canary bool
	// Standby marks a fallback instance, which gets requests only when no other accepts a connection. Either its node may be
	// down, or the service prefers local instances.
	Standby bool
	// Claimed is set if the job specified the address itself; see the function Claimed.
	Claimed bool `json:",omitempty"`
}

// KeyPair is a certificate chain with its private key, both in PEM format.
type KeyPair struct {
	Chain []byte
	Key   []byte
	// Source and Index are the Source and KeyIndex of its Certificate.
	Source string
	Index  uint64
}

// Trusted reports whether browsers can be expected to accept the certificate while it is valid.
func (p *KeyPair) Trusted() bool { return (&Certificate{Source: p.Source}).Trusted() }

// Users are the valid htpasswd lines of a variable.
type Users struct {
	Lines []string
	// Index is the variable's ModifyIndex.
	Index uint64
}

// MaxUserHashes limits the password hashes for one user name in a variable, because a failed login is checked against all of them.
const MaxUserHashes = 4

// ParseUsers returns only the htpasswd lines of a variable, so that its other secrets stay on the servers. err
// describes the first line that looks like a user but cannot be used, and does not quote it.
func ParseUsers(v *model.Variable) (lines []string, err error) {
	hashes := map[string]int{}
	for _, item := range seq.SortedKeys(v.Items) {
		for i, line := range strings.Split(strings.TrimPrefix(v.Items[item], "\ufeff"), "\n") {
			if strings.HasPrefix(strings.TrimSpace(line), "#") || !strings.Contains(line, ":") {
				continue
			}
			name, hash, problem := model.ParseUser(line)
			if problem == nil && hashes[name] == MaxUserHashes {
				problem = fmt.Errorf("its name already has %d passwords, which is the limit: give each user a name", MaxUserHashes)
			}
			if problem == nil {
				hashes[name]++
				lines = append(lines, name+":"+hash)
			} else if err == nil {
				err = fmt.Errorf("line %d is skipped: %w", i+1, problem)
			}
		}
	}
	if len(lines) == 0 && err == nil {
		err = errors.New("it has no line NAME:HASH; a file is read with an @, as in users=@FILE")
	}
	return lines, err
}
