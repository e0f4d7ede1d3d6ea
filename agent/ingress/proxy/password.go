package proxy

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/steppe-project/steppe/model"
)

const (
	// maxPasswordBytes is the longest accepted password, as in htpasswd. The limit bounds the time spent on an MD5 hash, which
	// grows with the length.
	maxPasswordBytes = 256
	// passwordQueueTime is how long a request may queue for its password check.
	passwordQueueTime = 5 * time.Second
)

// credential is a password hash. Such hashes are deliberately slow, so it caches a fast hash of the correct password.
type credential struct {
	hash  string
	right atomic.Pointer[[sha256.Size]byte]
}

// accounts has credentials by user name.
type accounts map[string][]*credential

func accountsOf(lines []string) accounts {
	all := accounts{}
	for _, line := range lines {
		if name, hash, err := model.ParseUser(line); err == nil { // the servers report invalid lines
			all[name] = append(all[name], &credential{hash: hash})
		}
	}
	return all
}

// anybody returns the credentials of some user of the route.
func (r *route) anybody() []*credential {
	for _, all := range []accounts{r.stored, r.listed} {
		for _, credentials := range all {
			return credentials
		}
	}
	return nil
}

// verify checks a password for the request's route. It returns an error if the check could not be run.
func (x *exchange) verify(name, password string) (bool, error) {
	if len(password) > maxPasswordBytes {
		return false, nil
	}
	own := slices.Concat(x.route.listed[name], x.route.stored[name])
	quick := sha256.Sum256([]byte(x.proxy.passwords.salt + password))
	remembered := func() bool {
		return slices.ContainsFunc(own, func(c *credential) bool {
			right := c.right.Load()
			return right != nil && *right == quick
		})
	}
	if remembered() {
		return true, nil
	}
	tried := own
	if len(own) == 0 { // take as long as for a real user, so that timing reveals no names
		tried = x.route.anybody()
	}
	ctx, cancel := context.WithTimeout(x.request.Context(), passwordQueueTime)
	defer cancel()
	who := asker{x.route.entry.Namespace, x.route.id, cmp.Or(customer(x.client), netip.IPv4Unspecified())}
	for _, c := range tried {
		err := x.proxy.passwords.inTurn(ctx, who, func() {
			if !x.hungUp() && !remembered() && matches(c.hash, password) && len(own) > 0 { // a parallel request may have verified the password meanwhile
				c.right.Store(new(quick))
			}
		})
		switch {
		case remembered():
			return true, nil
		case x.request.Context().Err() != nil || x.hungUp():
			return false, errClientGone
		case err != nil:
			return false, err
		}
	}
	return false, nil
}

// asker identifies a queue for password checks. With all fields set, it is one client's queue on a route. With fewer, it is the
// route's, the namespace's or the global queue.
type asker struct {
	namespace string
	route     uint64
	client    netip.Addr
}

// passwords schedules password hashing fairly, with nested queues. Only the first few requests of each queue enter the next
// wider one, so clients take turns within a route, routes within a namespace, and namespaces among each other.
type passwords struct {
	salt string
	// width limits concurrent hashes to half of the processors. The global queue gets one more slot, so that a single namespace
	// cannot block the others with slow hashes.
	width int

	mu     sync.Mutex
	queues map[asker]*passwordQueue
}

type passwordQueue struct {
	turns   chan struct{}
	members int
}

func newPasswords() *passwords {
	return &passwords{salt: rand.Text(), width: max(1, runtime.GOMAXPROCS(0)/2), queues: map[asker]*passwordQueue{}}
}

// inTurn waits for a hashing slot and calls work, unless ctx ends first.
func (p *passwords) inTurn(ctx context.Context, who asker, work func()) error {
	for _, key := range []asker{who, {namespace: who.namespace, route: who.route}, {namespace: who.namespace}, {}} {
		turns := p.count(key, 1)
		defer p.count(key, -1)
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	work()
	return nil
}

// count adds a request to the queue of password checks for key (by = 1), or removes one (by = -1). An empty queue is deleted.
func (p *passwords) count(key asker, by int) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queues[key]
	if q == nil {
		width := p.width
		if key == (asker{}) {
			width++
		}
		q = &passwordQueue{turns: make(chan struct{}, width)}
		p.queues[key] = q
	}
	q.members += by
	if q.members == 0 {
		delete(p.queues, key)
	}
	return q.turns
}

// matches compares a password with a hash that model.ParseUser accepts.
func matches(hash, password string) bool {
	var computed string
	switch parts := strings.Split(hash, "$"); {
	case strings.HasPrefix(hash, "{SHA}"):
		sum := sha1.Sum([]byte(password))
		computed = "{SHA}" + base64.StdEncoding.EncodeToString(sum[:])
	case len(parts) == 4 && (parts[1] == "apr1" || parts[1] == "1"):
		computed = md5Crypt("$"+parts[1]+"$", parts[2], password)
	default:
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	}
	return subtle.ConstantTimeCompare([]byte(computed), []byte(hash)) == 1
}

// md5Crypt is the MD5 scheme of crypt(3). Apache's differs only in the prefix.
func md5Crypt(prefix, salt, password string) string {
	salt = salt[:min(8, len(salt))]
	sum := md5.Sum([]byte(password + salt + password))
	input := []byte(password + prefix + salt)
	for i := range len(password) {
		input = append(input, sum[i%md5.Size])
	}
	for bits := len(password); bits > 0; bits >>= 1 {
		if bits&1 == 1 {
			input = append(input, 0)
		} else {
			input = append(input, password[0])
		}
	}
	sum = md5.Sum(input)
	for round := range 1000 {
		first, last := sum[:], []byte(password)
		if round%2 == 1 {
			first, last = last, first
		}
		input = append(input[:0], first...)
		if round%3 != 0 {
			input = append(input, salt...)
		}
		if round%7 != 0 {
			input = append(input, password...)
		}
		sum = md5.Sum(append(input, last...))
	}
	const alphabet = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	out := []byte(prefix + salt + "$")
	for _, group := range [][]int{{0, 6, 12}, {1, 7, 13}, {2, 8, 14}, {3, 9, 15}, {4, 10, 5}, {11}} {
		bits := 0
		for _, i := range group {
			bits = bits<<8 | int(sum[i])
		}
		for range len(group) + 1 {
			out = append(out, alphabet[bits&63])
			bits >>= 6
		}
	}
	return string(out)
}
