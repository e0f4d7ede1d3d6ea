package identity

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"

	"github.com/steppe-project/steppe/model"
)

const rsaBits = 2048

// NewKey generates a key for an algorithm, encoded as model.SigningKey describes.
func NewKey(algorithm string) (public, private []byte, err error) {
	switch algorithm {
	case model.SigningEdDSA:
		return ed25519.GenerateKey(rand.Reader)
	case model.SigningRS256:
		key, err := rsa.GenerateKey(rand.Reader, rsaBits)
		if err != nil {
			return nil, nil, err
		}
		return key.N.Bytes(), x509.MarshalPKCS1PrivateKey(key), nil
	}
	return nil, nil, model.Errorf(model.CodeInvalid, "unknown signing algorithm %q: use %s or %s", algorithm, model.SigningEdDSA, model.SigningRS256)
}

// privateKey decodes the unsealed private half of k.
func privateKey(k *model.SigningKey, private []byte) (crypto.PrivateKey, error) {
	if k.Algorithm == model.SigningRS256 {
		return x509.ParsePKCS1PrivateKey(private)
	}
	return ed25519.PrivateKey(private), nil
}
