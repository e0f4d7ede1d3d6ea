package certificates

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"

	"github.com/steppe-project/steppe/agent/server/security/secrets"
)

// keyring caches, for one operation, which encryption keys are available, because asking other servers for a missing key takes seconds.
type keyring struct {
	secrets Secrets
	known   map[string]bool
	sealer  func(owner, plain string) string
}

func (h *Handlers) newKeyring() *keyring {
	return &keyring{secrets: h.cfg.Secrets, known: map[string]bool{}}
}

func (k *keyring) has(ctx context.Context, id string) bool {
	has, asked := k.known[id]
	if !asked {
		has = k.secrets.HasKey(ctx, id)
		k.known[id] = has
	}
	return has
}

// opens reports whether the key that encrypted a text is available.
func (k *keyring) opens(ctx context.Context, text string) bool {
	return text != "" && k.has(ctx, secrets.SealedWith(text))
}

func (k *keyring) seal(ctx context.Context, owner, plain string) (_ string, err error) {
	if k.sealer == nil {
		if k.sealer, err = k.secrets.Sealer(ctx); err != nil {
			return "", err
		}
	}
	return k.sealer(owner, plain), nil
}

// reseal re-encrypts a text with the cluster's active key, so that one exported key can decrypt a whole snapshot. It returns
// the text unchanged if the old or the active key is missing.
func (k *keyring) reseal(ctx context.Context, active, owner, text string) (string, error) {
	if secrets.SealedWith(text) == active || !k.opens(ctx, text) || !k.has(ctx, active) {
		return text, nil
	}
	plain, err := k.secrets.OpenText(ctx, owner, text)
	if err != nil {
		return "", err
	}
	return k.seal(ctx, owner, plain)
}

// generate returns a new private key, both plain and encrypted.
func (k *keyring) generate(ctx context.Context, owner string) (crypto.Signer, string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	text, err := encodeKey(key)
	if err != nil {
		return nil, "", err
	}
	sealed, err := k.seal(ctx, owner, text)
	return key, sealed, err
}

// open decrypts a private key.
func (k *keyring) open(ctx context.Context, owner, sealed string) (crypto.Signer, error) {
	text, err := k.secrets.OpenText(ctx, owner, sealed)
	if err != nil {
		return nil, err
	}
	return parseKey([]byte(text))
}

func encodeKey(key crypto.Signer) (string, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), err
}

// parseKey returns the first private key of a PEM text. Its errors quote nothing of the text.
func parseKey(text []byte) (crypto.Signer, error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if strings.HasPrefix(block.Type, "ENCRYPTED") || block.Headers["DEK-Info"] != "" {
			return nil, errors.New("the key has a passphrase, which openssl pkey -in KEY -out PLAIN removes")
		}
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
		return nil, errors.New("the key is damaged, or is not an RSA, ECDSA or Ed25519 key")
	}
	return nil, errors.New("there is no private key in PEM format (a file is read with an @, as in key=@privkey.pem)")
}
