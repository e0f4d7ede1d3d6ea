package certificates

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	byteOrderMark = "\ufeff"
	// Smaller keys than these fail in the handshake with today's clients.
	minRSABits   = 2048
	minCurveBits = 256
)

// parsed is the certificate and key read from a variable, or the error from parsing them.
type parsed struct {
	pair *pair
	err  error
}

// fromVariable copies a certificate and its key from the variable that is configured for a host into the host's row. If that
// fails, the row keeps its old certificate and gets a Problem.
func (p *pass) fromVariable(ctx context.Context, row *routing.Certificate, w wish) error {
	found, err := p.readVariable(ctx, w)
	if err == nil {
		err = p.checkPair(found, row.Host)
	}
	if err != nil {
		row.Problem = fmt.Sprintf("variable %q: %v. Store a valid pair with: steppe var put -force -namespace %s %s cert=@CHAIN.pem key=@KEY.pem",
			w.variable, err, w.keeper, w.variable)
		return nil
	}
	row.Problem = ""
	if w.ignored != "" {
		row.Problem = fmt.Sprintf("the host's routes name the variables %q and %q, and only the first is used: name the same one in all", w.variable, w.ignored)
	}
	if row.Source == routing.SourceVariable && bytes.Equal(row.Chain, found.chain) && p.servable(ctx, row, w) {
		return nil
	}
	key, err := encodeKey(found.key)
	if err != nil {
		return err
	}
	sealed, err := p.keys.seal(ctx, hostOwner(row.Host), key)
	if err != nil {
		return err
	}
	found.install(row, routing.SourceVariable, sealed)
	row.Namespace = w.namespace
	return nil
}

// readVariable parses each version of a variable once, however many hosts use it.
func (p *pass) readVariable(ctx context.Context, w wish) (*pair, error) {
	sealed := p.snap.Variable(w.keeper, w.variable)
	if sealed == nil {
		return nil, errors.New("it does not exist")
	}
	result, known := p.parsed[sealed]
	if !known {
		if !p.keys.has(ctx, sealed.KeyID) {
			p.wakeAt(p.now.Add(keyPatience).UnixNano()) // poll, because importing a key triggers no state change
			return nil, errors.New("it cannot be decrypted until steppe var key import restores the key of the variables")
		}
		v, err := p.cfg.Secrets.Open(ctx, sealed)
		if err != nil {
			return nil, errors.New("it is damaged and cannot be decrypted")
		}
		result.pair, result.err = parseItems(v.Items)
		p.parsed[sealed] = result
	}
	return result.pair, result.err
}

func parseItems(items map[string]string) (*pair, error) {
	chain := cmp.Or(items["tls.crt"], items["cert"])
	keyText := cmp.Or(items["tls.key"], items["key"])
	if chain == "" || keyText == "" {
		return nil, errors.New("it needs the items cert and key, or tls.crt and tls.key")
	}
	key, err := parseKey(plainPEM(keyText))
	if err != nil {
		return nil, err
	}
	switch key := key.(type) {
	case *rsa.PrivateKey:
		if key.N.BitLen() < minRSABits {
			return nil, fmt.Errorf("the RSA key has %d bits, and needs at least %d", key.N.BitLen(), minRSABits)
		}
	case *ecdsa.PrivateKey:
		if key.Params().BitSize < minCurveBits {
			return nil, fmt.Errorf("the ECDSA key has %d bits, and needs at least %d", key.Params().BitSize, minCurveBits)
		}
	}
	return newPair(plainPEM(chain), key)
}

// plainPEM undoes what manifests and editors do to PEM files: base64, byte order marks, CRLF, indentation, and
// files joined without a line break.
func plainPEM(text string) []byte {
	text = strings.ReplaceAll(text, byteOrderMark, "")
	if decoded, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), "")); err == nil {
		text = strings.ReplaceAll(string(decoded), byteOrderMark, "")
	}
	var out []byte
	for line := range strings.Lines(strings.ReplaceAll(text, "-----BEGIN ", "\n-----BEGIN ")) {
		out = append(out, strings.TrimSpace(line)+"\n"...)
	}
	return out
}

// checkPair returns an error unless clients would now accept the certificate for a host, given that they trust
// its issuer.
func (p *pass) checkPair(found *pair, host string) error {
	leaf := found.leaf
	if host != model.AnyHost && leaf.VerifyHostname(host) != nil {
		if len(leaf.DNSNames) == 0 {
			return fmt.Errorf("the certificate lacks %s as a subject alternative name, and clients ignore the common name", host)
		}
		return fmt.Errorf("the certificate is for %s, not for %s", printable(strings.Join(leaf.DNSNames, ", "), 200), host)
	}
	if p.now.Before(leaf.NotBefore) {
		p.wakeAt(unixNano(leaf.NotBefore))
		return fmt.Errorf("the certificate is not valid before %s", moment(unixNano(leaf.NotBefore)))
	}
	if !p.now.Before(leaf.NotAfter) {
		return fmt.Errorf("the certificate expired on %s", moment(unixNano(leaf.NotAfter)))
	}
	return nil
}

// watchVariables has another pass follow a change of a variable that holds a wanted certificate. Other variables cause none.
func (l *leader) watchVariables(ctx context.Context, snap *state.Snapshot) {
	l.unwatch()
	named := slices.Collect(maps.Values(l.named))
	if len(named) == 0 {
		return
	}
	changes := l.cfg.Store.Watch(seq.Map(named, func(w wish) state.Topic { return state.TopicVariable(w.keeper, w.variable) })...)
	present := l.cfg.Store.Snapshot()
	if slices.ContainsFunc(named, func(w wish) bool {
		return present.Variable(w.keeper, w.variable) != snap.Variable(w.keeper, w.variable)
	}) {
		wake.Signal(l.wake)
	}
	ctx, l.unwatch = context.WithCancel(ctx)
	go func() {
		defer changes.Close()
		select {
		case <-changes.C():
			wake.Signal(l.wake)
		case <-ctx.Done():
		}
	}()
}
