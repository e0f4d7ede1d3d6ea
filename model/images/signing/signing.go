// Package signing reads the public keys with which images are signed, and checks signatures. Servers and drivers both use it, so
// they cannot disagree about a key.
package signing

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

const (
	maxKeyBytes = 4 << 10
	minRSABits  = 2048
)

// Key is a public key.
type Key struct {
	// ID is the SHA-256 of the key's DER form, in hexadecimal.
	ID     string
	public crypto.PublicKey
}

// Parse reads a key as cosign writes it to cosign.pub. Its errors never quote the text, which may be a private key.
func Parse(text string) (Key, error) {
	if strings.Contains(text, "PRIVATE KEY") {
		return Key{}, errors.New("it is a private key, which must stay secret: give the text of cosign.pub")
	}
	block, rest := pem.Decode([]byte(strings.TrimSpace(text)))
	switch {
	case block == nil || block.Type != "PUBLIC KEY" || len(text) > maxKeyBytes:
		return Key{}, errors.New("it is no public key: give the text of cosign.pub, from -----BEGIN PUBLIC KEY----- on")
	case len(bytes.TrimSpace(rest)) > 0:
		return Key{}, errors.New("more text follows the key: make each key an entry of its own")
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return Key{}, errors.New("it is damaged: copy cosign.pub again")
	}
	switch k := public.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
	case *rsa.PublicKey:
		if k.N.BitLen() < minRSABits {
			return Key{}, fmt.Errorf("it is an RSA key of %d bits; at least %d", k.N.BitLen(), minRSABits)
		}
	default:
		return Key{}, errors.New("it is not an ECDSA, Ed25519 or RSA key")
	}
	return Key{ID: fmt.Sprintf("%x", sha256.Sum256(block.Bytes)), public: public}, nil
}

// String returns the beginning of the ID, for messages.
func (k Key) String() string { return fmt.Sprintf("%.12s", k.ID) }

// Signed reports whether the key made a signature of a message. A signature does not name its hash, and cosign's choice for a
// kind of key depends on its version and the format, so each is tried.
func (k Key) Signed(message, signature []byte) bool {
	sum256, sum384, sum512 := sha256.Sum256(message), sha512.Sum384(message), sha512.Sum512(message)
	switch public := k.public.(type) {
	case *ecdsa.PublicKey:
		return ecdsa.VerifyASN1(public, sum256[:], signature) || ecdsa.VerifyASN1(public, sum384[:], signature) ||
			ecdsa.VerifyASN1(public, sum512[:], signature)
	case ed25519.PublicKey:
		return ed25519.Verify(public, message, signature) ||
			ed25519.VerifyWithOptions(public, sum512[:], signature, &ed25519.Options{Hash: crypto.SHA512}) == nil
	case *rsa.PublicKey:
		return rsa.VerifyPKCS1v15(public, crypto.SHA256, sum256[:], signature) == nil ||
			rsa.VerifyPSS(public, crypto.SHA256, sum256[:], signature, nil) == nil
	}
	return false
}
